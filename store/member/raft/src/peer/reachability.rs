//! Logs when a member becomes unreachable, when the reason changes, and when it is reachable again.
//! The member is contacted several times per second, so not every failure is logged.
//!
//! Bitnami's entry point waits for two of these lines, so their texts are those of etcd.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use mainstay_ids::{ClusterId, MemberId};
use parking_lot::Mutex;
use tokio::time::Instant;

/// During an outage, a changed reason is logged only if the last log line is at least this old.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// Shared by all connections to one member.
#[derive(Clone, Debug, Default)]
pub struct Reachability(Arc<Mutex<State>>);

/// The members whose URLs are answered by another cluster. Shared by the connections to all members.
#[derive(Clone, Debug, Default)]
pub struct OtherClusters(Arc<Mutex<Mismatches>>);

#[derive(Debug, Default)]
struct Mismatches {
    members: HashSet<MemberId>,
    /// The size of this member's cluster; 0 while it is not known.
    member_count: usize,
    is_logged: bool,
}

impl OtherClusters {
    pub fn set_member_count(&self, member_count: usize) {
        self.0.lock().member_count = member_count;
    }

    pub fn any(&self) -> bool {
        !self.0.lock().members.is_empty()
    }

    /// Records whether another cluster answers for a member. Returns true, once, when that is so for
    /// half of the members: then this member's cluster was replaced. One wrong URL proves nothing.
    fn record(&self, member: MemberId, is_other_cluster: bool) -> bool {
        let mut state = self.0.lock();
        if is_other_cluster {
            state.members.insert(member);
        } else {
            state.members.remove(&member);
        }
        let is_replaced = state.member_count > 0 && 2 * state.members.len() >= state.member_count;
        !std::mem::replace(&mut state.is_logged, is_replaced) && is_replaced
    }
}

#[derive(Debug, Default)]
struct State {
    other_clusters: OtherClusters,
    has_connected: bool,
    /// The last connection was a spare.
    has_detour: bool,
    has_logged_no_spare: bool,
    outage: Option<Outage>,
    /// Number of outages so far.
    outages: u64,
}

#[derive(Debug)]
struct Outage {
    reason: String,
    logged_at: Instant,
}

impl Reachability {
    pub fn new(other_clusters: OtherClusters) -> Reachability {
        Reachability(Arc::new(Mutex::new(State {
            other_clusters,
            ..State::default()
        })))
    }

    /// Records the cluster of a process that answers at the URL of `member`, but is not that member.
    pub fn record_cluster(&self, member: MemberId, remote: ClusterId, local: ClusterId) {
        // Bitnami's entry point deletes the data directory when it sees this error.
        if self.0.lock().other_clusters.record(member, remote != local) {
            tracing::error!(
                "remote-peer-cluster-id" = format_args!("{remote}"),
                "local-member-cluster-id" = format_args!("{local}"),
                error = "cluster ID mismatch",
                "the other members belong to another cluster; this member has the data of an \
                 earlier one"
            );
        }
    }

    pub fn record_success(&self, member: MemberId) {
        let mut state = self.0.lock();
        state.other_clusters.record(member, false);
        if !std::mem::replace(&mut state.has_connected, true) {
            tracing::info!(
                member = format_args!("{member}"),
                "established TCP streaming connection with remote peer"
            );
        }
        drop(state);
        if self.end_outage() {
            tracing::info!(
                member = format_args!("{member}"),
                "a member is reachable again"
            );
        }
    }

    /// `reason` says why a new connection is a spare; `None` if this member has opened it.
    pub fn record_detour(&self, member: MemberId, urls: &[String], reason: Option<String>) {
        let had_detour = std::mem::replace(&mut self.0.lock().has_detour, reason.is_some());
        if let Some(reason) = reason.filter(|_| !had_detour) {
            tracing::warn!(
                member = format_args!("{member}"),
                urls = urls.join(","),
                reason,
                "cannot connect to a member; using connections that it opens"
            );
        }
    }

    pub fn record_no_spare(&self, member: MemberId, reason: &str) {
        if !std::mem::replace(&mut self.0.lock().has_logged_no_spare, true) {
            tracing::info!(
                member = format_args!("{member}"),
                reason,
                "a member gets no spare connection, so it must be able to connect to this one"
            );
        }
    }

    pub fn record_failure(&self, member: MemberId, urls: &[String], reason: &str) {
        if self.record_outage(reason, Instant::now()) {
            tracing::warn!(
                member = format_args!("{member}"),
                urls = urls.join(","),
                reason,
                "a member is unreachable"
            );
        }
    }

    /// True if the last connection attempt failed.
    pub fn is_unreachable(&self) -> bool {
        self.0.lock().outage.is_some()
    }

    /// How often the member has become unreachable.
    pub fn outages(&self) -> u64 {
        self.0.lock().outages
    }

    fn end_outage(&self) -> bool {
        self.0.lock().outage.take().is_some()
    }

    /// Records a failure. Returns true if it must be logged: the outage is new, or its reason has changed
    /// and the last log line is old enough.
    fn record_outage(&self, reason: &str, now: Instant) -> bool {
        let mut state = self.0.lock();
        if state.outage.is_none() {
            state.outages += 1;
        }
        let must_log = state.outage.as_ref().is_none_or(|outage| {
            outage.reason != reason && now.duration_since(outage.logged_at) >= REPORT_INTERVAL
        });
        if must_log {
            state.outage = Some(Outage {
                reason: reason.to_owned(),
                logged_at: now,
            });
        }
        must_log
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_counts_as_replaced_only_if_half_of_its_members_say_so() {
        for (member_count, needed) in [(2, 1), (3, 2), (4, 2), (5, 3)] {
            let others = OtherClusters::default();
            others.set_member_count(member_count);
            // A member that was at a wrong URL for a while does not count.
            others.record(MemberId(9), true);
            others.record(MemberId(9), false);
            for member in 1..member_count as u64 {
                assert_eq!(others.record(MemberId(member), true), member == needed);
                assert!(!others.record(MemberId(member), true));
            }
        }
    }

    #[test]
    fn a_reason_is_logged_once_and_a_new_one_after_a_while() {
        let reachability = Reachability::default();
        let start = Instant::now();
        let later = start + REPORT_INTERVAL;
        assert!(!reachability.end_outage(), "nothing has failed");
        assert!(reachability.record_outage("refused", start));
        assert!(!reachability.record_outage("refused", later));
        assert!(
            !reachability.record_outage("no answer", start),
            "a new reason is not logged immediately"
        );
        assert!(reachability.record_outage("no answer", later));
        assert!(!reachability.record_outage("refused", later));
        assert!(reachability.is_unreachable());
        assert!(reachability.end_outage());
        assert!(!reachability.is_unreachable());
        assert!(
            reachability.record_outage("no answer", later),
            "a new outage is logged immediately"
        );
        assert_eq!(reachability.outages(), 2);
    }
}
