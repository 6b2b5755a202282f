//! Replaces the binary of etcd with the subject, and keeps the data directories and flags. The subject
//! must serve the same data that etcd serves from a copy of the directories.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use mainstay_harness::member::Member;
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb as pb;
use pb::kv_client::KvClient;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use super::in_mount_namespace;
use crate::operations::snapshot::contents::Contents;
use crate::operations::snapshot::fill;
use crate::operations::snapshot::tools::Tools;
use crate::operations::snapshot::{Product, round_trip};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;

pub const IMPORT_FLAG: &str = "--import-etcd-data";
/// Number of clients that write while members are killed.
const CLIENTS: usize = 8;
/// How long the clients write before the kill.
const WRITE_TIME: Duration = Duration::from_secs(2);
/// How long a client waits after an error.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How long an election may take.
const ELECTION_WAIT: Duration = Duration::from_secs(30);
/// How long a member may take to refuse a data directory of etcd and exit.
const REFUSAL_WAIT: Duration = Duration::from_secs(20);

/// Kills all members of an etcd cluster during writes and starts Mainstay on their data.
pub async fn replaced(options: &Options, size: usize, separate_log: bool) -> Result<()> {
    let mut cluster = start_etcd(options, size, separate_log).await?;
    let written = kill_during_writes(&mut cluster, 0..size).await?;
    // With several members, the election after the kill decides which unacknowledged entries survive.
    // So the data is compared with that of etcd only for a single member.
    let expected = match size {
        1 => Some(contents_with_etcd(&mut cluster, separate_log).await?),
        _ => None,
    };

    switch_binary_and_expect_refusal(&mut cluster, options).await?;
    take_over(&mut cluster).await?;
    check_writes(&cluster, &written).await?;
    if let Some(expected) = expected {
        expected.compare(&Contents::read(&cluster).await?)?;
    }
    round_trip::check_logins(&cluster).await?;

    // Later starts ignore `--import-etcd-data`, so this flag can stay in a systemd unit file.
    fill::write_more(&cluster).await?;
    let before = Contents::read(&cluster).await?;
    cluster.kill_all()?;
    cluster.start_all().await?;
    before.compare(&Contents::read(&cluster).await?)
}

/// Like [`replaced`], without writes during the kill, so the data can be compared for three
/// members.
pub async fn replaced_without_writes(options: &Options) -> Result<()> {
    let mut cluster = start_etcd(options, 3, false).await?;
    cluster.kill_all()?;
    let expected = contents_with_etcd(&mut cluster, false).await?;
    switch_binary_and_expect_refusal(&mut cluster, options).await?;
    take_over(&mut cluster).await?;
    expected.compare(&Contents::read(&cluster).await?)
}

/// Starts every member with the flag that imports the data of etcd.
async fn take_over(cluster: &mut Cluster) -> Result<()> {
    for peer in &mut cluster.members {
        peer.flags.push(IMPORT_FLAG.to_owned());
        peer.start()?;
    }
    cluster.wait_ready().await
}

/// Starts an etcd cluster with all kinds of data.
pub async fn start_etcd(options: &Options, size: usize, separate_log: bool) -> Result<Cluster> {
    let plan = Plan::new(&options.etcd(), "etcd", size);
    let mut cluster = Cluster::start(&plan).await?;
    if separate_log {
        cluster.kill_all()?;
        for at in 0..size {
            let (data, log) = (cluster.data_dir(at), log_dir(&cluster, at));
            std::fs::rename(data.join("member/wal"), &log)?;
            cluster.members[at].set_flags([format!("--wal-dir={}", log.display())]);
            cluster.members[at].start()?;
        }
        cluster.wait_ready().await?;
    }
    fill::write_all_kinds(&cluster).await?;
    round_trip::create_users(&cluster).await?;
    Ok(cluster)
}

fn log_dir(cluster: &Cluster, at: usize) -> PathBuf {
    cluster.dir().join(format!("m{at}.log-dir"))
}

/// The prefix of a client's keys, and the number of its acknowledged writes.
type Written = (String, usize);

