//! What is known about a cluster.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mainstay_client::maintenance::{Status, Usage};
use mainstay_ids::MemberId;
use mainstay_probe::reach::Obstacle;
use mainstay_transport::Certificate;

use crate::metrics::{self, Mean, Sample, Samples};

/// Members that start within this time have started together.
pub(crate) const TOGETHER_SECONDS: f64 = 3.0;

#[derive(Debug, Default)]
pub struct Facts {
    /// By id, so that no member counts twice.
    pub members: BTreeMap<MemberId, Member>,
    /// The given URLs that lead to no known member.
    pub failed_urls: Vec<Member>,
    /// The given URLs that lead to another cluster.
    pub foreign_urls: Vec<String>,
    /// Only of a store that fills half its quota.
    pub usage: Option<Usage>,
    pub own_certificates: Vec<Certificate>,
}

#[derive(Debug, Default)]
pub struct Member {
    pub name: String,
    pub url: String,
    pub is_learner: bool,
    pub is_unstarted: bool,
    pub obstacle: Option<Obstacle>,
    pub samples: Option<Samples>,
    pub status: Option<Status>,
    /// Why a linearizable read has failed, unless the caller lacks a right.
    pub read_error: Option<String>,
    /// From the handshake.
    pub certificate: Option<Certificate>,
    pub not_checked: Vec<String>,
    /// What is not checked could hide an outage.
    pub is_unsure: bool,
}

impl Member {
    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = Sample<'a>> {
        self.samples
            .iter()
            .flat_map(move |samples| samples.last.all(name))
    }

    pub(crate) fn get(&self, name: &str) -> Option<f64> {
        self.samples.as_ref()?.last.get(name)
    }

    pub(crate) fn is(&self, name: &str) -> bool {
        self.get(name) == Some(1.0)
    }

    /// `None` without a limit.
    pub(crate) fn percent(&self, used: &str, limit: &str) -> Option<f64> {
        Some(100.0 * self.get(used)? / self.get(limit).filter(|limit| *limit > 0.0)?)
    }

    /// `None` if its metrics do not tell.
    pub(crate) fn sees(&self, peer: MemberId) -> Option<bool> {
        const RECEIVED: &str = "etcd_network_peer_received_bytes_total";
        self.get(metrics::STARTED)?;
        // etcd keeps a link active long after it has gone silent. But each member answers its leader all the time.
        let is_from_peer = |it: &Sample<'_>| it.id("From") == Some(peer);
        if self.is(metrics::IS_LEADER) && self.all(RECEIVED).any(|it| is_from_peer(&it)) {
            return Some(self.samples.as_ref()?.rise(RECEIVED, is_from_peer) > 0.0);
        }
        Some(
            self.all("etcd_network_active_peers")
                .any(|link| link.id("Remote") == Some(peer) && link.value > 0.0),
        )
    }

    pub(crate) fn sync(&self) -> Option<Mean> {
        self.samples
            .as_ref()?
            .mean("etcd_disk_wal_fsync_duration_seconds", |_| true)
    }

    /// What each certificate is for, and its end. Of several CAs, only the last one to end counts.
    pub(crate) fn certificate_ends(&self) -> BTreeMap<String, SystemTime> {
        let mut ends = BTreeMap::new();
        let issuers = self.all("mainstay_tls_issuer_expiry_timestamp_seconds");
        for sample in self
            .all("mainstay_tls_certificate_expiry_timestamp_seconds")
            .chain(issuers)
        {
            let what = match sample.label("role") {
                "" => "issuer of the certificate",
                "trusted" => "CA",
                "dialling" => "outgoing certificate",
                _ => "certificate",
            };
            let end = ends
                .entry(format!("{what} for {}s", sample.label("side")))
                .or_insert(UNIX_EPOCH);
            *end = UNIX_EPOCH
                .checked_add(Duration::from_secs(sample.value as u64))
                .map_or(*end, |later| later.max(*end));
        }
        ends.extend(
            self.certificate
                .iter()
                .map(|it| ("certificate for clients".to_owned(), it.not_after)),
        );
        ends
    }
}

