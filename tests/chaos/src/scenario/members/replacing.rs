//! Replaces one member after the other under load, like etcd's own fault tests: the member is removed, its
//! data is deleted, it is added again with the same name and URL, and starts with the cluster state
//! `existing`. In every third round the replaced member is the leader. In half of the clusters, the members
//! connect to each other through TCP proxies.

use std::time::Duration;

use mainstay_harness::process::wait_async;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep};

use super::change::{self, list, remove, wait_exit_code};
use crate::{
    cluster::{HEAL_TIMEOUT, Setup},
    load::LoadConfig,
    options::{Flags, Options},
    progress,
    recorder::Recorder,
    session::Session,
    tally::Tally,
};

/// At most this many rounds use the same cluster, because checking a long history takes long.
const MAX_ROUNDS_PER_CLUSTER: u64 = 10;
/// With `--timed`, the test fails if the time between two successful writes is longer than this.
const WRITE_GAP_MAX: Duration = Duration::from_secs(2);
/// With `--timed`, a new member must serve requests within this time after its start.
const READY_MAX: Duration = Duration::from_secs(10);

/// # Errors
/// If the scenario cannot run on this machine.
pub async fn run(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let mut random = StdRng::seed_from_u64(options.seed);
    let total_rounds = options.flags.rounds;
    let clusters = total_rounds.div_ceil(MAX_ROUNDS_PER_CLUSTER).max(2);
    for number in 0..clusters {
        let rounds = total_rounds / clusters + u64::from(number < total_rounds % clusters);
        let uses_relays = number % 2 == 0;
        let name = match uses_relays {
            true => format!("{number}-relays"),
            false => format!("{number}-direct"),
        };
        println!("cluster {name}: {rounds} rounds");
        run_on_cluster(options, &name, uses_relays, rounds, &mut random, tally).await?;
    }
    Ok(())
}

async fn run_on_cluster(
    options: &Options,
    name: &str,
    uses_relays: bool,
    rounds: u64,
    random: &mut StdRng,
    tally: &mut Tally,
) -> anyhow::Result<()> {
    let setup = Setup {
        uses_relays,
        // Turn off the strict check. With it, each removal would wait until all members were connected for
        // five seconds. The suite `members` runs with the check.
        flags: vec!["--strict-reconfig-check=false".to_owned()],
        ..Setup::without_mounts(3)
    };
    let mut session = Session::start(options, name, &setup, LoadConfig::default(), random).await?;
    let begin = session.recorder.now();
    for round in 0..rounds {
        let start = session.recorder.now();
        let result = replace(&mut session, &options.flags, round, random).await;
        // A new leader restarts the time to live of all leases. The checker must know when that can happen.
        session.recorder.add_fault("replace", start);
        if !tally.outcome(&format!("{name}: round {round}"), result) {
            break;
        }
    }
    let end = session.recorder.now();
    let findings = session.finish(tally).await?;
    let gap = progress::longest_write_gap(&findings.history, begin, end);
    println!("{name}: the longest time without a successful write was {gap:.2?}");
    let flags = &options.flags;
    let in_time = flags.check_time("a pause of all writes", gap, WRITE_GAP_MAX);
    let name = format!("{name}: writes continue all the time");
    tally.outcome(&name, in_time);
    Ok(())
}

async fn replace(
    session: &mut Session,
    flags: &Flags,
    round: u64,
    random: &mut StdRng,
) -> anyhow::Result<()> {
    let cluster = &mut session.cluster;
    let (_, leader) = progress::wait_for_leader(cluster).await?;
    let member = match round % 3 {
        0 => leader,
        _ => (leader + random.random_range(1..3)) % 3,
    };
    let contact = (member + random.random_range(1..3)) % 3;
    let id = list(cluster, contact).await?.id_of(cluster, member)?;
    let sent_at = Instant::now();
    remove(cluster, contact, id).await?;
    let removal_time = sent_at.elapsed();
    wait_exit_code(cluster, member, 0).await?;
    wait_for_write(&session.recorder, "a write without the member").await?;
    change::add_and_start(cluster, contact, member, false).await?;
    let started = Instant::now();
    cluster.wait_serving(&[member], HEAL_TIMEOUT).await?;
    let startup_time = started.elapsed();
    println!(
        "member {member}, leader {leader}: removed in {removal_time:.1?}; the new member serves requests \
         after {startup_time:.1?}"
    );
    flags.check_time("the start of the new member", startup_time, READY_MAX)?;
    wait_for_write(&session.recorder, "a write with the new member").await?;
    change::check_member_lists(cluster).await
}

/// Waits until a client of the load sees a newer revision.
async fn wait_for_write(recorder: &Recorder, what: &str) -> anyhow::Result<()> {
    let before = recorder.revision();
    let has_written = async || Ok(recorder.revision() > before);
    wait_async(what, HEAL_TIMEOUT, sleep, has_written).await?;
    Ok(())
}
