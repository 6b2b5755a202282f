//! Checks which other members this one can reach, and since when. etcd allows some membership
//! changes only if enough members are connected. Every member sends every other one a small request
//! at least twice per second. The responses also say how healthy the members are (`health`).

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use mainstay_ids::MemberId;
use mainstay_threads::next_tick;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use super::newer_list::NewerList;
use crate::peer::client::PeerClient;
use crate::peer::peers::Peers;

/// Longest interval of the requests to one member.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The interval is shorter if there would be fewer requests than this in an election timeout.
const CHECKS_PER_ELECTION_TIMEOUT: u32 = 4;
/// A member is healthy after it was reachable for this long (etcd's `HealthInterval`).
const HEALTHY_AFTER: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Connectivity {
    /// The reachable members, each with the time when it became reachable.
    reachable_since: Mutex<HashMap<MemberId, Instant>>,
}

impl Connectivity {
    pub fn is_reachable(&self, id: MemberId) -> bool {
        self.reachable_since.lock().contains_key(&id)
    }

    /// True if the member has been reachable without interruption for more than `HEALTHY_AFTER`.
    pub fn is_healthy(&self, id: MemberId) -> bool {
        self.is_healthy_at(id, Instant::now())
    }

    fn is_healthy_at(&self, id: MemberId, now: Instant) -> bool {
        let reachable_since = self.reachable_since.lock();
        let since = reachable_since.get(&id);
        since.is_some_and(|at| now.saturating_duration_since(*at) > HEALTHY_AFTER)
    }

    fn record(&self, id: MemberId, has_answered: bool, now: Instant) {
        let mut reachable_since = self.reachable_since.lock();
        if has_answered {
            reachable_since.entry(id).or_insert(now);
        } else {
            reachable_since.remove(&id);
        }
    }

    fn keep_only(&self, is_member: impl Fn(MemberId) -> bool) {
        self.reachable_since.lock().retain(|id, _| is_member(*id));
    }
}

/// Checks the connections until the member stops, and keeps the addresses of the other members up
/// to date. A member that does not answer does not delay the requests to the others.
pub async fn run(
    connectivity: Arc<Connectivity>,
    list: Arc<NewerList>,
    peers: Arc<Peers>,
    election_timeout: Duration,
) {
    let period = CHECK_INTERVAL.min(election_timeout / CHECKS_PER_ELECTION_TIMEOUT);
    let mut due = Instant::now();
    let (mut probes, mut probed) = (FuturesUnordered::new(), HashSet::new());
    loop {
        tokio::select! {
            Some((id, has_answered)) = probes.next() => {
                probed.remove(&id);
                connectivity.record(id, has_answered, Instant::now());
                continue;
            }
            () = sleep_until(due) => due = next_tick(period),
            is_running = list.members.changed() => {
                if !is_running {
                    return;
                }
            }
        }
        // While a cluster is being formed, the addresses come from the flags.
        let Some(others) = list.others() else {
            continue;
        };
        // Use new addresses immediately, not only with the next request.
        peers.update(&others);
        connectivity.keep_only(|id| others.iter().any(|(other, _)| *other == id));
        for (id, node) in others.iter().filter(|(id, _)| probed.insert(*id)) {
            probes.push(probe(peers.client(*id, node)));
        }
    }
}

/// Returns the id of the member, and whether it has answered.
async fn probe(client: PeerClient) -> (MemberId, bool) {
    (client.target().to, client.probe().await.is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_healthy_after_five_seconds_without_an_error() {
        let connectivity = Connectivity::default();
        let start = Instant::now();
        connectivity.record(MemberId(1), true, start);
        connectivity.record(MemberId(2), false, start);
        assert!(connectivity.is_reachable(MemberId(1)) && !connectivity.is_reachable(MemberId(2)));
        assert!(!connectivity.is_healthy_at(MemberId(1), start + HEALTHY_AFTER));
        let later = start + HEALTHY_AFTER + CHECK_INTERVAL;
        connectivity.record(MemberId(1), true, later);
        connectivity.record(MemberId(2), true, later);
        assert!(
            connectivity.is_healthy_at(MemberId(1), later)
                && !connectivity.is_healthy_at(MemberId(2), later)
        );
        connectivity.record(MemberId(1), false, later);
        connectivity.record(MemberId(1), true, later);
        assert!(!connectivity.is_healthy_at(MemberId(1), later));
        // Removed members are forgotten.
        connectivity.keep_only(|id| id == MemberId(2));
        assert!(!connectivity.is_reachable(MemberId(1)));
    }
}
