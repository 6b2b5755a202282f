//! Planned switches between the regions under load. The checkers find each acknowledged write that is lost.

use std::{collections::BTreeSet, ops::Range, time::Duration};

use anyhow::{Result, bail, ensure};
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb::MemberListRequest;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{error::Elapsed, sleep};

use super::{load, unanswered};
use crate::{
    cluster::{Cluster, HEAL_TIMEOUT, Setup},
    links::{Break, Region},
    options::Options,
    progress, replica,
    scenario::upgrade::wait_for_writes,
    session::Session,
    tally::Tally,
};

const PER_REGION: usize = 3;
const MEMBERS: u32 = 2 * PER_REGION as u32;

/// With `--timed`, an undisturbed switch may pause all writes for this long.
const WRITE_GAP_MAX: Duration = Duration::from_secs(2);
/// How long the fault of an interruption stays. That is longer than an election.
const INTERRUPTION: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug)]
enum Interruption {
    Separate(Break),
    /// The member that runs the switch is killed.
    Kill,
}

fn members_of(region: Region) -> Range<usize> {
    match region {
        Region::Home => 0..PER_REGION,
        Region::Far => PER_REGION..2 * PER_REGION,
    }
}

fn other(region: Region) -> Region {
    match region {
        Region::Home => Region::Far,
        Region::Far => Region::Home,
    }
}

fn names(cluster: &Cluster, region: Region) -> BTreeSet<String> {
    let members = cluster.members[members_of(region)].iter();
    members.map(|member| member.name.clone()).collect()
}

fn to_flag(cluster: &Cluster, region: Region) -> String {
    format!("--to={}", Vec::from_iter(names(cluster, region)).join(","))
}

/// The names of the voters, as this member knows them.
async fn voters(cluster: &Cluster, at: usize, linearizable: bool) -> Result<BTreeSet<String>> {
    let mut client = cluster.probe(at).cluster();
    let listed = client
        .member_list(MemberListRequest { linearizable })
        .await?;
    let members = listed.into_inner().members.into_iter();
    Ok(members
        .filter(|it| !it.is_learner)
        .map(|it| it.name)
        .collect())
}

async fn start(options: &Options, setup: Setup, random: &mut StdRng) -> Result<Session> {
    let setup = Setup {
        replicas: PER_REGION as u32,
        ..setup.in_regions(options, PER_REGION)
    };
    let session = Session::start(options, "run", &setup, load(), random).await?;
    wait_for_writes(&session).await?;
    Ok(session)
}

/// Runs the command at any member, and checks its result.
async fn switch(session: &mut Session, to: Region, random: &mut StdRng) -> Result<()> {
    let cluster = &mut session.cluster;
    let contact = random.random_range(0..cluster.members.len());
    let arguments = ["switch", &to_flag(cluster, to)];
    replica::run(&cluster.members[contact], &arguments).await?;
    check_voters(session, to).await
}

/// Exactly the members of this region must vote, and those of both regions must serve.
async fn check_voters(session: &mut Session, region: Region) -> Result<()> {
    session.cluster.wait_healthy(HEAL_TIMEOUT).await?;
    let cluster = &session.cluster;
    for member in 0..cluster.members.len() {
        let listed = voters(cluster, member, true).await?;
        ensure!(
            listed == names(cluster, region),
            "member {member} lists the voters {listed:?}"
        );
    }
    let (_, leader) = progress::wait_for_leader(cluster).await?;
    ensure!(members_of(region).contains(&leader), "{leader} leads");
    wait_for_writes(session).await
}

pub async fn there_and_back(options: &Options, tally: &mut Tally) -> Result<()> {
    let mut random = StdRng::seed_from_u64(options.seed);
    let mut session = start(options, Setup::timed(options, MEMBERS), &mut random).await?;
    let mut switches = Vec::new();
    for to in [Region::Far, Region::Home] {
        let (name, begin) = (format!("the switch to {to:?}"), session.recorder.now());
        tally.outcome(&name, switch(&mut session, to, &mut random).await);
        switches.push((name, begin, session.recorder.now()));
        session.recorder.add_fault("switch", begin);
        let begin = session.recorder.now();
        let outcome = lose_replicas(&mut session, to).await;
        session.recorder.add_fault("cut", begin);
        tally.outcome(
            "the voters need no replica, and refuse to switch to lost ones",
            outcome,
        );
    }
    let history = session.finish(tally).await?.history;
    tally.check("all members answer clients", &unanswered(&history, MEMBERS));
    for (name, begin, end) in switches {
        let gap = progress::longest_write_gap(&history, begin, end);
        let in_time = options.flags.check_time("the pause", gap, WRITE_GAP_MAX);
        tally.outcome(&format!("{name} pauses writes for {gap:.2?}"), in_time);
    }
    Ok(())
}

