//! The usual load on voters and replicas, while the link between the regions breaks and members are paused and killed.

use std::{ops::Range, time::Duration};

use anyhow::{Context, Result};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use tokio::time::{Instant, sleep};

use super::{load, unanswered};
use crate::{
    cluster::{Cluster, HEAL_TIMEOUT, Setup},
    faults,
    links::{Break, Region},
    options::Options,
    scenario::upgrade::wait_for_writes,
    session::Session,
    tally::Tally,
};

const MEMBERS: u32 = 5;
const REPLICAS: Range<usize> = 3..5;

/// How long a fault stays. That is longer than an election.
const FAULT_MILLIS: Range<u64> = 1500..4000;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Separate(Break),
    /// No byte from this region reaches the other one.
    BlackHoleFrom(Region),
    /// The replicas return to a leader that they do not know.
    CutAndRestartLeader,
    KillReplica,
    PauseReplica,
    KillLeader,
    PauseLeader,
}

const FAULTS: [Fault; 9] = [
    Fault::Separate(Break::Cut),
    Fault::Separate(Break::BlackHole),
    Fault::BlackHoleFrom(Region::Home),
    Fault::BlackHoleFrom(Region::Far),
    Fault::CutAndRestartLeader,
    Fault::KillReplica,
    Fault::PauseReplica,
    Fault::KillLeader,
    Fault::PauseLeader,
];

pub async fn with_voters_at_home(options: &Options, tally: &mut Tally) -> Result<()> {
    run(options, REPLICAS.start, tally).await
}

/// The far voter and the replicas are three of five members, but no quorum.
pub async fn with_far_voter(options: &Options, tally: &mut Tally) -> Result<()> {
    run(options, REPLICAS.start - 1, tally).await
}

/// Injects each fault once, and goes on until `--seconds` have passed.
async fn run(options: &Options, first_far: usize, tally: &mut Tally) -> Result<()> {
    let mut random = StdRng::seed_from_u64(options.seed);
    let setup = Setup {
        replicas: REPLICAS.len() as u32,
        ..Setup::without_mounts(MEMBERS).in_regions(options, first_far)
    };
    let mut session = Session::start(options, "run", &setup, load(), &mut random).await?;
    let deadline = Instant::now() + Duration::from_secs(options.flags.seconds);
    let mut faults = FAULTS;
    faults.shuffle(&mut random);
    for (done, fault) in faults.into_iter().cycle().enumerate() {
        if done >= FAULTS.len() && Instant::now() > deadline {
            break;
        }
        let (name, start) = (format!("{fault:?}"), session.recorder.now());
        let outcome = survive(fault, &mut session, first_far, &mut random).await;
        session.recorder.add_fault(&name, start);
        if !tally.outcome(&name, outcome) {
            break;
        }
    }
    let findings = session.finish(tally).await?;
    let missing = unanswered(&findings.history, MEMBERS);
    tally.check("voters and replicas answer clients", &missing);
    Ok(())
}

async fn survive(
    fault: Fault,
    session: &mut Session,
    first_far: usize,
    random: &mut StdRng,
) -> Result<()> {
    wait_for_writes(session).await?;
    let cluster = &mut session.cluster;
    if first_far < REPLICAS.start && random.random() {
        cluster.make_leader(first_far, HEAL_TIMEOUT).await?;
    }
    inject(fault, cluster, random).await?;
    let written = wait_for_writes(session).await;
    written.context("during the fault")?;
    session.cluster.recover().await
}

async fn inject(fault: Fault, cluster: &mut Cluster, random: &mut StdRng) -> Result<()> {
    let replica = random.random_range(REPLICAS);
    match fault {
        Fault::Separate(kind) => cluster.links.separate_regions(kind),
        Fault::BlackHoleFrom(region) => cluster.links.break_from(region, Break::BlackHole),
        Fault::CutAndRestartLeader => {
            cluster.links.separate_regions(Break::Cut);
            faults::inject(faults::Fault::KillLeader, cluster, random).await?;
            return cluster.members.iter_mut().try_for_each(|it| it.start());
        }
        Fault::KillReplica => cluster.members[replica].kill()?,
        Fault::PauseReplica => cluster.members[replica].pause()?,
        Fault::KillLeader => {
            return faults::inject(faults::Fault::KillLeader, cluster, random).await;
        }
        Fault::PauseLeader => {
            return faults::inject(faults::Fault::PauseLeader, cluster, random).await;
        }
    }
    sleep(Duration::from_millis(random.random_range(FAULT_MILLIS))).await;
    Ok(())
}
