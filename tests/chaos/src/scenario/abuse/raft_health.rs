//! Observes whether the members get their heartbeats in time and keep their leader.

use std::time::Duration;

use mainstay_proto::etcdserverpb as pb;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{heartbeat_metrics::HeartbeatMetrics, test_cluster::Target};
use crate::{connection::Connection, options::Flags};

const PAUSE: Duration = Duration::from_millis(10);

/// The time limit to read a member's metrics after a case.
const METRICS_TIMEOUT: Duration = Duration::from_secs(10);

/// etcd's default election timeout.
pub const ELECTION_MILLIS: u64 = 1000;

/// How often the leader sends heartbeats, and how late they may be.
#[derive(Clone, Copy)]
pub struct Heartbeats {
    pub interval: Duration,
    /// A case fails if the time between two heartbeats is longer than this.
    pub max_gap: Duration,
}

impl Heartbeats {
    pub fn new(flags: &Flags) -> Heartbeats {
        let (interval, max_gap) = match flags.strict_heartbeats {
            // A gap includes the interval, so a low limit needs a short interval.
            true => (10, 50),
            // etcd's default interval, and a limit that a busy machine can meet.
            false => (100, ELECTION_MILLIS / 2),
        };
        Heartbeats {
            interval: Duration::from_millis(interval),
            max_gap: Duration::from_millis(max_gap),
        }
    }
}

/// The worst values of all members during a case.
#[derive(Clone, Copy, Debug, Default)]
pub struct RaftHealth {
    /// The longest time without a heartbeat, from the member's metrics. If the server has no such
    /// metric, this is the longest duration of a status request: a member that does not respond
    /// cannot handle heartbeats either.
    pub heartbeat_gap: Duration,
    /// The longest time that the consensus thread was blocked. Zero if the server has no such metric.
    pub thread_delay: Duration,
    /// How many new terms have begun.
    pub leader_changes: u64,
}

pub async fn observe(target: Target, stop: watch::Receiver<bool>) -> anyhow::Result<RaftHealth> {
    let mut members = JoinSet::new();
    for (connection, port) in target.connect()?.into_iter().zip(target.ports.clone()) {
        let (target, stop) = (target.clone(), stop.clone());
        members.spawn(async move {
            let before = HeartbeatMetrics::read(port).await?;
            let mut health = observe_member(target, connection, stop).await;
            // The metrics cannot be read if the member has exited. Then `health` stays as it is.
            if let Ok(Ok(after)) = timeout(METRICS_TIMEOUT, HeartbeatMetrics::read(port)).await {
                let delays = after.since(&before);
                health.heartbeat_gap = delays.heartbeat_gap.unwrap_or(health.heartbeat_gap);
                health.thread_delay = delays.thread_delay;
            }
            anyhow::Ok(health)
        });
    }
    let mut worst = RaftHealth::default();
    while let Some(member) = members.join_next().await {
        let member = member??;
        worst.heartbeat_gap = worst.heartbeat_gap.max(member.heartbeat_gap);
        worst.thread_delay = worst.thread_delay.max(member.thread_delay);
        worst.leader_changes = worst.leader_changes.max(member.leader_changes);
    }
    Ok(worst)
}

/// Requests the status of a member every few milliseconds until `stop` is true.
async fn observe_member(
    target: Target,
    connection: Connection,
    mut stop: watch::Receiver<bool>,
) -> RaftHealth {
    let mut maintenance = connection.maintenance();
    let mut health = RaftHealth::default();
    let mut first_term = None;
    while !*stop.borrow() {
        let sent = Instant::now();
        let request = target.request(pb::StatusRequest {});
        let response = tokio::select! {
            response = maintenance.status(request) => response.ok(),
            _ = stop.changed() => None,
        };
        health.heartbeat_gap = health.heartbeat_gap.max(sent.elapsed());
        if let Some(response) = response {
            let term = response.into_inner().raft_term;
            let first = *first_term.get_or_insert(term);
            health.leader_changes = health.leader_changes.max(term.saturating_sub(first));
        }
        sleep(PAUSE).await;
    }
    health
}