async fn lose_replicas(session: &mut Session, voting: Region) -> Result<()> {
    session.cluster.links.separate_regions(Break::Cut);
    wait_for_writes(session).await?;
    let cluster = &mut session.cluster;
    let contact = &cluster.members[members_of(voting).start];
    let refused = replica::run(contact, &["switch", &to_flag(cluster, other(voting))]).await;
    cluster.links.repair();
    ensure!(refused.is_err(), "the switch has succeeded: {refused:?}");
    check_voters(session, voting).await
}

pub async fn interrupted(options: &Options, tally: &mut Tally) -> Result<()> {
    let mut random = StdRng::seed_from_u64(options.seed);
    let mut session = start(options, Setup::without_mounts(MEMBERS), &mut random).await?;
    let plan = [
        (Interruption::Separate(Break::Cut), true),
        (Interruption::Kill, false),
        (Interruption::Separate(Break::BlackHole), false),
        (Interruption::Kill, true),
    ];
    let (mut voting, mut half_done) = (Region::Home, 0);
    for (interruption, finishes) in plan {
        let (from, begin) = (voting, session.recorder.now());
        voting = if finishes { other(from) } else { from };
        let outcome = async {
            let left = interrupt(&mut session.cluster, from, interruption, &mut random).await?;
            tally.note(format!("the voters after the interruption: {left:?}"));
            let regions = [from, other(from)].map(|it| names(&session.cluster, it));
            half_done += u32::from(!regions.contains(&left));
            wait_for_writes(&session).await?;
            switch(&mut session, voting, &mut random).await
        };
        let outcome = outcome.await;
        session.recorder.add_fault("interrupted switch", begin);
        let name =
            format!("{interruption:?} in a switch from {from:?}, then a switch to {voting:?}");
        if !tally.outcome(&name, outcome) {
            break;
        }
    }
    let too_late = (half_done == 0).then_some("each switch has ended by itself");
    tally.check("a switch was left half done", too_late.as_slice());
    session.finish(tally).await.map(drop)
}

/// Begins a switch away from a region, and injects the fault after some of its steps. Returns the voters after the repair.
async fn interrupt(
    cluster: &mut Cluster,
    from: Region,
    interruption: Interruption,
    random: &mut StdRng,
) -> Result<BTreeSet<String>> {
    let contact = random.random_range(0..cluster.members.len());
    // Each member changes its role in one step, so the last step is left.
    let steps = random.random_range(1..cluster.members.len());
    let (before, to) = (names(cluster, from), to_flag(cluster, other(from)));
    let mut command = tokio::spawn(replica::run(&cluster.members[contact], &["switch", &to]));
    let what = format!("member {contact} takes {steps} steps of the switch");
    wait_async(&what, HEAL_TIMEOUT, sleep, async || {
        let has_ended = command.is_finished();
        let now = voters(cluster, contact, false).await?;
        let is_time = now.symmetric_difference(&before).count() >= steps;
        if has_ended && !is_time {
            let outcome = (&mut command).await?;
            bail!("the switch has ended with the voters {now:?}: {outcome:?}");
        }
        Ok(is_time)
    })
    .await?;
    match interruption {
        Interruption::Separate(kind) => cluster.links.separate_regions(kind),
        Interruption::Kill => cluster.members[contact].kill()?,
    }
    sleep(INTERRUPTION).await;
    cluster.recover().await?;
    // The command may fail, or may go on after the repair.
    if let Err(error) = command.await? {
        ensure!(!error.is::<Elapsed>(), error);
    }
    voters(cluster, contact, true).await
}
