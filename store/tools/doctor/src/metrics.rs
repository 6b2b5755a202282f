//! The metrics that the rules read, and what has changed between two pages `/metrics` of a member.

use std::time::Duration;

use mainstay_client::maintenance::Status;
use mainstay_probe::metrics_page::ID;
pub use mainstay_probe::metrics_page::{Metrics, Sample};

pub const HAS_LEADER: &str = "etcd_server_has_leader";
pub const IS_LEADER: &str = "etcd_server_is_leader";
pub const IS_LEARNER: &str = "etcd_server_is_learner";
pub const IS_REPLICA: &str = "mainstay_is_replica";
pub const APPLIED: &str = "etcd_server_proposals_applied_total";
pub const SIZE: &str = "etcd_mvcc_db_total_size_in_bytes";
pub const SIZE_IN_USE: &str = "etcd_mvcc_db_total_size_in_use_in_bytes";
pub const QUOTA: &str = "etcd_server_quota_backend_bytes";
pub const ALARMS: &str = "etcd_debugging_server_alarms";
pub const LEADER_CHANGES: &str = "etcd_server_leader_changes_seen_total";
pub const RECENT_ELECTIONS: &str = "mainstay_raft_recent_elections";
pub const STARTED: &str = "process_start_time_seconds";

/// For a member whose port for clients has no metrics.
pub(crate) fn of_status(status: &Status) -> Metrics {
    let mut page = format!("{ID}{{server_id=\"{:x}\"}} 1\n", status.member_id);
    for (name, value) in [
        (HAS_LEADER, i64::from(status.leader != 0)),
        (IS_LEADER, i64::from(status.leader == status.member_id)),
        (IS_LEARNER, i64::from(status.is_learner)),
        (APPLIED, status.raft_applied_index.cast_signed()),
        (SIZE, status.db_size),
        (QUOTA, status.db_size_quota),
    ] {
        page += &format!("{name} {value}\n");
    }
    Metrics::new(page)
}

#[derive(Clone, Debug)]
pub struct Samples {
    pub first: Metrics,
    pub last: Metrics,
}

#[derive(Clone, Copy, Debug)]
pub struct Mean {
    pub seconds: f64,
    pub count: f64,
    /// Nothing was measured between the samples.
    pub is_since_start: bool,
}

impl std::fmt::Display for Mean {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{:.0} ms{}",
            self.seconds * 1000.0,
            if self.is_since_start { "*" } else { "" }
        )
    }
}

impl Samples {
    pub const INTERVAL: Duration = Duration::from_secs(3);

    pub(crate) fn stays_positive(&self, name: &str) -> bool {
        self.first.get(name) > Some(0.0) && self.last.get(name) > Some(0.0)
    }

    /// By how much the chosen counters have risen.
    pub(crate) fn rise(&self, name: &str, is_chosen: impl Fn(&Sample<'_>) -> bool) -> f64 {
        let sum = |metrics: &Metrics| {
            metrics
                .all(name)
                .filter(&is_chosen)
                .map(|sample| sample.value)
                .sum::<f64>()
        };
        sum(&self.last) - sum(&self.first)
    }

    pub(crate) fn mean(
        &self,
        histogram: &str,
        is_chosen: impl Fn(&Sample<'_>) -> bool,
    ) -> Option<Mean> {
        let names = ["sum", "count"].map(|part| format!("{histogram}_{part}"));
        let recent = names.each_ref().map(|name| self.rise(name, &is_chosen));
        let is_since_start = recent.iter().any(|rise| *rise <= 0.0);
        let total = |name: &String| {
            self.last
                .all(name)
                .filter(&is_chosen)
                .map(|sample| sample.value)
                .sum::<f64>()
        };
        let [sum, count] = if is_since_start {
            names.each_ref().map(total)
        } else {
            recent
        };
        (count > 0.0).then(|| Mean {
            seconds: sum / count,
            count,
            is_since_start,
        })
    }
}
