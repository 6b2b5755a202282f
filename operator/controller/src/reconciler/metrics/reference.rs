//! Generates the manual's page of the operator's metrics.

use std::time::Duration;

use mainstay_harness::generated::{check_page, metric_rows};

use super::{Metrics, ROWS};

#[test]
fn the_reference_of_metrics_is_up_to_date() -> anyhow::Result<()> {
    let metrics = Metrics::default();
    metrics.record_reconcile("any", Duration::ZERO, false);
    // The encoder adds a full stop to each help text, and leaves out metrics without a series.
    let mut text = metrics.text().replace("..\n", ".\n");
    for (name, kind, help) in ROWS {
        let (name, kind) = (format!("mainstay_operator_{name}"), kind.as_str());
        text += &format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");
    }
    let page = format!(
        "## The operator\n\nThe operator serves these at `/metrics`; see [Monitoring](../monitoring.md#monitor-clusters-on-kubernetes). \
         The series of a counter has the suffix `_total`.\n\n{}",
        metric_rows(&text)
    );
    let command = "cargo test --package mainstay-operator reference";
    check_page("docs/reference/metrics.md", &page, command)
}
