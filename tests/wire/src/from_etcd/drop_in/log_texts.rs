//! The lines of the log that programs wait for, and the lines about slow disks and limits.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_harness::member::Member;
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb::{self as pb, downgrade_request::DowngradeAction};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::sleep;

use crate::operations::telemetry::frames::{Client, DATA, PING};
use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;

const WAIT: Duration = Duration::from_secs(60);

const ESTABLISHED: &str = "established TCP streaming connection with remote peer";
const MISMATCH: &str = r#""error":"cluster ID mismatch""#;
const FATAL: &str = r#""level":"fatal""#;

pub fn cases() -> Vec<Case> {
    let strace = std::process::Command::new("strace").arg("-V").output();
    let can_trace = strace.is_ok() && rustix::process::geteuid().is_root();
    vec![
        case("log: texts for Bitnami's entry point", entry_point),
        case("log: a failed start with data of etcd", foreign_data),
        case("log: ready to downgrade", downgrade),
        case("log: limits", limits),
        case("log: slow disk", slow_disk).needs("strace and root", can_trace),
    ]
}

/// Waits for a line that contains all these texts.
pub async fn wait_for_line(member: &Member, texts: &[&str]) -> Result<()> {
    let is_logged = async || Ok(has_line(member, texts));
    let waited = wait_async("a line of the log", WAIT, sleep, is_logged).await;
    waited.with_context(|| format!("{texts:?} is not in:\n{}", member.log_tail(15)))?;
    Ok(())
}

fn has_line(member: &Member, texts: &[&str]) -> bool {
    let lines = member.log_lines(|line| texts.iter().all(|text| line.contains(text)));
    !lines.is_empty()
}

async fn start(options: &Options, size: usize) -> Result<Cluster> {
    Cluster::start(&Plan::new(options.subject(), "subject", size)).await
}

fn restart_with_empty_log(member: &mut Member) -> Result<()> {
    member.kill()?;
    std::fs::write(&member.log, "")?;
    member.start()
}

/// The entry point deletes the data directory after `MISMATCH` and after `FATAL`.
async fn entry_point(options: &Options) -> Result<()> {
    let mut cluster = start(options, 3).await?;
    let replace = |member: &mut Member| {
        member.kill()?;
        std::fs::remove_dir_all(member.data())?;
        member.set_flags(["--initial-cluster-token=other".to_owned()]);
        member.start()
    };
    let [first, second, member] = &mut cluster.members[..] else {
        anyhow::bail!("the cluster must have three members");
    };
    restart_with_empty_log(member)?;
    wait_for_line(member, &[ESTABLISHED]).await?;

    // One member of another cluster is no reason to delete anything.
    replace(first)?;
    second.kill()?;
    restart_with_empty_log(member)?;
    wait_for_line(member, &["unreachable", "expected member"]).await?;
    member.stop()?;
    let is_harmless = !has_line(member, &[MISMATCH]) && !has_line(member, &[FATAL]);
    ensure!(is_harmless, "{}", member.log_tail(30));

    replace(second)?;
    restart_with_empty_log(member)?;
    wait_for_line(member, &[MISMATCH]).await?;

    member.set_flags([format!("--listen-peer-urls={}", first.peer_url())]);
    restart_with_empty_log(member)?;
    wait_for_line(member, &[FATAL, "in use"]).await
}

