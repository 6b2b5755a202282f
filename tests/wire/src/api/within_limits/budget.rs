//! The one memory budget: its limit, its metrics, and writers that wait for it.

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb::PutRequest;
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use tokio::time::sleep;

use super::metric;
use crate::operations::stores::hosting::{self, Hosting};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;
use crate::support::{command, plain_http};

/// The writers together have more than the store's `--memory`.
pub async fn burst(options: &Options) -> Result<()> {
    for mebibytes in [256_u64, 1024, 16_384] {
        let plan = hosting::plan(options, 1).flag(format!("--memory-bytes={}", mebibytes << 20));
        let mut hosting = Hosting::start(&plan, &["a"]).await?;
        let a = hosting.act_as("a")?.connect(0).await?;
        let put = async |number: usize| {
            let request = PutRequest {
                key: format!("k{number}").into(),
                value: vec![7; 900_000].into(),
                ..Default::default()
            };
            a.kv.clone().put(request).await
        };
        let served = try_join_all((0..100).map(put)).await;
        served.with_context(|| format!("with {mebibytes} MiB"))?;
    }
    Ok(())
}

pub async fn resize(options: &Options) -> Result<()> {
    let cluster = Cluster::start(&Plan::new(options.subject(), "subject", 1)).await?;
    let member = &cluster.members[0];
    let pid = Pid::from_raw(member.pid().context("the member has died")? as i32);
    for bytes in [2_u64 << 30, 3 << 30] {
        let limit = Rlimit {
            current: Some(bytes),
            maximum: None,
        };
        prlimit(pid, Resource::Data, limit)?;
        let follows =
            async || Ok(metric(&cluster, "mainstay_index_limit_bytes").await? == bytes / 2);
        wait_async(
            "the member follows its limit",
            command::LIMIT,
            sleep,
            follows,
        )
        .await?;
        let page = plain_http::send(member.client_port, "GET", "/metrics", "")
            .await?
            .body;
        let sum = |name: &str| -> u64 {
            let samples = page.lines().filter(|line| line.starts_with(name));
            samples
                .filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok())
                .sum()
        };
        ensure!(sum("mainstay_memory_limit_bytes") == bytes, "{page}");
        ensure!(sum("mainstay_memory_budget_bytes") == bytes, "{page}");
        let parts = sum("mainstay_memory_bytes") + sum("mainstay_client_memory_bytes");
        ensure!(
            parts > 0 && parts == sum("mainstay_memory_used_bytes"),
            "{page}"
        );
    }
    Ok(())
}
