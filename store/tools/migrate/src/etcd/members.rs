//! The members of etcd, one by one: a switch must see each of them stop.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::join_all;
use mainstay_client::cluster::{Member, MemberList};
use mainstay_client::{Builder, Client};

use super::{Etcd, VERSION_MIN, series};
use crate::presence::{Presence, Sign};
use crate::store::SOURCE;

const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);

pub struct Members {
    /// One for each member.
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
    route: Builder,
    /// The id of the member that answers, or the reason why none does.
    member: Result<u64, String>,
}

impl Url {
    async fn answers_again(&self) -> bool {
        match Presence::new(&self.route) {
            Ok(mut presence) => presence.identify().await.map(|found| found.member) == self.member,
            Err(_) => false,
        }
    }
}

impl Etcd {
    /// The same etcd at the URLs of its members. Under the fence `/health` fails, so a load balancer may drop them.
    pub async fn direct(&self) -> Result<Etcd> {
        let answering = self
            .members()
            .await?
            .urls
            .into_iter()
            .filter(|url| url.member.is_ok());
        let client = self
            .credentials
            .clone()
            .endpoints(answering.map(|url| url.text))
            .build()?;
        Ok(Etcd {
            client,
            ..self.clone()
        })
    }

    pub async fn members(&self) -> Result<Members> {
        let list = self.client.cluster().members().await.context(SOURCE)?;
        let advertised = list.members.iter().flat_map(|member| &member.client_urls);
        // The password goes to these URLs.
        let is_safe = |url: &&String| {
            url.starts_with("https://") || (url.starts_with("http://") && !self.uses_tls)
        };
        let texts = BTreeSet::from_iter(advertised.filter(is_safe).chain(&self.endpoints).cloned());
        let mut urls = Vec::new();
        for found in join_all(texts.into_iter().map(|text| self.identify(text))).await {
            urls.extend(found?);
        }

        let urls = self.one_for_each(&list, urls);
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
                .is_ok_and(|status| series(&status.version) > Some(VERSION_MIN))
        });
        Ok(Members {
            roster: Roster(list.clone()),
            may_have_3_5: !are_newer || !unreachable.is_empty(),
            urls,
            clients,
            unreachable,
        })
    }

    /// Chooses the URL of each member that is least likely a load balancer, which would outlive it.
    fn one_for_each(&self, list: &MemberList, mut urls: Vec<Url>) -> Vec<Url> {
        let host = |url: &str| Some(url.split_once("://")?.1.rsplit_once(':')?.0.to_owned());
        let mut chosen = Vec::new();
        for member in &list.members {
            let rank = |url: &Url| {
                let owners = list
                    .members
                    .iter()
                    .filter(|other| other.client_urls.contains(&url.text));
                let is_own = owners.map(|owner| owner.id).eq([member.id]);
                let leads_to_it = url.member.as_ref().map_or(is_own, |id| *id == member.id);
                let is_at_peer = member
                    .peer_urls
                    .iter()
                    .any(|peer| host(peer) == host(&url.text));
                leads_to_it.then_some((
                    url.member.is_ok(),
                    is_at_peer,
                    is_own,
                    self.endpoints.contains(&url.text),
                ))
            };
            let best = urls
                .iter()
                .enumerate()
                .filter_map(|(at, url)| Some((rank(url)?, at)))
                .max();
            chosen.extend(best.map(|(_, at)| urls.swap_remove(at)));
        }
        chosen
    }

    /// `None` if an advertised URL, such as one with `localhost`, leads to another cluster.
    async fn identify(&self, text: String) -> Result<Option<Url>> {
        let route = self
            .credentials
            .clone()
            .endpoint(&text)
            .connect_timeout(MEMBER_TIMEOUT);
        let mut presence = Presence::new(&route)?;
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
            route,
            member: identity.map(|identity| identity.member),
        }))
    }
}

impl Members {
    /// The URLs at which etcd may still run.
    pub async fn remaining(&mut self) -> Vec<(String, Sign)> {
        let looks = self
            .urls
            .iter_mut()
            .map(async |url| (url.text.clone(), url.presence.look().await));
        join_all(looks)
            .await
            .into_iter()
            .filter(|(_, sign)| *sign != Sign::Gone)
            .collect()
    }

    /// The URLs at which a member has answered before the fence, but takes no new stream now.
    pub async fn lost(&self) -> Vec<&str> {
        let known = Vec::from_iter(self.urls.iter().filter(|url| url.member.is_ok()));
        let answers = join_all(known.iter().map(|url| url.answers_again())).await;
        let lost = known
            .into_iter()
            .zip(answers)
            .filter(|(_, answers)| !answers);
        lost.map(|(url, _)| url.text.as_str()).collect()
    }

    /// A page of each member that answers. The error is the reason.
    pub async fn pages(&self, path: &str) -> Result<Vec<String>, String> {
        let answering = self.urls.iter().filter(|url| url.member.is_ok());
        join_all(answering.map(|url| url.presence.page(path)))
            .await
            .into_iter()
            .collect()
    }
}