/// Nobody could restore the data of etcd, so the entry point must not delete it.
async fn foreign_data(options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(&Plan::new(&options.etcd(), "etcd", 1)).await?;
    let member = &mut cluster.members[0];
    member.program = options.subject().to_owned();
    restart_with_empty_log(member)?;
    member.wait_exit(WAIT, sleep).await?;
    wait_for_line(member, &[r#""level":"error""#, "--import-etcd-data"]).await?;
    ensure!(!has_line(member, &[FATAL]), "{}", member.log_tail(5));
    Ok(())
}

async fn downgrade(options: &Options) -> Result<()> {
    let cluster = start(options, 2).await?;
    let channel = cluster.connect(0).await?.channel;
    let mut maintenance = pb::maintenance_client::MaintenanceClient::new(channel);
    let request = |action: DowngradeAction| pb::DowngradeRequest {
        action: action as i32,
        version: "3.6".to_owned(),
    };
    wait_async("the cluster has a version", WAIT, sleep, async || {
        let validated = maintenance.downgrade(request(DowngradeAction::Validate));
        Ok(validated.await.is_ok())
    })
    .await?;
    let line = ["The server is ready to downgrade", "3.6.0"];
    ensure!(
        !has_line(&cluster.members[0], &line[..1]),
        "logged too early"
    );
    maintenance
        .downgrade(request(DowngradeAction::Enable))
        .await?;
    for member in &cluster.members {
        wait_for_line(member, &line).await?;
    }
    Ok(())
}

fn put(key: &'static str, bytes: usize) -> pb::PutRequest {
    pb::PutRequest {
        key: key.into(),
        value: vec![b'v'; bytes].into(),
        ..Default::default()
    }
}

async fn limits(options: &Options) -> Result<()> {
    let plan = Plan::new(options.subject(), "subject", 1)
        .flag("--max-request-bytes=10000")
        .flag("--max-txn-ops=1")
        .flag("--max-concurrent-streams=2")
        .flag("--quota-backend-bytes=5000");
    let cluster = Cluster::start(&plan).await?;
    let member = &cluster.members[0];
    let expect = async |limit: &str, detail: &str| {
        let (limit, remote) = (format!(r#""limit":"{limit}""#), r#""remote":"127.0.0.1:"#);
        wait_for_line(member, &["exceeded a limit", &limit, remote, detail]).await
    };

    let mut kv = cluster.connect(0).await?.kv;
    ensure!(kv.put(put("huge", 1 << 20)).await.is_err());
    expect("max-request-bytes", "").await?;
    ensure!(kv.put(put("/large", 20_000)).await.is_err());
    expect("max-request-bytes", "/large").await?;
    let txn = pb::TxnRequest {
        compare: vec![pb::Compare::default(); 2],
        ..Default::default()
    };
    ensure!(kv.txn(txn).await.is_err());
    expect("max-txn-ops", "Txn").await?;
    ensure!(kv.put(put("/full", 9000)).await.is_err());
    expect("quota-backend-bytes", "/full").await?;
    wait_for_line(member, &["alarm raised", "NOSPACE"]).await?;

    // The server closes these connections, so sending may fail.
    let mut client = Client::connect(member.client_port).await?;
    for stream in [1, 3] {
        client
            .call(stream, "/etcdserverpb.Watch/Watch", b"")
            .await?;
    }
    expect("max-concurrent-streams", "").await?;
    for _ in 0..200 {
        let _ = client.send(DATA, 0, 1, b"").await;
    }
    expect("http2_frames", "").await?;
    let mut client = Client::connect(member.client_port).await?;
    for _ in 0..10 {
        let _ = client.send(PING, 0, 0, &[0; 8]).await;
    }
    expect("grpc-keepalive-min-time", "").await?;
    let mut socket = TcpStream::connect(member.endpoint()).await?;
    let head = format!("GET / HTTP/1.1\r\nA: {}", "a".repeat(200_000));
    let _ = socket.write_all(head.as_bytes()).await;
    expect("header_bytes", "").await
}

/// strace delays each sync. The client gives up before the sync returns.
async fn slow_disk(options: &Options) -> Result<()> {
    let cluster = start(options, 1).await?;
    let member = &cluster.members[0];
    let mut strace = Command::new("strace");
    strace.args(["-f", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync"]);
    strace.args(["-e", "inject=fdatasync:delay_enter=2500000", "-p"]);
    strace.arg(member.pid().context("no process")?.to_string());
    let _strace = strace.kill_on_drop(true).spawn()?;
    let mut kv = cluster.connect(0).await?.kv;
    wait_async("the disk is slow", WAIT, sleep, async || {
        let writing = kv.put(put("/slow", 77));
        let _ = tokio::time::timeout(Duration::from_secs(1), writing).await;
        Ok(has_line(member, &["slow fdatasync has not returned yet"]))
    })
    .await?;
    wait_for_line(member, &[r#""msg":"slow fdatasync""#, "took"]).await?;
    let request = [
        "request stats",
        "/slow",
        "value_size:77",
        "127.0.0.1:",
        "stopped waiting",
    ];
    wait_for_line(member, &request).await
}
