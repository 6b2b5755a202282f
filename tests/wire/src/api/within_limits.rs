//! Work within the limits must end as it does with etcd, on a member with little memory. `tests/wire/within_limits` draws the work.

mod budget;
mod long_responses;
mod queues;
mod secrets;

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use futures::{TryStreamExt, future::try_join_all, stream};
use mainstay_harness::process::{peak_resident, resident_of_files};
use mainstay_proto::etcdserverpb::{LeaseKeepAliveRequest, SnapshotRequest};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;

use crate::operations::stores::hosting::{self, Hosting};
use crate::operations::stores::search::data::{prefix, put_many};
use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, Plan, stop};
use crate::support::options::{Flags, Options};

const MEMORY_BYTES: u64 = 256 << 20;

pub fn cases(flags: &Flags) -> Vec<Case> {
    let mut cases = vec![
        case(
            "long responses outlive a compaction",
            long_responses::compaction,
        ),
        case("long responses as JSON", long_responses::json),
        case(
            "a txn keeps the values that it cannot return",
            queues::drain,
        ),
        case("a range that grows after its check", queues::growth),
        case("several backups at once", backups),
        case("the keys of a large lease", queues::keys_of_lease),
        case("leases count for the index", queues::leases_fill_index),
        case("many short events as JSON", long_responses::short_events),
        case("slow readers of one large key", long_responses::large_key),
        case("slow lists beside a fast one", long_responses::slow_lists),
        case(
            "slow JSON watchers beside a fast one",
            long_responses::slow_json_watchers,
        ),
        case("a burst of large writes at each size", budget::burst),
        case("a limit that changes", budget::resize),
        case("a delete of many keys", delete_many),
        case("renewals beside leaked watches", leaked_watches),
    ];
    if flags.long {
        cases.push(case("a follower catches up", catch_up));
        cases.push(case("more Secrets than memory", secrets::run));
    }
    cases.extend(flags.seeds().map(|seed| {
        case(format!("seed {seed}"), async move |options: &Options| {
            compare(options, seed).await
        })
    }));
    cases
}

async fn compare(options: &Options, seed: u64) -> Result<()> {
    let mut etcd = Cluster::start(&Plan::new(&options.etcd(), "etcd", 1).tls(true)).await?;
    let program = etcd.dir().join("within-limits");
    let build = ["build".as_ref(), "-o".as_ref(), program.as_os_str()];
    mainstay_harness::command::output(&mut xtask::peers::go_on_client(
        "wire/within_limits",
        &build,
    )?)?;
    let mut subject = start(options, seed).await?;
    let (expected, found) = tokio::try_join!(
        work(&program, &mut etcd, seed),
        work(&program, &mut subject, seed)
    )?;
    let pairs = expected.lines.iter().zip(&found.lines);
    let differences = pairs
        .filter(|(a, b)| a != b)
        .map(|(a, b)| format!("etcd:    {a}\nsubject: {b}\n"));
    ensure!(
        expected.lines == found.lines,
        "with {}:\n{}",
        expected.lines[0],
        String::from_iter(differences)
    );
    println!(
        "peak memory in MiB: etcd {}, subject {}",
        expected.peak >> 20,
        found.peak >> 20
    );
    ensure!(
        found.peak < MEMORY_BYTES,
        "too much memory for {:#?}",
        found.lines
    );
    Ok(())
}

/// Each restart applies the delete again, so a member that it kills stays down.
async fn delete_many(options: &Options) -> Result<()> {
    let mut hosting = Hosting::of(start(options, 0).await?)?;
    let connection = hosting.act_as(hosting::ROOT)?.connect(0).await?;
    put_many(&connection, &"k".repeat(93), 0..240_000, 1, 0).await?;
    hosting.root.delete("k").prefix().await?;
    expect_peak_below(&hosting.cluster, MEMORY_BYTES * 3 / 4)
}

async fn backups(options: &Options) -> Result<()> {
    let cluster = start(options, 0).await?;
    let mut connection = cluster.connect(0).await?;
    put_many(&connection, "k", 0..100, 1_000_000, 0).await?;
    let mut readers = Vec::new();
    for _ in 0..4 {
        let backup = connection.maintenance.snapshot(SnapshotRequest {}).await?;
        readers.push(
            backup
                .into_inner()
                .try_fold(0, async |sum, part| Ok(sum + part.blob.len())),
        );
    }
    let lengths = try_join_all(readers).await?;
    ensure!(
        lengths.iter().all(|&bytes| bytes > 100_000_000),
        "{lengths:?}"
    );
    expect_peak_below(&cluster, MEMORY_BYTES * 3 / 8)
}

