//! The operator's metrics, as the alerts in `deploy/monitoring/alerts.yaml` read them.

use anyhow::{Result, ensure};
use mainstay_harness::process::wait_until;
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::operator::cluster::{Cluster, LIMIT};
use crate::operator::install::Metrics;

/// A hibernated cluster has no quorum and no ready members, but it must not raise an alert.
pub fn hibernate(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::new(kubectl, "asleep");
    let url = Metrics::url(kubectl)?;
    let labels = format!(
        "namespace=\"{}\",name=\"{}\"",
        cluster.namespace, cluster.name
    );
    let value = |metric: &str| {
        let series = format!("mainstay_operator_cluster_{metric}{{{labels}}}");
        Metrics::read(&url)?.value(&series)
    };
    let wait_ready_members = |count: f64| {
        let what = format!("the metrics show {count} ready members");
        wait_until(&what, LIMIT, || Ok(value("ready_members")? == count))
    };
    cluster.apply_and_wait(1, &json!({}))?;
    wait_ready_members(1.0)?;
    cluster.patch(&json!({"hibernated": true}))?;
    cluster.wait_until("the cluster is hibernated", |object| {
        object["status"]["phase"] == "Hibernated"
    })?;
    wait_ready_members(0.0)?;
    // The alerts MainstayClusterWithoutQuorum and MainstayClusterIncomplete cannot fire while the metric `members`
    // is 0, and MainstayClusterDegraded cannot fire while `degraded` is 0.
    for metric in ["members", "degraded"] {
        let found = value(metric)?;
        ensure!(found == 0.0, "the metric {metric} is {found}");
    }
    cluster.delete()
}