/// Kills members while clients write. The clients connect to the members with the index `killed.start`
/// or higher.
pub async fn kill_during_writes(
    cluster: &mut Cluster,
    killed: Range<usize>,
) -> Result<Vec<Written>> {
    let stop = Arc::new(AtomicBool::new(false));
    let mut clients = JoinSet::new();
    let mut progress = Vec::new();
    let first = killed.start;
    for client in 0..CLIENTS {
        let member = first + client % (cluster.members.len() - first);
        let kv = cluster.connect(member).await?.kv;
        let prefix = format!("written/{first}/{client}");
        let count = Arc::new(AtomicUsize::new(0));
        clients.spawn(write(kv, prefix.clone(), count.clone(), stop.clone()));
        progress.push((prefix, count));
    }
    sleep(WRITE_TIME).await;
    // An election may have taken the whole time, so wait for the first write of each client.
    let has_written = |(_, count): &(_, Arc<AtomicUsize>)| count.load(Ordering::Relaxed) > 0;
    wait_async("every client writes", ELECTION_WAIT, sleep, async || {
        Ok(progress.iter().all(has_written))
    })
    .await?;
    for peer in &mut cluster.members[killed] {
        peer.kill()?;
    }
    // Wait for the clients instead of aborting them: a client may have received a response and not counted it yet.
    stop.store(true, Ordering::Relaxed);
    let ended = timeout(ELECTION_WAIT, clients.join_all()).await;
    ended.context("a write got no response")?;
    let written = progress.into_iter();
    Ok(written
        .map(|(prefix, count)| (prefix, count.load(Ordering::Relaxed)))
        .collect())
}

