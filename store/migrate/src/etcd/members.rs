//! The members of etcd, one by one: a switch must see each of them stop.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::join_all;
use mainstay_client::Client;
use mainstay_client::cluster::{Member, MemberList};
use mainstay_client::migration::Presence;

use super::{Etcd, VERSION_MIN, series};
use crate::store::SOURCE;

const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);

pub struct Members {
    urls: Vec<Url>,
    pub roster: Roster,
    /// One for each voter that answers.
    pub clients: Vec<Client>,
    /// The other voters, each with the reason.
    pub unreachable: Vec<String>,
    /// On etcd 3.5, the first alarm NOSPACE lifts the fence.
    pub may_have_3_5: bool,
}

/// The members that a switch knows. The fence does not keep others from joining.
#[derive(Clone)]
pub struct Roster(MemberList);

impl Roster {
    pub fn ensure_has(&self, list: &MemberList) -> Result<()> {
        let is_known = |member: &Member| {
            self.0
                .members
                .iter()
                .any(|known| (known.id, known.is_learner) == (member.id, member.is_learner))
        };
        ensure!(
            list.cluster_id != self.0.cluster_id || list.members.iter().all(is_known),
            "etcd has got a new member during the switch"
        );
        Ok(())
    }
}

struct Url {
    text: String,
    presence: Presence,
    /// The id of the member that answers, or the reason why none does.
    member: Result<u64, String>,
}

impl Etcd {
    pub async fn members(&self) -> Result<Members> {
        let list = self.client.cluster().members().await.context(SOURCE)?;
        let advertised = list.members.iter().flat_map(|member| &member.client_urls);
        // The password goes to these URLs.
        let is_safe = |url: &&String| {
            url.starts_with("https://") || (url.starts_with("http://") && !self.uses_tls)
        };
        let mut texts = self.endpoints.clone();
        texts.extend(
            advertised
                .filter(is_safe)
                .filter(|url| !self.endpoints.contains(url))
                .cloned(),
        );
        let mut urls = Vec::new();
        for found in join_all(texts.into_iter().map(|text| self.identify(text))).await {
            urls.extend(found?);
        }

        // An advertised URL comes later and wins, because an endpoint may be a load balancer.
        let by_member: BTreeMap<u64, &str> = urls
            .iter()
            .filter_map(|url| Some((*url.member.as_ref().ok()?, url.text.as_str())))
            .collect();
        let client = |url: &&str| {
            self.credentials
                .clone()
                .endpoint(*url)
                .deadline(MEMBER_TIMEOUT)
                .build()
        };
        let clients: Vec<Client> = by_member.values().map(client).collect::<Result<_, _>>()?;
        ensure!(
            !clients.is_empty(),
            "no member of the source answers a watch"
        );
        let missing = list
            .members
            .iter()
            .filter(|member| !member.is_learner && !by_member.contains_key(&member.id));
        let unreachable = Vec::from_iter(missing.map(|member| {
            let mut tried = urls
                .iter()
                .filter(|url| member.client_urls.contains(&url.text));
            let reason = tried.find_map(|url| url.member.clone().err());
            format!(
                "{:?} at {:?} ({})",
                member.name,
                member.client_urls,
                reason.as_deref().unwrap_or("no URL leads to it")
            )
        }));
        // This also logs in, which must not lengthen the pause.
        let statuses = join_all(
            clients
                .iter()
                .map(async |client| client.maintenance().status().await),
        )
        .await;
        let are_newer = statuses.iter().all(|status| {
            status
                .as_ref()
                .is_ok_and(|status| series(status) > Some(VERSION_MIN))
        });
        Ok(Members {
            roster: Roster(list.clone()),
            may_have_3_5: !are_newer || !unreachable.is_empty(),
            urls,
            clients,
            unreachable,
        })
    }

    /// `None` if an advertised URL, such as one with `localhost`, leads to another cluster.
    async fn identify(&self, text: String) -> Result<Option<Url>> {
        let mut presence = Presence::new(
            &self
                .credentials
                .clone()
                .endpoint(&text)
                .connect_timeout(MEMBER_TIMEOUT),
        )?;
        let identity = presence.identify().await;
        if identity
            .as_ref()
            .is_ok_and(|identity| identity.cluster != self.status.cluster_id)
        {
            ensure!(
                !self.endpoints.contains(&text),
                "--from-endpoints has members of two clusters, such as {text}"
            );
            return Ok(None);
        }
        Ok(Some(Url {
            text,
            presence,
            member: identity.map(|identity| identity.member),
        }))
    }
}

impl Members {
    /// The URLs at which etcd still runs.
    pub async fn running(&mut self) -> Vec<String> {
        let checks = self
            .urls
            .iter_mut()
            .map(async |url| url.presence.is_running().await.then(|| url.text.clone()));
        join_all(checks).await.into_iter().flatten().collect()
    }

    /// The page `/metrics` at each URL that answers. The error is the reason.
    pub async fn metrics(&self) -> Result<Vec<String>, String> {
        let answering = self.urls.iter().filter(|url| url.member.is_ok());
        join_all(answering.map(|url| url.presence.metrics()))
            .await
            .into_iter()
            .collect()
    }
}
