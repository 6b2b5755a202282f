//! The progress checker: finds out which members serve, and since when.
//!
//! A probe is a write and then a linearizable read through one member. Both are part of the history.
//! Probes start at short intervals and do not wait for each other, so a request that hangs does not
//! hide the moment at which the member serves again.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, bail};
use mainstay_harness::{member::Member, process::wait_async};
use mainstay_model::{History, Outcome, Request};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use crate::{
    client::Client,
    cluster::{Cluster, HEAL_TIMEOUT},
    links::majority,
    session::Session,
};

const INTERVAL: Duration = Duration::from_millis(250);

/// A member whose last probe has succeeded gets only every third probe. That saves CPU time.
const ROUNDS_PER_PROBE: usize = 3;

/// A member that needs longer for a request does not serve.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The times count from the start of the observation.
#[derive(Clone, Copy, Debug)]
struct Probe {
    member: usize,
    start: Duration,
    /// `None` if the probe failed.
    success: Option<Duration>,
}

/// The probes of all members during some time.
#[derive(Debug)]
pub struct Observation {
    members: usize,
    probes: Vec<Probe>,
    /// The longest time for which this program did not get the CPU.
    pub longest_stall: Duration,
}

impl Observation {
    /// The time of the member's first success after its last failure.
    #[must_use]
    pub fn serves_since(&self, member: usize) -> Option<Duration> {
        let own = || self.probes.iter().filter(|probe| probe.member == member);
        let failures = own().filter(|probe| probe.success.is_none());
        let last_failure = failures.map(|probe| probe.start).max();
        let later = own().filter(|probe| Some(probe.start) > last_failure);
        later.filter_map(|probe| probe.success).min()
    }

    /// The time since which a majority of the members has served without a failure.
    #[must_use]
    pub fn majority_serves_since(&self) -> Option<Duration> {
        let mut times = Vec::from_iter((0..self.members).filter_map(|one| self.serves_since(one)));
        times.sort();
        times.get(majority(self.members) - 1).copied()
    }

    /// Whether any probe of the member that started after `time` has succeeded.
    #[must_use]
    pub fn has_served_after(&self, member: usize, time: Duration) -> bool {
        let mut probes = self.probes.iter();
        probes.any(|probe| probe.member == member && probe.start >= time && probe.success.is_some())
    }
}

/// Probes all members for the given time.
///
/// # Errors
/// If a probe panicked.
pub async fn observe(session: &Session, time: Duration) -> anyhow::Result<Observation> {
    probe_until(session, time, |_| false).await
}

/// Waits until a majority of the members has served, and returns how long that took.
///
/// # Errors
/// If that does not happen within `limit`.
pub async fn wait_for_majority(session: &Session, limit: Duration) -> anyhow::Result<Duration> {
    let serving = |seen: &Observation| {
        Vec::from_iter((0..seen.members).filter(|&one| seen.has_served_after(one, Duration::ZERO)))
    };
    let is_enough = |seen: &Observation| serving(seen).len() >= majority(seen.members);
    let begin = Instant::now();
    let seen = probe_until(session, limit, is_enough).await?;
    if !is_enough(&seen) {
        let serving = serving(&seen);
        bail!("no majority served within {limit:?}, only the members {serving:?}");
    }
    Ok(begin.elapsed())
}

async fn probe_until(
    session: &Session,
    limit: Duration,
    is_done: impl Fn(&Observation) -> bool,
) -> anyhow::Result<Observation> {
    let mut seen = Observation {
        members: session.cluster.members.len(),
        probes: Vec::new(),
        longest_stall: Duration::ZERO,
    };
    let (begin, mut running) = (Instant::now(), JoinSet::new());
    for round in 0.. {
        if begin.elapsed() >= limit || is_done(&seen) {
            break;
        }
        for member in 0..seen.members {
            let last = seen.probes.iter().rfind(|probe| probe.member == member);
            if last.is_some_and(|probe| probe.success.is_some()) && round % ROUNDS_PER_PROBE != 0 {
                continue;
            }

            let connection = vec![session.cluster.probe(member).clone()];
            let (id, recorder) = (session.recorder.new_client(), Arc::clone(&session.recorder));
            let client = Client::new(id, recorder, connection, REQUEST_TIMEOUT);
            running.spawn(probe(client, member, begin));
        }
        let pause = Instant::now();
        sleep(INTERVAL).await;
        seen.longest_stall = seen
            .longest_stall
            .max(pause.elapsed().saturating_sub(INTERVAL));
        while let Some(probe) = running.try_join_next() {
            seen.probes.push(probe?);
        }
    }
    // No probe may be dropped: its write would be missing in the history.
    while let Some(probe) = running.join_next().await {
        seen.probes.push(probe?);
    }
    Ok(seen)
}