/// Writes keys and counts them until `stop` is true. After an error it writes the same key again.
async fn write(
    mut kv: KvClient<Channel>,
    prefix: String,
    count: Arc<AtomicUsize>,
    stop: Arc<AtomicBool>,
) {
    while !stop.load(Ordering::Relaxed) {
        let number = count.load(Ordering::Relaxed);
        let put = pb::PutRequest {
            key: key(&prefix, number).into(),
            value: vec![b'v'; 100 + number % 1000].into(),
            ..Default::default()
        };
        match kv.put(put).await {
            Ok(_) => count.store(number + 1, Ordering::Relaxed),
            // There may be no leader.
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}

fn key(prefix: &str, number: usize) -> String {
    format!("{prefix}/{number:08}")
}

/// Checks on every member that all acknowledged writes exist.
pub async fn check_writes(cluster: &Cluster, written: &[Written]) -> Result<()> {
    for at in 0..cluster.members.len() {
        let mut kv = cluster.connect(at).await?.kv;
        for (prefix, count) in written {
            let range = pb::RangeRequest {
                key: key(prefix, 0).into(),
                range_end: key(prefix, *count).into(),
                count_only: true,
                ..Default::default()
            };
            let found = kv.range(range).await?.into_inner().count;
            ensure!(
                usize::try_from(found)? == *count,
                "member {at} has {found} of {count} acknowledged writes with the prefix {prefix}"
            );
        }
    }
    Ok(())
}

/// Starts etcd on copies of the members' directories, and returns the data that etcd serves.
async fn contents_with_etcd(cluster: &mut Cluster, separate_log: bool) -> Result<Contents> {
    let mut dirs = Vec::new();
    for at in 0..cluster.members.len() {
        dirs.push((at, "--data-dir", cluster.data_dir(at)));
        if separate_log {
            dirs.push((at, "--wal-dir", log_dir(cluster, at)));
        }
    }
    for (at, flag, dir) in &dirs {
        let copy = PathBuf::from(format!("{}-copy", dir.display()));
        command::output(Command::new("cp").arg("-a").args([dir, &copy])).await?;
        cluster.members[*at].set_flags([format!("{flag}={}", copy.display())]);
    }
    cluster.start_all().await?;
    let contents = Contents::read(cluster).await?;
    cluster.kill_all()?;
    for (at, flag, dir) in &dirs {
        cluster.members[*at].set_flags([format!("{flag}={}", dir.display())]);
    }
    Ok(contents)
}

/// Switches all members to the subject. Without `--import-etcd-data`, each must refuse to start with an error
/// that names this flag. The callers check later that the data is unchanged.
async fn switch_binary_and_expect_refusal(cluster: &mut Cluster, options: &Options) -> Result<()> {
    cluster.label = "mainstay";
    for peer in &mut cluster.members {
        peer.program = options.subject.clone();
        peer.start()?;
        let error = expect_refusal(peer).await?;
        ensure!(error.contains(IMPORT_FLAG), "{error}");
    }
    Ok(())
}

/// Waits until a member that was just started exits with code 1. Returns its error, the last line of its log.
async fn expect_refusal(peer: &mut Member) -> Result<String> {
    let exited = peer.wait_exit(REFUSAL_WAIT, sleep).await;
    let status = exited.context("the member did not exit; it must refuse the data of etcd")?;
    let error = peer.log_tail(1);
    ensure!(status.code() == Some(1), "{status}: {error}");
    Ok(error)
}

/// If the directory `<data-dir>/member` is a mounted volume, the import cannot rename it. The error then
/// suggests a command and flags. The test checks that the import works with them.
pub async fn volume(options: &Options) -> Result<()> {
    let mut cluster = start_etcd(options, 1, false).await?;
    let expected = Contents::read(&cluster).await?;
    cluster.kill_all()?;
    cluster.label = "mainstay";
    let data = cluster.data_dir(0);
    let member = data.join("member").display().to_string();
    let mount = format!("mount --bind {member} {member}");
    let peer = &mut cluster.members[0];
    peer.program = options.subject.clone();
    peer.flags.push(IMPORT_FLAG.to_owned());
    peer.wrapper = in_mount_namespace(&format!("mount --bind {member}/wal {member}/wal"));
    peer.start()?;
    let error = expect_refusal(peer).await?;
    ensure!(error.contains("wal is a mount point"), "{error}");
    peer.wrapper = in_mount_namespace(&mount);
    peer.flags.push("--check-flags".to_owned());
    peer.start()?;
    let verdict = expect_refusal(peer).await?;
    ensure!(verdict.contains("cannot be replaced"), "{verdict}");
    peer.flags.pop();
    peer.start()?;
    let error = expect_refusal(peer).await?;
    let suggestion = error.split('`').nth(1).context(error.clone())?;
    command::output(Command::new("sh").args(["-c", suggestion])).await?;
    let new_dir = suggestion.split(' ').next_back().unwrap_or_default();
    let flags = format!("--data-dir {new_dir} {IMPORT_FLAG}");
    ensure!(error.contains(&flags), "{error}");
    peer.wrapper = Vec::new();
    peer.set_flags([format!("--data-dir={new_dir}")]);
    peer.start()?;
    cluster.wait_ready().await?;
    expected.compare(&Contents::read(&cluster).await?)
}

/// Replaces one member after another while clients write. etcd members and Mainstay members cannot
/// form a quorum together, so the cluster is unavailable while the second member is replaced. No
/// acknowledged write may be lost.
pub async fn rolling(options: &Options) -> Result<()> {
    let mut cluster = start_etcd(options, 3, false).await?;
    let mut written = Vec::new();
    for at in 0..3 {
        match at {
            0 | 1 => written.extend(kill_during_writes(&mut cluster, at..at + 1).await?),
            _ => cluster.members[at].kill()?,
        }
        cluster.members[at].program = options.subject.clone();
        cluster.members[at].flags.push(IMPORT_FLAG.to_owned());
        cluster.members[at].start()?;
    }
    cluster.wait_ready().await?;
    check_writes(&cluster, &written).await
}

/// Starts members on the output of `etcdutl snapshot restore`, for clusters of one and three
/// members.
pub async fn restored(options: &Options) -> Result<()> {
    let tools = Tools::new(options)?;
    let source = start_etcd(options, 1, false).await?;
    let file = source.dir().join("backup.db");
    tools.save(&source, &file).await?;
    let expected = Contents::read(&source).await?;
    for size in [1, 3] {
        let plan = Plan::new(&options.subject, "mainstay", size).flag(IMPORT_FLAG);
        let cluster = Cluster::start_prepared(&plan, async |member| {
            tools.restore(Product::Etcd, &file, member).await
        });
        let cluster = cluster.await?;
        expected.compare(&Contents::read(&cluster).await?)?;
        round_trip::check_logins(&cluster).await?;
    }
    Ok(())
}

/// Kills the import at different times. Afterwards the directory must have complete data, either of
/// etcd or of Mainstay.
pub async fn interrupted(options: &Options) -> Result<()> {
    let mut cluster = start_etcd(options, 1, true).await?;
    fill::write_keys(&cluster, 20_000).await?;
    let written = kill_during_writes(&mut cluster, 0..1).await?;
    let expected = contents_with_etcd(&mut cluster, true).await?;
    cluster.label = "mainstay";
    let peer = &mut cluster.members[0];
    peer.program = options.subject.clone();
    peer.flags.push(IMPORT_FLAG.to_owned());
    for delay in (0..40).map(|step| Duration::from_millis(step * 25)) {
        peer.start()?;
        sleep(delay).await;
        peer.kill()?;
    }
    peer.start()?;
    cluster.wait_ready().await?;
    check_writes(&cluster, &written).await?;
    expected.compare(&Contents::read(&cluster).await?)
}
