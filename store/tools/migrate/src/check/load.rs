//! Measures the load of etcd from its metrics. The limits of a store apply on each member, so the busiest one counts.

use std::time::Duration;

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
        let before = members.pages("/metrics").await?;
        let began = Instant::now();
        sleep(SAMPLE_TIME).await;
        let after = members.pages("/metrics").await?;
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

/// The sum over all labels of a metric.
fn sum(page: &str, name: &str) -> Result<f64, String> {
    let series = page
        .lines()
        .filter_map(|line| line.strip_prefix(name))
        .filter(|rest| rest.starts_with([' ', '{']));
    let values = series.filter_map(|rest| rest.rsplit(' ').next()?.parse::<f64>().ok());
    values
        .reduce(|sum, value| sum + value)
        .ok_or_else(|| format!("it has no {name}"))
}
