//! Generates the manual's page of metrics from what a member reports.

use anyhow::Result;
use mainstay_harness::generated::{check_page, metric_rows};

use crate::cluster::{Cluster, Plan};
use crate::options::Options;
use crate::plain_http::call;

const INTRODUCTION: &str = "# Metrics of a member\n\n\
    A member serves these at `/metrics`; see [Monitoring](../monitoring.md). Those that begin with `mainstay_` are our own. \
    The others have the names and types of etcd's. The operator has [its own metrics](operator-metrics.md).\n\n";

pub async fn check(options: &Options) -> Result<()> {
    if options.flags.etcd_as_subject {
        return Ok(());
    }
    let plan = Plan::new(options.subject(), "subject", 1).flag("--metrics=extensive");
    let cluster = Cluster::start(&plan).await?;
    let port = cluster.members[0].client_port;
    // `etcd_cluster_version` exists only when the version is known.
    super::wait_for_cluster_version([port]).await?;
    let metrics = call(port, "GET", "/metrics").await?;
    let page = format!("{INTRODUCTION}{}", metric_rows(&metrics.body));
    let command = "cargo test --package mainstay-wire http::reference";
    check_page("docs/reference/metrics.md", &page, command)
}
