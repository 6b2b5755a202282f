//! Hands the leadership to a voter with a higher `--leader-priority`.
//!
//! That member must have been healthy for a while. The time grows with the recent elections, so a member that fails whenever
//! it leads gets the leadership ever more rarely.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mainstay_ids::MemberId;
use tokio::time::Instant;

use super::successor::Other;
use super::transfer::LeadershipTransfer;
use super::{Leadership, committed_index};

const HEALTHY_ELECTION_TIMEOUTS: u32 = 5;
/// Restarting all members twice causes about so many elections.
const USUAL_ELECTIONS: u64 = 6;
/// Each failure of the preferred member causes two elections, and doubles the time.
const DOUBLINGS_MAX: u64 = 5;

/// Runs until the member stops.
pub async fn run(transfer: Arc<LeadershipTransfer>) {
    let (leadership, timeout) = (&transfer.leadership, transfer.election_timeout);
    let mut healthy_since: BTreeMap<MemberId, Instant> = BTreeMap::new();
    let (mut last_term, mut last_commit) = (None, None);
    loop {
        leadership.tick_while_leading(timeout / 2).await;
        let (now, term) = (Instant::now(), leadership.leading_term());
        let is_chosen = term == Some(leadership.health.chosen_term.load(Ordering::Relaxed));
        // A far member never has the latest entries of a busy leader.
        let needed = std::mem::replace(&mut last_commit, committed_index(&transfer.raft));
        let mut others = leadership.other_voters(&transfer.raft, needed);
        if std::mem::replace(&mut last_term, term) != term || term.is_none() || is_chosen {
            others.clear();
        }
        others.retain(|other| is_preferred(other, leadership, now));
        let since = |other: &Other| (other.id, *healthy_since.get(&other.id).unwrap_or(&now));
        healthy_since = others.iter().map(since).collect();
        let wait = healthy_time(timeout, leadership.recent_elections());
        let has_waited = |id: &MemberId| healthy_since.get(id).is_some_and(|at| now - *at >= wait);
        let best = others.iter().filter(|other| has_waited(&other.id));
        if let Some(best) = best.max_by_key(|other| other.place()) {
            let to = best.id.to_string();
            tracing::info!(to, "a member with a higher priority is to lead");
            transfer.hand_over(best.id).await;
            healthy_since.clear();
        }
    }
}

fn is_preferred(other: &Other, leadership: &Leadership, now: Instant) -> bool {
    let (health, timeout) = (&leadership.health, leadership.health.election_timeout);
    // If all disks are slow, the priority still counts.
    let is_as_quick = other.is_quick(timeout, now)
        || other
            .delay_if_fit(timeout, now)
            .is_some_and(|delay| delay <= health.recent_delay(now) * 2);
    let outranks = other.contacts.probe.is_some_and(|probe| {
        probe.health.priority > health.priority && !probe.health.is_volume_full
    });
    // Otherwise a member that serves now would lose its leader.
    let reaches_as_many = || {
        let unreached = leadership.peers.unreached_by(leadership.own_id);
        leadership
            .peers
            .unreached_by(other.id)
            .iter()
            .all(|id| unreached.contains(id))
    };
    outranks && is_as_quick && other.is_up_to_date && reaches_as_many()
}

fn healthy_time(election_timeout: Duration, recent_elections: u64) -> Duration {
    let doublings = (recent_elections.saturating_sub(USUAL_ELECTIONS) / 2).min(DOUBLINGS_MAX);
    election_timeout * HEALTHY_ELECTION_TIMEOUTS * (1 << doublings)
}
