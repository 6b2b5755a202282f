//! Checks which other members this one can reach, and since when. etcd allows some membership
//! changes only if enough members are connected. Every member sends every other one a small request
//! twice per second.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use mainstay_proto::peer;
use parking_lot::Mutex;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::Members;
use crate::peer::frame::MessageKind;
use crate::peers::Peers;

/// Interval of the requests to one member.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A member that takes longer to respond counts as unreachable.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// A member is healthy after it was reachable for this long (etcd's `HealthInterval`).
const HEALTHY_AFTER: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Connectivity {
    /// The reachable members, each with the time when it became reachable.
    reachable_since: Mutex<HashMap<u64, Instant>>,
}

impl Connectivity {
    pub fn is_reachable(&self, id: u64) -> bool {
        self.reachable_since.lock().contains_key(&id)
    }

    /// True if the member has been reachable without interruption for more than `HEALTHY_AFTER`.
    pub fn is_healthy(&self, id: u64) -> bool {
        self.is_healthy_at(id, Instant::now())
    }

    fn is_healthy_at(&self, id: u64, now: Instant) -> bool {
        let reachable_since = self.reachable_since.lock();
        let since = reachable_since.get(&id);
        since.is_some_and(|at| now.saturating_duration_since(*at) > HEALTHY_AFTER)
    }

    fn record(&self, responses: &[(u64, bool)], now: Instant) {
        let mut reachable_since = self.reachable_since.lock();
        reachable_since.retain(|id, _| responses.contains(&(*id, true)));
        for (id, _) in responses.iter().filter(|(_, answered)| *answered) {
            reachable_since.entry(*id).or_insert(now);
        }
    }
}

/// Checks the connections until the member stops, and keeps the addresses of the other members up
/// to date.
pub async fn run(connectivity: Arc<Connectivity>, members: Arc<Members>, peers: Arc<Peers>) {
    let mut ticks = interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            is_running = members.changed() => {
                if !is_running {
                    return;
                }
            }
        }
        // While a cluster is being formed, the addresses come from the flags.
        if !members.is_known() {
            continue;
        }
        let others = members.others();
        // Use new addresses immediately, not only with the next request.
        peers.update(&others);
        let request = peer::ProbeRequest {
            member: members.own_id(),
        };
        let requests = others.iter().map(|(id, node)| {
            let client = peers.client(*id, node);
            let request = &request;
            async move {
                let response: Result<peer::ProbeResponse, _> = client
                    .call(MessageKind::Probe, request, RESPONSE_TIMEOUT)
                    .await;
                (*id, response.is_ok())
            }
        });
        connectivity.record(&join_all(requests).await, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_healthy_after_five_seconds_without_an_error() {
        let connectivity = Connectivity::default();
        let start = Instant::now();
        connectivity.record(&[(1, true), (2, false)], start);
        assert!(connectivity.is_reachable(1) && !connectivity.is_reachable(2));
        assert!(!connectivity.is_healthy_at(1, start + HEALTHY_AFTER));
        let later = start + HEALTHY_AFTER + CHECK_INTERVAL;
        connectivity.record(&[(1, true), (2, true)], later);
        assert!(connectivity.is_healthy_at(1, later) && !connectivity.is_healthy_at(2, later));
        connectivity.record(&[(1, false), (2, true)], later);
        connectivity.record(&[(1, true), (2, true)], later);
        assert!(!connectivity.is_healthy_at(1, later));
        // Removed members are forgotten.
        connectivity.record(&[(2, true)], later);
        assert!(!connectivity.is_reachable(1));
    }
}
