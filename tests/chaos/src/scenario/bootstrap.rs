//! New clusters, members that refuse to start, and clean shutdown.

use std::{process::Command, time::Duration};

use anyhow::{Context, bail, ensure};
use mainstay_harness::command::{self, CommandOutput};
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb as pb;
use tokio::time::{Instant, sleep};

use super::{Case, scenario};
use crate::{
    cluster::{Cluster, HEAL_TIMEOUT, Setup},
    convert,
    options::{Flags, Options},
    progress,
    tally::Tally,
};

/// How long too few members run alone before the test checks that they do not serve requests.
const START_GAP: Duration = Duration::from_secs(3);

/// The test waits this long before it checks that a member does not serve requests.
const REFUSAL_WAIT: Duration = Duration::from_secs(4);

/// The time limit of a clean shutdown, including the transfer of leadership and a flush.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(8);

/// The election timeout. It is long, so that a fast change of the leader proves that no follower waited for
/// this timeout.
const ELECTION_MILLIS: u64 = 3000;
const HEARTBEAT_MILLIS: u64 = 100;

/// With `--timed`, the longest time that a put may take while leadership is transferred.
const PUT_DURATION_MAX: Duration = Duration::from_millis(1500);

pub fn cases(_flags: &Flags) -> Vec<Case> {
    vec![
        case("one member starts", async |options| {
            start_one_by_one(options, 1, 1).await
        }),
        case("three members start one by one", async |options| {
            start_one_by_one(options, 3, 3).await
        }),
        case(
            "a majority of five members starts with consent",
            async |options| start_one_by_one(options, 5, 3).await,
        ),
        case(
            "members with different tokens form no cluster",
            start_with_different_tokens,
        ),
        case("a member without its data does not start", lose_data),
        case("a leader transfers leadership on SIGTERM", stop_leader),
        case("all members stop at the same time", stop_all),
        case(
            "a second process with the same data does not start",
            start_second_process,
        ),
        case("an unknown flag creates no files", async |options| {
            start_with_unknown_flag(options)
        }),
    ]
}

fn case(
    name: &'static str,
    steps: impl AsyncFnOnce(&Options) -> anyhow::Result<()> + Send + 'static,
) -> Case {
    scenario(name, async move |options: &Options, tally: &mut Tally| {
        tally.outcome(name, steps(options).await);
        Ok(())
    })
}

fn prepare(options: &Options, members: u32) -> anyhow::Result<Cluster> {
    let setup = Setup::without_mounts(members);
    Cluster::prepare(options, &setup, &options.directory)
}

/// Starts a cluster and waits until it serves requests.
async fn start(options: &Options, members: u32) -> anyhow::Result<Cluster> {
    let setup = Setup::without_mounts(members);
    Cluster::start(options, &setup, &options.directory).await
}

/// The cluster must serve when `needed` members run, and not before.
async fn start_one_by_one(options: &Options, members: u32, needed: usize) -> anyhow::Result<()> {
    let mut cluster = prepare(options, members)?;
    let members = members as usize;
    for index in 0..members {
        if index > 0 && index < needed {
            sleep(START_GAP).await;
            if cluster.is_serving(0).await {
                bail!("member 0 serves requests although only {index} of {members} members run");
            }
        }
        let consent = (needed < members).then(|| "--accept-absent-founders".to_owned());
        cluster.members[index].set_flags(consent);
        cluster.members[index].start()?;
        if index + 1 == needed {
            let majority: Vec<usize> = (0..=index).collect();
            cluster.wait_serving(&majority, HEAL_TIMEOUT).await?;
        }
    }
    cluster.wait_healthy(HEAL_TIMEOUT).await?;
    let mut views = Vec::new();
    for index in 0..members {
        let probe = cluster.probe(index);
        let put = convert::put(&format!("from-{index}"), "yes", 0, false);
        probe.kv().put(put).await?;
        let request = pb::MemberListRequest { linearizable: true };
        let list = probe.cluster().member_list(request).await?.into_inner();
        let mut names: Vec<String> = list.members.into_iter().map(|one| one.name).collect();
        names.sort();
        let header = list.header.context("no header")?;
        views.push((header.cluster_id, names));
    }
    let (_, names) = &views[0];
    if names.len() != members || views.iter().any(|view| *view != views[0]) {
        bail!("members report different clusters: {views:?}");
    }
    Ok(())
}

