//! Tests how the cluster behaves when members fail. A dead follower must cost the leader almost no CPU time. When the leader
//! is lost, every request must still get a response. A former leader that resumes must not return wrong lease data. Without
//! a quorum, requests beyond the limits must be rejected and not queued.

mod resumed_leader;

use std::{collections::BTreeMap, pin::pin, time::Duration};

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use mainstay_harness::{member::Member, process};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use crate::{
    bulk::{SteadyWriters, ValuePool},
    cluster::{Cluster, Setup},
    connection::Connection,
    convert,
    options::{Flags, Options},
    progress,
    tally::Tally,
};

/// How much CPU time a dead follower may cost the leader, in thousandths of one core.
const DEAD_FOLLOWER_MILLICORES_MAX: u64 = 20;
/// Shorter measurements vary by more than that, so they may also rise by half. They still find a busy loop.
const EXACT_SECONDS_MIN: u64 = 20;

/// With `--timed`, the time limit for a response. A put that cannot be applied fails after five seconds plus two
/// election timeouts of 0.5 seconds each. The remaining three seconds are a margin for slow machines.
const RESPONSE_MAX: Duration = Duration::from_secs(9);

/// After this time without any response, the remaining responses are missing, not late. A limit for each put would also count
/// its wait behind the others, which in a flood depends only on the free CPU time.
const SILENCE_MAX: Duration = RESPONSE_MAX.saturating_mul(4);
const NO_RESPONSE: &str = "a put got no response";

/// A leader hands over when its disk stalls for an election timeout, and other suites can stall the disk for a second.
const PATIENT_ELECTIONS: &str = "--election-timeout=4000";

/// The number of puts in flight when the leader is lost.
const PUTS_IN_FLIGHT: usize = 500;

/// The value written by the puts that time out. These puts must never be applied.
const TIMED_OUT_VALUE: &[u8] = b"timed-out";

/// The number of concurrent puts in one flood. A flood is sent to a member that has no quorum.
const FLOOD_PUTS: usize = 50_000;
const FLOOD_CONNECTIONS: usize = 10;

/// How much the first flood may increase the member's memory. The limit leaves room for 20,000 waiting requests of 1 KiB,
/// the responses to the other 30,000, and the HTTP/2 state of all requests.
const FLOOD_MEMORY_MAX: u64 = 768 << 20;

/// How much higher the member's peak memory may be in the last flood than in the first.
const FLOOD_GROWTH_MAX: u64 = 192 << 20;

const FLOODS: usize = 5;

/// # Errors
/// If the scenario cannot run on this machine.
pub async fn run(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let pool = ValuePool::new(options.seed);
    let flags = &options.flags;
    let cpu = measure_dead_follower(options, &pool).await;
    tally.outcome("a dead follower costs the leader almost no CPU time", cpu);
    let setup = Setup::without_mounts(3);
    let directory = options.directory.join("quorum");
    let mut cluster = Cluster::start(options, &setup, &directory).await?;
    let after_kill = lose_leader(&mut cluster, flags, Member::kill).await;
    tally.outcome("every put gets a response if the leader dies", after_kill);
    let after_pause = lose_leader(&mut cluster, flags, Member::pause).await;
    tally.outcome(
        "every put gets a response if the leader is paused",
        after_pause,
    );
    let name = "a put that timed out on a follower is not applied by the next leader";
    let timed_out = check_timed_out_puts(&mut cluster, flags, &pool).await;
    tally.outcome(name, timed_out);
    let name = "a former leader that resumes does not report an existing lease as expired";
    tally.outcome(name, resumed_leader::run(&mut cluster, &pool).await);
    let flooded = flood(&mut cluster, flags, &pool).await;
    tally.outcome("puts without a quorum are rejected, not queued", flooded);
    tally.check("no member panicked or differs", &cluster.fatal_lines());
    Ok(())
}

