//! Measures the load of etcd from its metrics. The limits of a store apply on each member, so the busiest one counts.

use std::time::Duration;

use mainstay_probe::metrics_page::Metrics;
use tokio::time::{Instant, sleep};

use crate::etcd::Members;

const SAMPLE_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Load {
    pub watchers: i64,
    /// In a second, like `bytes`.
    pub requests: i64,
    pub bytes: i64,
}

impl Load {
    /// The error is the reason.
    pub async fn measure(members: &Members) -> Result<Load, String> {
        let before = pages(members).await?;
        let began = Instant::now();
        sleep(SAMPLE_TIME).await;
        let after = pages(members).await?;
        let seconds = began.elapsed().as_secs_f64();
        let mut load = Load::default();
        for (before, after) in before.iter().zip(&after) {
            let rate = |name: &str| -> Result<i64, String> {
                Ok(((sum(after, name)? - sum(before, name)?) / seconds) as i64)
            };
            load.watchers = load
                .watchers
                .max(sum(after, "etcd_debugging_mvcc_watcher_total")? as i64);
            load.requests = load.requests.max(rate("grpc_server_started_total")?);
            load.bytes = load.bytes.max(
                rate("etcd_network_client_grpc_sent_bytes_total")?
                    + rate("etcd_network_client_grpc_received_bytes_total")?,
            );
        }
        Ok(load)
    }
}

async fn pages(members: &Members) -> Result<Vec<Metrics>, String> {
    let pages = members.pages("/metrics").await?;
    Ok(pages.into_iter().map(Metrics::new).collect())
}

/// The sum over all labels of a metric.
fn sum(page: &Metrics, name: &str) -> Result<f64, String> {
    let samples = page.all(name);
    samples
        .map(|sample| sample.value)
        .reduce(|sum, value| sum + value)
        .ok_or_else(|| format!("it has no {name}"))
}