/// Every member has a different cluster token, so no two belong to the same cluster.
async fn start_with_different_tokens(options: &Options) -> anyhow::Result<()> {
    let mut cluster = prepare(options, 3)?;
    for (index, member) in cluster.members.iter_mut().enumerate() {
        member.set_flags([format!("--initial-cluster-token=token-{index}")]);
        member.start()?;
    }
    sleep(REFUSAL_WAIT).await;
    for index in 0..3 {
        let serves = cluster.is_serving(index).await;
        ensure!(!serves, "member {index} serves requests");
    }
    let advises =
        |line: &str| line.contains("the same --initial-cluster and --initial-cluster-token");
    let has_advice = async || Ok(!cluster.members[2].log_lines(advises).is_empty());
    wait_async("the log says what to do", HEAL_TIMEOUT, sleep, has_advice).await?;
    Ok(())
}

/// The data of one member is deleted. The member must exit with an error each time it starts, and the
/// others must continue.
async fn lose_data(options: &Options) -> anyhow::Result<()> {
    let mut cluster = start(options, 3).await?;
    let member = &mut cluster.members[1];
    member.kill()?;
    for _ in 0..2 {
        let data = member.data();
        if data.exists() {
            std::fs::remove_dir_all(&data)?;
        }
        member.start()?;
        let status = member.wait_exit(HEAL_TIMEOUT, sleep).await?;
        ensure!(!status.success(), "the member exited with {status}");
        let reasons = member.log_lines(|line| line.contains("has already been bootstrapped"));
        let reason = reasons.last().context("the log contains no reason")?;
        println!("{status}: {reason}");
    }
    cluster.wait_serving(&[0, 2], HEAL_TIMEOUT).await
}

/// The leader gets SIGTERM. Puts to another member must continue without waiting for an election timeout.
async fn stop_leader(options: &Options) -> anyhow::Result<()> {
    let mut cluster = prepare(options, 3)?;
    for member in &mut cluster.members {
        member.set_flags([
            format!("--heartbeat-interval={HEARTBEAT_MILLIS}"),
            format!("--election-timeout={ELECTION_MILLIS}"),
        ]);
    }
    cluster.recover().await?;
    let (_, leader) = progress::wait_for_leader(&cluster).await?;
    let other = cluster.connect()?.swap_remove((leader + 1) % 3);
    let transfers = progress::transfers(&cluster.members[leader]);
    let terminated_at = Instant::now();
    cluster.members[leader].terminate()?;
    let mut longest = Duration::ZERO;
    while terminated_at.elapsed() < Duration::from_millis(ELECTION_MILLIS) {
        let started = Instant::now();
        let put = convert::put("transfer", "yes", 0, false);
        other.kv().put(put).await?;
        longest = longest.max(started.elapsed());
    }
    let leader = &mut cluster.members[leader];
    let status = leader.wait_exit(SHUTDOWN_TIMEOUT, sleep).await?;
    println!("the longest put took {longest:.0?}; the leader exited with {status}");
    ensure!(status.success(), "the leader exited with {status}");
    let has_transferred = progress::transfers(leader) > transfers;
    ensure!(has_transferred, "the leader exited without a transfer");
    options.flags.check_time("a put", longest, PUT_DURATION_MAX)
}

async fn stop_all(options: &Options) -> anyhow::Result<()> {
    let mut cluster = start(options, 3).await?;
    let started = Instant::now();
    for member in &mut cluster.members {
        member.terminate()?;
    }
    for member in &mut cluster.members {
        let status = member.wait_exit(SHUTDOWN_TIMEOUT, sleep).await?;
        let (name, duration) = (&member.name, started.elapsed());
        println!("{name} exited with {status} after {duration:.1?}");
        ensure!(status.success(), "{name} exited with {status}");
    }
    cluster.recover().await
}

/// Runs the server until it exits, but for at most 10 seconds.
fn run_server(options: &Options, flags: &[String]) -> anyhow::Result<CommandOutput> {
    let mut server = Command::new("timeout");
    command::run(server.arg("10").arg(&options.bin).args(flags), "")
}

async fn start_second_process(options: &Options) -> anyhow::Result<()> {
    let mut cluster = start(options, 1).await?;
    let member = &cluster.members[0];
    let output = run_server(options, &member.flags)?;
    let stderr = &output.stderr;
    println!("{}: {stderr}", output.status);
    if output.code() != Some(1) || !stderr.contains("in use by another process") {
        bail!("the second process exited with {}: {stderr}", output.status);
    }
    let serves = cluster.wait_healthy(HEAL_TIMEOUT).await;
    serves.context("the first process no longer serves requests")
}

fn start_with_unknown_flag(options: &Options) -> anyhow::Result<()> {
    let data = options.directory.join("unknown-flag");
    let data_flag = format!("--data-dir={}", data.display());
    let output = run_server(options, &["--no-such-flag".to_owned(), data_flag])?;
    let status = output.status;
    ensure!(status.code() == Some(2), "the server exited with {status}");
    ensure!(!data.exists(), "the server created {}", data.display());
    Ok(())
}