/// Measures the leader's CPU time twice: first while both followers run, then while one is dead. Both measurements have the
/// same duration and load.
async fn measure_dead_follower(options: &Options, pool: &ValuePool) -> anyhow::Result<()> {
    let mut setup = Setup::without_mounts(3);
    if !options.flags.timed {
        setup.flags.push(PATIENT_ELECTIONS.to_owned());
    }
    let directory = options.directory.join("dead-follower");
    let mut cluster = Cluster::start(options, &setup, &directory).await?;
    let seconds = options.flags.seconds;
    let (_, leader) = progress::wait_for_leader(&cluster).await?;
    let pid = cluster.members[leader].pid().context("no process")?;
    let connections = cluster.connect()?;
    let leader_connection = std::slice::from_ref(&connections[leader]);
    let mut steady_writers =
        SteadyWriters::spawn(leader_connection, pool, Duration::from_millis(20));
    sleep(Duration::from_secs(2)).await;
    let mut measurements = Vec::new();
    for followers in [2, 1] {
        if followers == 1 {
            cluster.members[(leader + 1) % 3].kill()?;
        }
        let (cpu, puts) = (process::cpu_time(pid)?, steady_writers.put_count());
        let started = Instant::now();
        sleep(Duration::from_secs(seconds)).await;
        let cpu = process::cpu_time(pid)? - cpu;
        let millicores = cpu.as_millis() as u64 * 1000 / started.elapsed().as_millis() as u64;
        let puts = steady_writers.put_count() - puts;
        println!("leader with {followers} followers: {millicores} millicores during {puts} puts");
        measurements.push(millicores);
    }
    steady_writers.stop().await?;
    let (_, last_leader) = progress::wait_for_leader(&cluster).await?;
    if last_leader != leader {
        bail!("the leader changed during the measurement");
    }
    cluster.recover().await?;
    let fatal_lines = cluster.fatal_lines();
    ensure!(fatal_lines.is_empty(), "{fatal_lines:?}");
    let (before, after) = (measurements[0], measurements[1]);
    let noise = if seconds < EXACT_SECONDS_MIN {
        before / 2
    } else {
        0
    };
    if after > before + noise + DEAD_FOLLOWER_MILLICORES_MAX {
        bail!("the leader's CPU time rose from {before} to {after} thousandths of a core");
    }
    Ok(())
}

/// Sends puts to a follower and meanwhile kills or pauses the leader. Each put must get a response.
async fn lose_leader(
    cluster: &mut Cluster,
    flags: &Flags,
    kill_or_pause: fn(&mut Member) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let (_, leader) = progress::wait_for_leader(cluster).await?;
    let follower = &cluster.connect()?[(leader + 1) % 3];
    let mut puts = JoinSet::new();
    for number in 0..PUTS_IN_FLIGHT {
        puts.spawn(put(follower.clone(), number, "forwarded".into()));
        // The leader is lost after half of the puts, while some of them are being forwarded.
        if number == PUTS_IN_FLIGHT / 2 {
            kill_or_pause(&mut cluster.members[leader])?;
        }
        tokio::task::yield_now().await;
    }
    check_responses(&prompt_responses(puts).await?, flags, RESPONSE_MAX)?;
    cluster.recover().await
}

/// Sends puts to a member that has no leader and no quorum. Each put must fail, and none may be forwarded to
/// the next leader.
async fn check_timed_out_puts(
    cluster: &mut Cluster,
    flags: &Flags,
    pool: &ValuePool,
) -> anyhow::Result<()> {
    let (_, leader) = progress::wait_for_leader(cluster).await?;
    let survivor = (leader + 1) % 3;
    kill_others(cluster, survivor)?;
    let connection = cluster.connect()?.swap_remove(survivor);
    let mut puts = JoinSet::new();
    for number in 0..PUTS_IN_FLIGHT {
        puts.spawn(put(connection.clone(), number, TIMED_OUT_VALUE.into()));
    }
    check_failures(&prompt_responses(puts).await?, flags, RESPONSE_MAX)?;
    // Send one more put through the same member. If the timed-out puts were still in that member's queue, they
    // would be applied before the new put.
    recover_and_put(cluster, &connection, pool).await?;
    let range = convert::range("put/", "put0", 0, 0, false);
    let found = connection.kv().range(range).await?.into_inner().kvs;
    let late_puts = found.iter().filter(|kv| kv.value == TIMED_OUT_VALUE);
    match late_puts.count() {
        0 => Ok(()),
        count => bail!("{count} puts were applied after they had timed out"),
    }
}

/// Kills the other two members. The survivor has no quorum.
fn kill_others(cluster: &mut Cluster, survivor: usize) -> anyhow::Result<()> {
    for offset in [1, 2] {
        cluster.members[(survivor + offset) % 3].kill()?;
    }
    Ok(())
}

async fn recover_and_put(
    cluster: &mut Cluster,
    connection: &Connection,
    pool: &ValuePool,
) -> anyhow::Result<()> {
    cluster.recover().await?;
    let first = put(connection.clone(), 0, pool.kibibyte());
    let (response, _) = timeout(SILENCE_MAX, first).await.context(NO_RESPONSE)?;
    ensure!(
        response == "ok",
        "the first put after the recovery of the quorum failed: {response}"
    );
    Ok(())
}

