//! Turns facts into findings. Each has the measured value, and one next step.

mod cluster;
mod elections;
mod limits;
mod members;
mod space;
#[cfg(test)]
mod tests;

use std::time::SystemTime;

use mainstay_cli::text;
use serde::Serialize;

use crate::facts::Facts;

/// Causes come before their effects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    TwoLeaders,
    OtherCluster,
    CertificateExpired,
    Down,
    Hung,
    HungDisk,
    Unstarted,
    CutOff,
    NoLeader,
    Minority,
    Fenced,
    Corrupt,
    Diverged,
    VolumeFull,
    IndexFull,
    NoSpace,
    OldAlarm,
    SlowDisk,
    Starved,
    SlowNetwork,
    LinkDown,
    Stuck,
    NotServing,
    CertificateRefused,
    Behind,
    ReplicaLags,
    Restarted,
    Election,
    Flapping,
    Quota,
    History,
    DiskSpace,
    StoreLimit,
    Refusals,
    CertificateEnds,
    Standby,
    Versions,
    Quotas,
}

impl Kind {
    /// With the page of the manual that explains it.
    fn next_step(self) -> (&'static str, &'static str) {
        const FULL: &str = "troubleshooting.md#the-store-is-full";
        const LINKS: &str = "troubleshooting.md#a-member-runs-but-is-not-ready";
        const SLOW: &str = "logs.md#slow-disks-and-requests";
        match self {
            Kind::TwoLeaders => (
                "Stop the clients, and save a backup from each leader before you repair the network: one side will lose its writes.",
                "members.md#recover-from-a-lost-quorum",
            ),
            Kind::Fenced => (
                "See `mainstay migrate status`. Disarm the alarm only if this cluster has never been the source of a migration.",
                "migrate/live.md#when-a-live-migration-fails",
            ),
            Kind::OldAlarm => ("Run `etcdctl alarm disarm`.", FULL),
            Kind::CertificateRefused => (
                "Check the names and the issuer of its certificate.",
                "security.md",
            ),
            Kind::OtherCluster => (
                "Check the endpoints, and the data directory of that member.",
                LINKS,
            ),
            Kind::CertificateExpired | Kind::CertificateEnds => {
                ("Replace the certificate.", "security.md")
            }
            Kind::Unstarted => (
                "Start it. If there is a quorum, `etcdctl member remove` helps too.",
                "members.md",
            ),
            Kind::Down => (
                "Read the end of its log, and start it again.",
                "troubleshooting.md#a-member-exits",
            ),
            Kind::Restarted => (
                "Read the end of its last log.",
                "troubleshooting.md#a-member-exits",
            ),
            Kind::Hung => (
                "Check whether its process is stopped or swaps. After a start, it also waits for a quorum; its log says why.",
                LINKS,
            ),
            Kind::CutOff | Kind::LinkDown => (
                "Read the reason in the member's log: a firewall, a name or a certificate.",
                LINKS,
            ),
            Kind::NoLeader | Kind::Minority => (
                "Bring a majority back. Recover from one member only if the others are lost for good: behind a firewall or a broken link they may still serve, so check on their machines.",
                "members.md#recover-from-a-lost-quorum",
            ),
            Kind::Corrupt | Kind::Diverged => (
                "Replace the member with the wrong data.",
                "troubleshooting.md#members-have-different-data",
            ),
            Kind::VolumeFull | Kind::DiskSpace => {
                ("Free or enlarge the volume.", "production.md#a-full-volume")
            }
            Kind::IndexFull => ("Give the member more memory, or delete keys.", FULL),
            Kind::NoSpace => (
                "Compact, and disarm the alarm; etcd also needs `etcdctl defrag`. Delete keys only if that frees too little.",
                FULL,
            ),
            Kind::Quota => (
                "Compact. If that frees too little, raise the quota, or delete keys.",
                FULL,
            ),
            Kind::History => (
                "Turn on automatic compaction, or keep less history.",
                "production.md#quota-and-compaction",
            ),
            Kind::SlowDisk | Kind::HungDisk => (
                "Find what else uses that disk, or move the member to a faster one.",
                SLOW,
            ),
            Kind::SlowNetwork => ("Check the network between these machines.", SLOW),
            Kind::Starved => (
                "Give the member more CPU, or find its load with `mainstay top`.",
                "usage.md#find-who-loads-the-cluster",
            ),
            Kind::Stuck => (
                "Check the disks of all members, and whether large packets pass between them.",
                SLOW,
            ),
            Kind::NotServing | Kind::Behind | Kind::Election => (
                "Look for a slow disk or too little CPU in the member's log.",
                SLOW,
            ),
            Kind::Flapping => (
                "Read the logs of the former leaders: look for a slow disk, too little CPU, or a broken link.",
                SLOW,
            ),
            Kind::StoreLimit => (
                "Find its client with `mainstay top --store`, or raise the limit.",
                "stores.md",
            ),
            Kind::Refusals => ("Find the client in the member's log.", "logs.md#limits"),
            Kind::ReplicaLags => (
                "Check its link to the leader, and its disk. A failover would lose the writes of that time.",
                "regions.md#watch-the-replicas",
            ),
            Kind::Standby => ("See `mainstay migrate status`.", "migrate/overview.md"),
            Kind::Versions => ("Finish the upgrade.", "upgrade.md"),
            Kind::Quotas => (
                "Give all members the same --quota-backend-bytes.",
                "production.md#quota-and-compaction",
            ),
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    #[serde(rename = "name")]
    pub kind: Kind,
    /// `None` if it is about the whole cluster.
    pub member: Option<String>,
    pub text: String,
    pub next_step: &'static str,
    pub page: &'static str,
}

#[derive(Default)]
struct Findings(Vec<Finding>);

impl Findings {
    fn add(&mut self, kind: Kind, member: Option<&str>, message: String) {
        let (next_step, page) = kind.next_step();
        let text = text::line(message);
        // All members report what concerns the cluster.
        if self.0.iter().all(|known| known.text != text) {
            self.0.push(Finding {
                kind,
                member: member.map(text::line),
                text,
                next_step,
                page,
            });
        }
    }
}

/// The most serious first.
pub fn findings(facts: &Facts, now: SystemTime) -> Vec<Finding> {
    let mut found = Findings::default();
    cluster::check(facts, &mut found);
    members::check(facts, &mut found);
    elections::check(facts, now, &mut found);
    limits::check(facts, now, &mut found);
    space::choose_steps(facts, &mut found);
    found.0.sort_by(|a, b| {
        (a.kind, a.member.is_none(), &a.member).cmp(&(b.kind, b.member.is_none(), &b.member))
    });
    found.0
}

pub(crate) fn time_left(end: SystemTime, now: SystemTime) -> String {
    match end.duration_since(now).map(|left| left.as_secs() / 60) {
        Ok(minutes @ ..120) => format!("{minutes} minutes"),
        Ok(minutes @ ..2880) => format!("{} hours", minutes / 60),
        Ok(minutes) => format!("{} days", minutes / 1440),
        Err(_) => "expired".to_owned(),
    }
}