impl Facts {
    pub(crate) fn leader(&self) -> Option<&Member> {
        self.members
            .values()
            .find(|member| member.is(metrics::IS_LEADER))
    }

    /// The names of the other members that reach this one, or of those that do not.
    pub(crate) fn witnesses(&self, id: MemberId, sees: bool) -> Vec<&str> {
        let others = self
            .members
            .iter()
            .filter(|(other, member)| **other != id && member.sees(id) == Some(sees));
        let mut names = Vec::from_iter(others.map(|(_, member)| &*member.name));
        names.sort_unstable();
        names
    }

    /// `None` if it cannot be asked from here, and no other member misses it.
    pub(crate) fn serves(&self, id: MemberId) -> Option<bool> {
        let member = self.members.get(&id)?;
        match member.obstacle {
            _ if member.samples.is_some() => {
                Some(member.is(metrics::HAS_LEADER) && member.read_error.is_none())
            }
            Some(Obstacle::Silent | Obstacle::Expired) => Some(false),
            _ if self
                .leader()
                .is_some_and(|leader| leader.sees(id) == Some(false)) =>
            {
                Some(false)
            }
            _ if !self.witnesses(id, true).is_empty() => None,
            Some(Obstacle::NotListening(_)) => Some(false),
            _ => (!self.witnesses(id, false).is_empty()).then_some(false),
        }
    }

    /// The age in seconds of a young member that has not started together with the others. Metrics do not tell whether that was planned.
    pub(crate) fn restarted(&self, member: &Member, now: SystemTime) -> Option<f64> {
        const YOUNG_SECONDS: f64 = 600.0;
        let started = member.get(metrics::STARTED)?;
        let first = self
            .members
            .values()
            .filter_map(|it| it.get(metrics::STARTED))
            .fold(started, f64::min);
        let age = now.duration_since(UNIX_EPOCH).ok()?.as_secs_f64() - started;
        (started > first + TOGETHER_SECONDS && age < YOUNG_SECONDS).then_some(age)
    }

    /// The entries that the leader had applied at the first sample, and that the member lacks at the last.
    pub(crate) fn behind(&self, member: &Member) -> Option<f64> {
        let of_leader = self
            .leader()?
            .samples
            .as_ref()?
            .first
            .get(metrics::APPLIED)?;
        Some((of_leader - member.get(metrics::APPLIED)?).max(0.0))
    }

    /// To each member that it reaches, the fastest first. No write waits for a replica, so only its lag counts.
    pub(crate) fn round_trips(&self, member: &Member) -> Vec<(&str, Mean)> {
        let peers = self
            .members
            .iter()
            .filter(|(_, peer)| !peer.is(metrics::IS_REPLICA) && !member.is(metrics::IS_REPLICA))
            .filter(|(id, _)| member.sees(**id) == Some(true) && self.serves(**id) != Some(false));
        let own = member
            .samples
            .as_ref()
            .and_then(|samples| samples.last.member_id());
        let mean = |from: &Member, to: Option<MemberId>| {
            from.samples
                .as_ref()?
                .mean("etcd_network_peer_round_trip_time_seconds", |it| {
                    it.id("To") == to
                })
        };
        // A proxy before a member delays only the connections to it.
        let slower = |peer: &Member, id: MemberId| {
            mean(member, Some(id))
                .into_iter()
                .chain(mean(peer, own))
                .max_by(|a, b| a.seconds.total_cmp(&b.seconds))
        };
        let mut means =
            Vec::from_iter(peers.filter_map(|(id, peer)| Some((&*peer.name, slower(peer, *id)?))));
        means.sort_by(|a, b| a.1.seconds.total_cmp(&b.1.seconds));
        means
    }
}
