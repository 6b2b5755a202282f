//! What an application sees: etcd's Go client makes the calls, with all endpoints and its default retries. The history is
//! recorded above that library, so a write that it repeats by itself is a write that was applied twice.

pub mod late_writes;
mod outage;

use std::{path::Path, sync::Arc, time::Duration};

use anyhow::Context;
use mainstay_harness::process::wait_async;
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::sleep;

use self::outage::{Kind, Outage, Schedule};
use super::{side_by_side, upgrade::wait_for_writes};
use crate::{
    client::Client,
    cluster::{HEAL_TIMEOUT, Setup},
    go_client::{self, GoClient},
    lease_load,
    links::Break,
    load::{self, LoadConfig, SharedLeases},
    lock_load::{Contender, Turns},
    options::Options,
    session::{Findings, Session},
    tally::Tally,
};

/// One is shorter than a member's time limit, one is that of kube-apiserver, and one is none.
const DEADLINES: [Option<Duration>; 3] = [
    Some(Duration::from_secs(1)),
    Some(Duration::from_secs(35)),
    None,
];
/// The mean pauses of the clients of one deadline, in milliseconds. A member that is cut off holds a call for seconds, so busy
/// clients soon wait in step. The slow ones begin their calls at other moments of an outage.
const PAUSES: [u64; 8] = [60, 150, 300, 600, 1000, 1000, 1500, 2000];
/// The time in which the clients find each other's writes after an outage.
const CALM_TIME: Duration = Duration::from_secs(2);

/// Runs a cluster of three members and one of five.
///
/// # Errors
/// If the Go client cannot be built.
pub async fn run(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let has_volumes = options.flags.has_volumes();
    if !has_volumes {
        println!("skipped: hung disks (they need root and FUSE)");
    }
    let program = go_client::build(&options.directory)?;
    side_by_side::run(options, &[3, 5], tally, async |options, members, tally| {
        let seed = options.seed ^ u64::from(*members);
        let time = Duration::from_secs(options.flags.seconds);
        let outages = Schedule::new(*members as usize, has_volumes, seed).within(time);
        let setup = Setup {
            mixed_with: options.flags.mixed_with.clone(),
            ..Setup::timed(options, *members)
        };
        let findings = follow(options, "run", &program, setup, outages, tally).await?;
        let history = findings.history;
        let (faults, answered) = (history.faults.len(), history.answered().count());
        Ok(format!(
            "members, {faults} outages, {answered} answered calls"
        ))
    });
    Ok(())
}

/// One follower loses its links for longer than its time limit for a write.
///
/// # Errors
/// If the scenario cannot run on this machine.
pub async fn with_cut_follower(
    options: &Options,
    name: &str,
    setup: Setup,
    tally: &mut Tally,
) -> anyhow::Result<Findings> {
    let program = go_client::build(&options.directory)?;
    let outage = Outage {
        kind: Kind::Isolated(Break::BlackHole),
        victims: vec![1],
        time: Duration::from_secs(9),
    };
    follow(options, name, &program, setup, [outage].into_iter(), tally).await
}

/// Runs the load during these outages, and checks its history.
async fn follow(
    options: &Options,
    name: &str,
    program: &Path,
    setup: Setup,
    outages: impl Iterator<Item = Outage>,
    tally: &mut Tally,
) -> anyhow::Result<Findings> {
    let setup = Setup {
        uses_relays: true,
        ..setup
    };
    let config = LoadConfig {
        clients: 0,
        watchers: 1,
        leases: true,
        ..LoadConfig::light()
    };
    let mut random = StdRng::seed_from_u64(options.seed);
    let mut session = Session::start(options, name, &setup, config, &mut random).await?;
    let turns = start_clients(&mut session, program, config, options.seed)?;
    let both_kinds_hold = async || {
        let seen = turns.seen();
        Ok(seen.by_service > 0 && seen.by_library > 0)
    };
    wait_async(
        "both kinds of lock work",
        HEAL_TIMEOUT,
        sleep,
        both_kinds_hold,
    )
    .await?;
    let mut leaders = (0..session.cluster.members.len()).cycle();
    let is_mixed = setup.mixed_with.is_some();
    if is_mixed {
        // Even a run with one outage has a leader of each program.
        lead_in_turn(&session, &mut leaders, tally).await?;
    }
    for outage in outages {
        if is_mixed {
            lead_in_turn(&session, &mut leaders, tally).await?;
        }
        let start = session.recorder.now();
        tally.note(format!("{:6.1} s  {outage}", start as f64 / 1e9));
        outage.begin(&mut session.cluster).await?;
        sleep(outage.time).await;
        let recovered = session.cluster.recover().await;
        session.recorder.add_fault(&outage.to_string(), start);
        recovered?;
        sleep(CALM_TIME).await;
    }
    let findings = session.finish(tally).await?;
    tally.check("a lock has one holder", &turns.seen().violations);
    Ok(findings)
}

/// Lets the next member lead, and waits for writes under it.
async fn lead_in_turn(
    session: &Session,
    leaders: &mut impl Iterator<Item = usize>,
    tally: &mut Tally,
) -> anyhow::Result<()> {
    let (leader, start) = (
        leaders.next().context("no members")?,
        session.recorder.now(),
    );
    session.cluster.make_leader(leader, HEAL_TIMEOUT).await?;
    // Each new leader gives the leases their full time again.
    session
        .recorder
        .add_fault("transfer of the leadership", start);
    let program = session.cluster.members[leader].program.display();
    tally.note(format!("{:6.1} s  {program} leads", start as f64 / 1e9));
    wait_for_writes(session).await
}

fn start_clients(
    session: &mut Session,
    program: &Path,
    config: LoadConfig,
    seed: u64,
) -> anyhow::Result<Turns> {
    let (leases, turns) = (SharedLeases::default(), Turns::default());
    for deadline in DEADLINES {
        let start = |session: &Session| {
            let go = GoClient::start(program, &session.cluster, deadline)?;
            let recorder = Arc::clone(&session.recorder);
            anyhow::Ok((Client::of_go(recorder, go.clone()), go, session.load_stop()))
        };
        for pause in PAUSES {
            let (client, _, stop) = start(session)?;
            let config = LoadConfig { pause, ..config };
            session.spawn(load::run(client, config, seed, leases.clone(), stop));
        }
        let (client, _, stop) = start(session)?;
        session.spawn(lease_load::run(client, seed, leases.clone(), stop));
        for uses_service in [true, false] {
            let (client, go, stop) = start(session)?;
            let contender = Contender {
                client,
                go,
                uses_service,
                turns: turns.clone(),
            };
            session.spawn(contender.run(seed, stop));
        }
    }
    Ok(turns)
}