async fn catch_up(options: &Options) -> Result<()> {
    let plan = hosting::plan(options, 3).flag(format!("--memory-bytes={MEMORY_BYTES}"));
    let Hosting { mut cluster, root } = Hosting::start(&plan, &[]).await?;
    stop(&mut cluster.members[0]).await?;
    root.get("k").await?;
    for number in 0..900 {
        root.put(format!("k{}", number % 100), vec![0; 200_000])
            .await?;
    }
    cluster.members[0].start()?;
    cluster.wait_ready().await?;
    cluster.connect(0).await?.kv.range(prefix("none")).await?;
    expect_peak_below(&cluster, MEMORY_BYTES * 3 / 4)
}

async fn leaked_watches(options: &Options) -> Result<()> {
    let plan = hosting::plan(options, 1).flag("--memory-bytes=67108864");
    let mut hosting = Hosting::start(&plan, &["a"]).await?;
    let mut a = hosting.act_as("a")?.connect(0).await?;
    let mut leaked = Vec::new();
    let refusal = loop {
        match a.watch.watch(stream::empty()).await {
            Ok(stream) => leaked.push(stream),
            Err(status) => break status,
        }
    };
    ensure!(refusal.code() == tonic::Code::Unavailable, "{refusal}");
    ensure!(hosting.store("list").await?.contains("MANY-STREAMS"));
    let renewal = stream::iter([LeaseKeepAliveRequest { id: 1 }]);
    ensure!(
        a.lease
            .lease_keep_alive(renewal)
            .await?
            .get_mut()
            .message()
            .await?
            .is_some()
    );
    Ok(())
}

/// Odd seeds work in a store, the others in a plain cluster.
async fn start(options: &Options, seed: u64) -> Result<Cluster> {
    let plan = hosting::plan(options, 1).flag(format!("--memory-bytes={MEMORY_BYTES}"));
    if seed.is_multiple_of(2) {
        return Cluster::start(&plan).await;
    }
    let mut hosting = Hosting::start(&plan, &["a"]).await?;
    hosting
        .store("update a --requests-per-second=100 --watchers=1000")
        .await?;
    hosting.act_as("a")?;
    Ok(hosting.cluster)
}

#[derive(Default)]
struct Outcome {
    lines: Vec<String>,
    /// Without mapped files.
    peak: u64,
}

async fn metric(cluster: &Cluster, series: &str) -> Result<u64> {
    let page =
        crate::support::plain_http::send(cluster.members[0].client_port, "GET", "/metrics", "")
            .await?
            .body;
    let value = page
        .lines()
        .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    Ok(value.context("no such metric")?.parse()?)
}

fn peak(cluster: &Cluster) -> Result<u64> {
    let pid = cluster.members[0].pid().context("the member has died")?;
    Ok(peak_resident(pid)? - resident_of_files(pid)?)
}

fn expect_peak_below(cluster: &Cluster, limit: u64) -> Result<()> {
    let peak = peak(cluster)?;
    ensure!(peak < limit, "the member has used {peak} bytes");
    Ok(())
}

async fn work(program: &Path, cluster: &mut Cluster, seed: u64) -> Result<Outcome> {
    let mut client = Command::new(program)
        .args(
            cluster
                .certificates
                .as_ref()
                .context("no TLS")?
                .command_flags(),
        )
        .args([
            format!("--seed={seed}"),
            format!("--endpoint={}", cluster.endpoints()),
        ])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut input = client.stdin.take().context("no input")?;
    let mut lines = BufReader::new(client.stdout.take().context("no output")?).lines();
    let mut outcome = Outcome::default();
    while let Some(line) = lines.next_line().await? {
        outcome.peak = outcome.peak.max(peak(cluster)?);
        if line == "restart" {
            stop(&mut cluster.members[0]).await?;
            cluster.start_all().await?;
            input.write_all(b"\n").await?;
        }
        outcome.lines.push(line);
    }
    ensure!(
        client.wait().await?.success(),
        "the client of {} has failed after {:#?}",
        cluster.label,
        outcome.lines
    );
    Ok(outcome)
}
