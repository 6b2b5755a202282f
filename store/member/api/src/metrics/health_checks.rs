//! The health checks of `/livez` and `/readyz`, and how often each has passed and failed.

use std::sync::OnceLock;

use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec};

use super::Registry;

/// A check of `/livez` or `/readyz`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Check {
    /// The endpoint that has this check: `livez` or `readyz`.
    pub kind: &'static str,
    pub name: &'static str,
    pub test: CheckTest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckTest {
    NotCorrupt,
    LocalRead,
    ClusterRead,
    NotLearner,
}

pub const CHECKS: [Check; 5] = [
    check("livez", "serializable_read", CheckTest::LocalRead),
    check("readyz", "data_corruption", CheckTest::NotCorrupt),
    check("readyz", "serializable_read", CheckTest::LocalRead),
    check("readyz", "linearizable_read", CheckTest::ClusterRead),
    check("readyz", "non_learner", CheckTest::NotLearner),
];

const fn check(kind: &'static str, name: &'static str, test: CheckTest) -> Check {
    Check { kind, name, test }
}

pub struct CheckCounters {
    last_result: IntGaugeVec,
    totals: IntCounterVec,
    /// For each check that has run: its last result, and how often it failed and passed.
    series: [OnceLock<(IntGauge, [IntCounter; 2])>; CHECKS.len()],
}

impl CheckCounters {
    pub fn new(registry: &Registry) -> Self {
        CheckCounters {
            last_result: registry.gauges(
                "etcd_server_healthcheck",
                "The result of each kind of healthcheck.",
                &["name", "type"],
            ),
            totals: registry.counters(
                "etcd_server_healthchecks_total",
                "The total number of each kind of healthcheck.",
                &["name", "status", "type"],
            ),
            series: Default::default(),
        }
    }

    /// Counts a result. `check` is the index in [`CHECKS`].
    pub fn count(&self, check: usize, passed: bool) {
        let (last_result, totals) = self.series[check].get_or_init(|| {
            let Check { kind, name, .. } = CHECKS[check];
            let total = |status| self.totals.with_label_values(&[name, status, kind]);
            let last_result = self.last_result.with_label_values(&[name, kind]);
            (last_result, ["error", "success"].map(total))
        });
        last_result.set(passed.into());
        totals[usize::from(passed)].inc();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::MetricsText;

    #[test]
    fn counters_are_absent_until_first_use() {
        let registry = Registry::default();
        let counters = CheckCounters::new(&registry);
        let page = || MetricsText::of(&[&registry]).finish();
        assert_eq!(page(), "");
        for passed in [true, true, false] {
            counters.count(1, passed);
        }
        for sample in [
            r#"healthcheck{name="data_corruption",type="readyz"} 0"#,
            r#"total{name="data_corruption",status="success",type="readyz"} 2"#,
            r#"total{name="data_corruption",status="error",type="readyz"} 1"#,
        ] {
            assert!(page().contains(sample), "{}", page());
        }
    }
}