/// The result of a put, and how long the put took. The result is "ok" or an error message.
type PutResult = (String, Duration);

async fn put(connection: Connection, number: usize, value: Bytes) -> PutResult {
    let put = convert::put_bytes(format!("put/{number:06}"), value);
    let started = Instant::now();
    let response = match connection.kv().put(put).await {
        Ok(_) => "ok".to_owned(),
        Err(status) => status.message().to_owned(),
    };
    (response, started.elapsed())
}

/// Fails unless all puts get their responses within [`SILENCE_MAX`].
async fn prompt_responses(puts: JoinSet<PutResult>) -> anyhow::Result<Vec<PutResult>> {
    let responses = timeout(SILENCE_MAX, puts.join_all()).await;
    responses.context(NO_RESPONSE)
}

/// Fails if a put gets no response.
async fn all_responses(mut puts: JoinSet<PutResult>) -> anyhow::Result<Vec<PutResult>> {
    let mut responses = Vec::new();
    while let Some(response) = timeout(SILENCE_MAX, puts.join_next())
        .await
        .context(NO_RESPONSE)?
    {
        responses.push(response?);
    }
    Ok(responses)
}

/// Counts how often each response text occurs. `limit` applies with `--timed`.
fn check_responses<'a>(
    responses: &'a [PutResult],
    flags: &Flags,
    limit: Duration,
) -> anyhow::Result<BTreeMap<&'a str, usize>> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    let mut slowest = Duration::ZERO;
    for (response, duration) in responses {
        *counts.entry(response).or_default() += 1;
        slowest = slowest.max(*duration);
    }
    println!("{counts:?}, the slowest response took {slowest:.1?}");
    flags.check_time("a response", slowest, limit)?;
    Ok(counts)
}

/// Like [`check_responses`], but also fails if a put succeeded.
fn check_failures<'a>(
    responses: &'a [PutResult],
    flags: &Flags,
    limit: Duration,
) -> anyhow::Result<BTreeMap<&'a str, usize>> {
    let counts = check_responses(responses, flags, limit)?;
    let succeeded = counts.contains_key("ok");
    ensure!(!succeeded, "a put succeeded without a quorum");
    Ok(counts)
}

/// Two of three members are killed. The remaining one gets a flood of puts several times.
async fn flood(cluster: &mut Cluster, flags: &Flags, pool: &ValuePool) -> anyhow::Result<()> {
    let (_, member) = progress::wait_for_leader(cluster).await?;
    let pid = cluster.members[member].pid().context("no process")?;
    kill_others(cluster, member)?;
    let mut connections = Vec::new();
    for _ in 0..FLOOD_CONNECTIONS {
        connections.push(cluster.connect()?.swap_remove(member));
    }
    let before = process::resident(pid)?;
    let mut peaks = Vec::new();
    let mut rejected = 0;
    for _ in 0..FLOODS {
        let mut puts = JoinSet::new();
        for number in 0..FLOOD_PUTS {
            let connection = connections[number % FLOOD_CONNECTIONS].clone();
            puts.spawn(put(connection, number, pool.kibibyte()));
        }
        let mut collecting = pin!(all_responses(puts));
        let mut peak = 0;
        let responses = loop {
            // Collect responses for 50 ms, then measure the memory again.
            let collected = timeout(Duration::from_millis(50), &mut collecting).await;
            peak = peak.max(process::resident(pid)?);
            if let Ok(responses) = collected {
                break responses?;
            }
        };
        println!(
            "memory: {} MiB before, peak {} MiB",
            before >> 20,
            peak >> 20
        );
        peaks.push(peak);
        // The time limit is longer than in the other checks, because so many puts also keep the client busy.
        let counts = check_failures(&responses, flags, 3 * RESPONSE_MAX)?;
        rejected += counts.get("etcdserver: too many requests").unwrap_or(&0);
    }
    recover_and_put(cluster, &connections[0], pool).await?;
    ensure!(rejected > 0, "no put was rejected");
    let (first, last) = (peaks[0], peaks[FLOODS - 1]);
    if first.saturating_sub(before) > FLOOD_MEMORY_MAX || last > first + FLOOD_GROWTH_MAX {
        bail!("the memory grew too much: {before} bytes before, peaks {peaks:?}");
    }
    Ok(())
}
