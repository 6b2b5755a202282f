//! Members that are away, cut off or slow.

use mainstay_ids::MemberId;
use mainstay_probe::reach::Obstacle;

use super::cluster::has_leader;
use super::{Findings, Kind};
use crate::facts::{Facts, Member};
use crate::metrics::{self, Mean, Samples};

const SYNC_SECONDS_MAX: f64 = 0.05;
/// One slow sync is no slow disk, unless it takes this long.
const SYNCS_SECONDS_MIN: f64 = 0.3;
const ROUND_TRIP_SECONDS_MAX: f64 = 0.15;
const THREAD_DELAY_SECONDS_MAX: f64 = 0.5;
const DISK_WAIT_SECONDS_MAX: f64 = 2.0;
const REPLICA_LAG_SECONDS_MAX: f64 = 5.0;

pub fn check(facts: &Facts, found: &mut Findings) {
    for (id, member) in &facts.members {
        let mut add = |kind: Kind, rest: String| {
            found.add(kind, Some(&member.name), format!("{} {rest}.", member.name))
        };
        match &member.samples {
            None if facts.serves(*id) == Some(false) => absent(facts, *id, member, &mut add),
            None => {
                if let Some(Obstacle::Handshake(reason)) = &member.obstacle {
                    add(
                        Kind::CertificateRefused,
                        format!(
                            "has a certificate that this client refuses at {}: {reason}",
                            member.url
                        ),
                    );
                }
            }
            Some(samples) => {
                links(facts, *id, member, &mut add);
                speed(facts, member, samples, &mut add);
            }
        }
    }
}

fn absent(facts: &Facts, id: MemberId, member: &Member, add: &mut impl FnMut(Kind, String)) {
    let others = facts.witnesses(id, false).join(", ");
    let url = &member.url;
    match &member.obstacle {
        _ if member.is_unstarted => add(
            Kind::Unstarted,
            "was added, but has never started".to_owned(),
        ),
        Some(Obstacle::Expired) => add(
            Kind::CertificateExpired,
            format!("has an expired certificate at {url}"),
        ),
        Some(Obstacle::Silent) => add(
            Kind::Hung,
            format!("takes connections at {url}, but does not answer"),
        ),
        Some(obstacle) if others.is_empty() => {
            add(Kind::Down, format!("is down: {url}: {obstacle}"))
        }
        Some(obstacle) => add(
            Kind::Down,
            format!("is down: {url}: {obstacle}. {others} cannot reach it either"),
        ),
        None => match &member.read_error {
            Some(error) => add(
                Kind::CutOff,
                format!("runs, but {others} cannot reach it: {error}"),
            ),
            None if !facts.failed_urls.is_empty() || !facts.foreign_urls.is_empty() => add(
                Kind::Down,
                format!("is down or cut off: {others} cannot reach it"),
            ),
            None => add(
                Kind::Down,
                format!(
                    "is down or cut off: {others} cannot reach it. To ask it, add its URL to the endpoints"
                ),
            ),
        },
    }
}

fn links(facts: &Facts, id: MemberId, member: &Member, add: &mut impl FnMut(Kind, String)) {
    let missed = facts.members.iter().filter(|(other, peer)| {
        **other != id && peer.samples.is_some() && member.sees(**other) == Some(false)
    });
    // A member that is cut off has its own finding.
    let missed = missed.filter(|(_, peer)| peer.is(metrics::HAS_LEADER) || !has_leader(facts));
    let missed = Vec::from_iter(missed.map(|(_, peer)| &*peer.name)).join(", ");
    match (
        member.is(metrics::HAS_LEADER),
        missed.is_empty(),
        &member.read_error,
    ) {
        (false, false, _) => add(
            Kind::CutOff,
            format!("runs, but has no leader, and cannot reach {missed}"),
        ),
        (false, true, _) if has_leader(facts) => add(
            Kind::CutOff,
            "runs, but does not hear from the leader".to_owned(),
        ),
        (true, false, _) => add(Kind::LinkDown, format!("cannot reach {missed}")),
        (true, true, Some(error)) => add(
            Kind::NotServing,
            format!("has a leader, but a read fails: {error}"),
        ),
        _ => {}
    }
    let is_slow = |(_, mean): &(&str, Mean)| mean.seconds > ROUND_TRIP_SECONDS_MAX;
    let is_far = |member: &Member| facts.round_trips(member).first().is_some_and(is_slow);
    let mut slow = facts.round_trips(member);
    // The member with only slow links is the cause.
    slow.retain(|link| {
        is_slow(link)
            && (is_far(member)
                || !facts
                    .members
                    .values()
                    .any(|peer| peer.name == link.0 && is_far(peer)))
    });
    if !slow.is_empty() {
        let times = Vec::from_iter(slow.iter().map(|(peer, mean)| format!("{mean} to {peer}")));
        add(
            Kind::SlowNetwork,
            format!("has slow round trips: {}", times.join(", ")),
        );
    }
}

fn speed(facts: &Facts, member: &Member, samples: &Samples, add: &mut impl FnMut(Kind, String)) {
    if let Some(wait) = member
        .get("mainstay_disk_wait_seconds")
        .filter(|wait| *wait > DISK_WAIT_SECONDS_MAX)
    {
        add(
            Kind::HungDisk,
            format!("has been waiting for its disk for {wait:.0} s"),
        );
    } else if member.is(metrics::HAS_LEADER)
        && (samples.stays_positive("etcd_server_proposals_pending")
            || samples.rise("etcd_server_proposals_failed_total", |_| true) > 0.0)
        && samples.rise(metrics::APPLIED, |_| true) == 0.0
    {
        add(
            Kind::Stuck,
            "has writes that wait or fail, and has applied nothing during the check".to_owned(),
        );
    }
    if let Some(mean) = member.sync().filter(|mean| {
        mean.seconds > SYNC_SECONDS_MAX && mean.seconds * mean.count > SYNCS_SECONDS_MIN
    }) {
        add(
            Kind::SlowDisk,
            format!("has a slow disk: a sync takes {mean}"),
        );
    } else if member.is("mainstay_db_write_stall") {
        add(
            Kind::SlowDisk,
            "delays writes, because its disk cannot merge the files fast enough".to_owned(),
        );
    }
    if let Some(delay) = member
        .get("mainstay_raft_thread_delay_max_seconds")
        .filter(|delay| *delay > THREAD_DELAY_SECONDS_MAX)
    {
        add(
            Kind::Starved,
            format!("has waited {delay:.1} s for the CPU"),
        );
    }
    if let Some(entries) = facts
        .behind(member)
        .filter(|entries| *entries > 0.0 && member.is(metrics::HAS_LEADER))
    {
        add(
            Kind::Behind,
            format!("is {entries} entries behind the leader"),
        );
    }
    if let Some(lag) = member
        .get("mainstay_replica_lag_seconds")
        .filter(|lag| *lag > REPLICA_LAG_SECONDS_MAX && member.is(metrics::IS_REPLICA))
    {
        add(
            Kind::ReplicaLags,
            format!("is a replica, and lags by {lag:.0} s"),
        );
    }
    if samples.rise(metrics::STARTED, |_| true) > 1.0 {
        add(Kind::Restarted, "has just restarted".to_owned());
    } else if member.is(metrics::IS_LEADER) && samples.rise(metrics::LEADER_CHANGES, |_| true) > 0.0
    {
        add(Kind::Election, "has just become the leader".to_owned());
    }
}
