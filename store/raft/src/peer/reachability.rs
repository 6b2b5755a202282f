//! Logs when a member becomes unreachable, when the reason changes, and when it is reachable again.
//! The member is contacted several times per second, so not every failure is logged.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// During an outage, a changed reason is logged only if the last log line is at least this old.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// Shared by all connections to one member.
#[derive(Clone, Debug, Default)]
pub struct Reachability(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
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
    pub fn record_success(&self, member: u64) {
        if self.end_outage() {
            tracing::info!(
                member = format_args!("{member:x}"),
                "a member is reachable again"
            );
        }
    }

    pub fn record_failure(&self, member: u64, urls: &[String], reason: &str) {
        if self.record_outage(reason, Instant::now()) {
            tracing::warn!(
                member = format_args!("{member:x}"),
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