async fn probe(mut client: Client, member: usize, begin: Instant) -> Probe {
    let start = begin.elapsed();
    let (key, value) = (format!("p{member}"), format!("c{}", client.id));
    let served = matches!(
        client.call(Request::put(&key, &value)).await,
        Outcome::Ok(_)
    ) && matches!(client.call(Request::get(&key)).await, Outcome::Ok(_));
    Probe {
        member,
        start,
        success: served.then(|| begin.elapsed()),
    }
}

/// The term and the index of the leader. On a busy machine, a single probe may find none.
///
/// # Errors
/// If there is no leader within [`HEAL_TIMEOUT`].
pub async fn wait_for_leader(cluster: &Cluster) -> anyhow::Result<(u64, usize)> {
    let mut leadership = None;
    wait_async("there is a leader", HEAL_TIMEOUT, sleep, async || {
        leadership = cluster.leadership().await;
        Ok(leadership.is_some())
    })
    .await?;
    leadership.context("there is no leader")
}

/// How often the member has logged that it transferred its leadership. The second text is that of etcd.
#[must_use]
pub fn transfers(member: &Member) -> usize {
    let texts = ["transferred the leadership", "leadership transfer finished"];
    let is_transfer = |line: &str| texts.iter().any(|text| line.contains(text));
    member.log_lines(is_transfer).len()
}

/// Returns the times at which a leader of a later term than `term` was first seen.
pub async fn leader_changes(cluster: &Cluster, mut term: u64, time: Duration) -> Vec<Duration> {
    let (begin, mut changes) = (Instant::now(), Vec::new());
    while begin.elapsed() < time {
        if let Some((seen, _)) = cluster.leadership().await
            && seen > term
        {
            term = seen;
            changes.push(begin.elapsed());
        }
        sleep(INTERVAL * 2).await;
    }
    changes
}

/// The longest time between two successful writes in a part of the history.
#[must_use]
pub fn longest_write_gap(history: &History, begin: u64, end: u64) -> Duration {
    let answered = history.answered().map(|(operation, _)| operation);
    let writes = answered.filter(|operation| matches!(operation.request, Request::Put(_)));
    let mut times: Vec<u64> = writes.map(|operation| operation.ret).collect();
    times.retain(|at| (begin..end).contains(at));
    times.extend([begin, end]);
    times.sort_unstable();
    let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
    Duration::from_nanos(gaps.max().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One text for each member and one character for each second: `+` is a success.
    fn observation(members: &[&str]) -> Observation {
        let mut probes = Vec::new();
        for (member, results) in members.iter().enumerate() {
            for (second, result) in (0..).zip(results.chars()) {
                let start = Duration::from_secs(second);
                let success = (result == '+').then_some(start);
                probes.push(Probe {
                    member,
                    start,
                    success,
                });
            }
        }
        let members = members.len();
        Observation {
            members,
            probes,
            longest_stall: Duration::ZERO,
        }
    }

    #[test]
    fn a_majority_serves_only_after_its_last_failure() {
        let since = |members: &[&str]| observation(members).majority_serves_since();
        assert_eq!(since(&["++++", "++++", "----"]), Some(Duration::ZERO));
        assert_eq!(
            since(&["+-++", "++-+", "----"]),
            Some(Duration::from_secs(3))
        );
        assert_eq!(since(&["++++", "+++-", "+-+-"]), None);
    }
}
