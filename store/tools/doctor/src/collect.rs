//! Asks all members at once.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::{join_all, try_join_all};
use mainstay_client::maintenance::UsageOptions;
use mainstay_client::{Builder, Client, Error, cluster};
use mainstay_ids::{ClusterId, MemberId};
use mainstay_probe::{page, reach};
use tokio::time::{sleep, timeout};

use crate::facts::{Facts, Member};
use crate::metrics::{self, Metrics, Samples};

const MEMBERS_MAX: usize = 32;
const URLS_OF_MEMBER_MAX: usize = 4;
const NAME_CHARACTERS_MAX: usize = 256;
const STEP_MAX: Duration = Duration::from_secs(3600);

pub struct Search {
    /// Without endpoints.
    pub builder: Builder,
    pub urls: Vec<String>,
    pub follows_advertised: bool,
    pub timeout: Duration,
    /// A lower limit for each call.
    pub call_timeout: Option<Duration>,
    /// A lower limit for opening a connection.
    pub dial_timeout: Option<Duration>,
}

/// Adds the URLs of the members. A password that was meant for TLS goes to no URL without it.
pub fn with_advertised(given: &[String], members: &[cluster::Member]) -> Result<Vec<String>> {
    ensure!(
        members.len() <= MEMBERS_MAX,
        "the cluster has more than {MEMBERS_MAX} members"
    );
    let needs_tls = given
        .iter()
        .any(|url| url.starts_with("https") || url.starts_with("unixs"));
    let advertised = members
        .iter()
        .flat_map(|member| member.client_urls.iter().take(URLS_OF_MEMBER_MAX));
    let usable = advertised
        .filter(|url| url.starts_with("https://") || (!needs_tls && url.starts_with("http://")));
    let mut seen = BTreeSet::new();
    Ok(given
        .iter()
        .chain(usable)
        .filter(|url| seen.insert(*url))
        .cloned()
        .collect())
}

impl Search {
    /// The list of members, the first sample and the last one follow each other.
    fn step(&self) -> Duration {
        (self.timeout / 10 * 3).min(STEP_MAX)
    }

    fn call_limit(&self) -> Duration {
        self.step().min(self.call_timeout.unwrap_or(STEP_MAX))
    }

    fn dial_limit(&self) -> Duration {
        (self.dial_timeout).map_or(self.call_limit(), |limit| limit.min(self.step()))
    }

    fn at(&self, url: &str) -> Builder {
        self.builder
            .clone()
            .endpoint(url)
            .deadline(self.call_limit())
            .connect_timeout(self.dial_limit())
    }

    pub async fn collect(&self) -> Result<Facts> {
        ensure!(
            (1..=MEMBERS_MAX).contains(&self.urls.len()),
            "give 1 to {MEMBERS_MAX} endpoints"
        );
        let lists = self.urls.iter().map(|url| {
            timeout(self.call_limit().max(self.dial_limit()), async {
                self.at(url)
                    .connect_to_first()
                    .await?
                    .cluster()
                    .members_serializable()
                    .await
            })
        });
        // The visits report why this fails.
        let lists = Vec::from_iter(join_all(lists).await.into_iter().flatten().flatten());
        // A member that has begun anew, or alone, must not stand for the cluster.
        let agreeing = |id: u64| lists.iter().filter(|list| list.cluster_id == id).count();
        let chosen = lists
            .iter()
            .max_by_key(|list| (agreeing(list.cluster_id), list.members.len()));
        let list = chosen.iter().flat_map(|list| &list.members);
        // etcd's gRPC proxy lists itself, without an id.
        let list = Vec::from_iter(list.filter(|member| member.id != 0).cloned());
        let urls = with_advertised(
            &self.urls,
            if self.follows_advertised { &list } else { &[] },
        )?;
        let mut facts = self.combine(
            chosen
                .map(|list| list.cluster_id)
                .filter(|id| *id != 0)
                .map(ClusterId),
            &list,
            try_join_all(urls.iter().map(|url| self.visit(url))).await?,
        );
        ensure!(
            facts.members.len() <= MEMBERS_MAX,
            "the cluster has more than {MEMBERS_MAX} members"
        );
        if let Some(member) = facts.members.values().find(|member| {
            member.status.is_some() && member.percent(metrics::SIZE, metrics::QUOTA) > Some(50.0)
        }) {
            let mut options = UsageOptions::default();
            options.sample = Duration::ZERO;
            let usage = async {
                self.at(&member.url)
                    .connect_to_first()
                    .await?
                    .maintenance()
                    .usage(&options)
                    .await
            };
            // It only adds a detail, which etcd does not have.
            facts.usage = timeout(self.step(), usage).await.ok().and_then(Result::ok);
        }
        Ok(facts)
    }

