use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use mainstay_proto::etcdserverpb::{RangeRequest, kv_client::KvClient};
use tokio::process::Command;

use crate::support::case::{Case, SharedCases, start, step};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::{Flags, Options};

/// Maximum duration of one load, which is one command of etcd's `benchmark` program. Each takes a few
/// seconds on two cores.
const LOAD_WAIT: Duration = Duration::from_secs(90);

/// All commands of `benchmark` for the public API. They cover how the Go client batches, retries and
/// streams. A row has the expected number of writes (`+` if that number is random), then the arguments.
const LOADS: &[&str] = &[
    "2000 put --total=2000 --val-size=256 --sequential-keys --key-space-size=2000",
    "0 range foo --total=2000",
    "0 range foo --total=2000 --consistency=s",
    "0 range foo fop --total=200 --count-only",
    "0 range foo fop --total=200 --keys-only --limit=10",
    "0 range foo fop --total=200 --stream",
    "500 txn-put --total=500 --txn-ops=8 --key-space-size=1000",
    "+ txn-mixed --total=500 --key-space-size=100",
    "+ stm --total=300 --keys=10 --keys-per-txn=2",
    "+ stm --total=300 --keys=10 --isolation=s --stm-locker=lock-client",
    "+ watch --streams=5 --watch-per-stream=20 --watched-key-total=10 --put-total=300",
    "200 watch-latency --streams=5 --watchers-per-stream=5 --put-total=200 --put-rate=200 --prevkv",
    "+ watch-get --watchers=200 --streams=4 --events=8",
    "0 lease-keepalive --total=500",
];

/// One case for each load, all on the same three members of the subject.
pub fn cases(_flags: &Flags) -> Vec<Case> {
    let mut cases = SharedCases::new(start(async |options: &Options| {
        Cluster::start(&Plan::new(options.subject(), "subject", 3)).await
    }));
    for row in LOADS {
        let (writes, load) = row.split_once(' ').unwrap_or_default();
        let run = step(async move |options: &Options, cluster| {
            run_load(&options.program("benchmark")?, cluster, load, writes).await
        });
        cases.add(load, run);
    }
    cases.into_cases()
}

async fn run_load(benchmark: &Path, cluster: &Cluster, load: &str, writes: &str) -> Result<()> {
    let before = revision(cluster).await?;
    let mut command = Command::new(benchmark);
    command
        .args(load.split(' '))
        .args(["--conns=4", "--clients=16", "--endpoints"])
        .arg(cluster.endpoints());
    let output = command::run(&mut command, "", LOAD_WAIT).await?;
    let stdout = &output.stdout;
    if !output.success() || stdout.contains("Error distribution") || !has_results(stdout) {
        bail!("{}\n{stdout}\n{}", output.status, output.stderr);
    }
    let written = revision(cluster).await? - before;
    let is_expected = match writes {
        "+" => written > 0,
        _ => writes == written.to_string(),
    };
    ensure!(is_expected, "{written} writes, expected {writes}");
    Ok(())
}

/// Whether the last summary reports successful requests.
fn has_results(stdout: &str) -> bool {
    let rate = stdout
        .rsplit_once("Requests/sec:")
        .and_then(|(_, rest)| rest.split_whitespace().next()?.parse::<f64>().ok());
    rate.is_some_and(|rate| rate > 0.0)
}

async fn revision(cluster: &Cluster) -> Result<i64> {
    let peer = cluster.members.first().context("no member")?;
    let mut kv = KvClient::connect(peer.client_url()).await?;
    let request = RangeRequest {
        key: "revision".into(),
        ..RangeRequest::default()
    };
    let header = kv.range(request).await?.into_inner().header;
    Ok(header.context("no header")?.revision)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_without_results_fails() {
        assert!(has_results("Summary:\n  Requests/sec:\t12.5\n"));
        assert!(!has_results("Summary:\n  Requests/sec:\t0.0000\n"));
        assert!(!has_results("dial error"));
    }
}