    async fn visit(&self, url: &str) -> Result<Member> {
        let builder = self.at(url);
        let mut member = Member {
            url: url.to_owned(),
            ..Member::default()
        };
        match reach::check(&builder, self.dial_limit()).await {
            Ok(Ok(certificate)) => member.certificate = certificate,
            Ok(Err(obstacle)) => {
                return Ok(Member {
                    obstacle: Some(obstacle),
                    ..member
                });
            }
            Err(error) if self.urls.contains(&member.url) => return Err(error.into()),
            Err(error) => {
                return Ok(Member {
                    not_checked: vec![error.to_string()],
                    ..member
                });
            }
        }
        let (sampled, called) = tokio::join!(self.sample(&builder), async {
            call(builder.clone().connect_to_first().await?, &mut member).await
        });
        match called {
            Err(error) if error.is_denied() || error.is_unimplemented() => {
                let is_typo = error.is_unimplemented()
                    || matches!(
                        error,
                        Error::Refused {
                            call: "Authenticate",
                            ..
                        }
                    );
                // After a restart, only its status has etcd's alarms.
                let is_etcd = !sampled
                    .as_ref()
                    .is_ok_and(|samples| samples.last.get("mainstay_build_info").is_some());
                member.is_unsure = is_typo || (is_etcd && member.status.is_none());
                member.not_checked.push(format!("a read: {error}"));
            }
            Err(error) => member.read_error = Some(error.to_string()),
            Ok(()) => {}
        }
        member.samples = match sampled {
            Ok(samples) => Some(samples),
            Err(error) => {
                member.not_checked.push(format!(
                    "disks and links, because /metrics fails: {error:#}"
                ));
                member.status.as_ref().map(|status| Samples {
                    first: Metrics::default(),
                    last: metrics::of_status(status),
                })
            }
        };
        // These refuse reads by design.
        if (member.is(metrics::IS_LEARNER) && !member.is(metrics::IS_REPLICA))
            || member
                .all("mainstay_standby_revision")
                .any(|it| it.label("store") == "default")
        {
            member.read_error = None;
        }
        Ok(member)
    }

    async fn sample(&self, builder: &Builder) -> Result<Samples> {
        let route = builder.route()?;
        let read = async || page(&route, "/metrics").await.map(Metrics::new);
        let first = read().await?;
        let id = first.member_id().context("they name no member")?;
        sleep(Samples::INTERVAL.min(self.step())).await;
        let last = read().await?;
        ensure!(
            last.member_id() == Some(id),
            "this URL leads to several members"
        );
        Ok(Samples { first, last })
    }

    fn combine(
        &self,
        cluster_id: Option<ClusterId>,
        list: &[cluster::Member],
        visits: Vec<Member>,
    ) -> Facts {
        let mut facts = Facts::default();
        let mut ids = BTreeSet::from_iter(list.iter().map(|entry| MemberId(entry.id)));
        if let Some(first) = visits
            .iter()
            .find(|visit| list.is_empty() && visit.samples.is_some())
        {
            ids.extend(
                first
                    .all("etcd_network_known_peers")
                    .filter(|peer| peer.value > 0.0)
                    .filter_map(|peer| peer.id("Remote")),
            );
        }
        facts
            .members
            .extend(ids.iter().map(|id| (*id, Member::default())));
        for visit in visits {
            let answered = visit
                .samples
                .as_ref()
                .and_then(|samples| samples.last.member_id());
            let advertiser = list
                .iter()
                .find(|entry| entry.client_urls.contains(&visit.url));
            match answered.or(advertiser.map(|entry| MemberId(entry.id))) {
                _ if visit
                    .status
                    .as_ref()
                    .zip(cluster_id)
                    .is_some_and(|(status, id)| ClusterId(status.cluster_id) != id) =>
                {
                    facts.foreign_urls.push(visit.url)
                }
                Some(id) if ids.is_empty() || ids.contains(&id) => {
                    let known = facts.members.entry(id).or_default();
                    let worth = |it: &Member| {
                        (
                            it.get(metrics::STARTED).is_some(),
                            it.samples.is_some(),
                            !it.url.is_empty(),
                        )
                    };
                    if worth(&visit) > worth(known) {
                        *known = visit;
                    }
                }
                Some(_) => facts.foreign_urls.push(visit.url),
                None => facts.failed_urls.push(visit),
            }
        }
        for (id, member) in &mut facts.members {
            let entry = list.iter().find(|entry| MemberId(entry.id) == *id);
            let name = entry
                .map(|entry| &entry.name)
                .into_iter()
                .chain([&member.url])
                .find(|name| !name.is_empty());
            member.name = name.map_or(id.to_string(), |name| {
                name.chars().take(NAME_CHARACTERS_MAX).collect()
            });
            member.is_learner =
                entry.map_or(member.is(metrics::IS_LEARNER), |entry| entry.is_learner);
            member.is_unstarted =
                entry.is_some_and(|entry| entry.name.is_empty()) && member.samples.is_none();
        }
        facts
    }
}

async fn call(client: Client, member: &mut Member) -> Result<(), Error> {
    let maintenance = client.maintenance();
    let (status, read) = tokio::join!(maintenance.status(), client.get("health").count_only());
    member.status = Some(status?);
    read.map(drop)
}
