//! Which member leads: the one with the highest priority, the one that an administrator has chosen, or the nearest one.

use std::time::Duration;

use anyhow::{Result, ensure};
use mainstay_harness::process::wait_async;
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::sleep;

use crate::{
    cluster::{Cluster, DEFAULT_ELECTION_TIMEOUT, HEAL_TIMEOUT, Setup},
    load::LoadConfig,
    options::Options,
    progress::{leader_changes, wait_for_leader},
    session::Session,
    tally::Tally,
};

const BEST: usize = 0;
const WORST: usize = 1;
/// The only member in the far region. It has the second priority.
const FAR: usize = 2;
const PRIORITIES: [u32; 3] = [20, 0, 10];

/// A leader hands over after five election timeouts. So a leader that stays for this long has decided to stay.
const STAY_TIME: Duration = DEFAULT_ELECTION_TIMEOUT.saturating_mul(10);
/// After many elections, a leader waits longer before it hands over.
const HANDOVER_LIMIT: Duration = Duration::from_secs(120);

/// A random choice would be right in all rounds of one run in sixteen.
const STOPS: usize = 4;
/// The members measure their round trips in this time.
const MEASURING_TIME: Duration = Duration::from_secs(2);

fn setup(options: &Options) -> Setup {
    Setup::timed(options, 3).in_regions(options, FAR)
}

pub async fn best_member_leads(options: &Options, tally: &mut Tally) -> Result<()> {
    let mut random = StdRng::seed_from_u64(options.seed);
    let setup = Setup {
        priorities: PRIORITIES.to_vec(),
        ..setup(options)
    };
    let mut session =
        Session::start(options, "run", &setup, LoadConfig::light(), &mut random).await?;
    let cluster = &mut session.cluster;
    tally.outcome(
        "the best member leads",
        wait_until_leads(cluster, BEST).await,
    );
    let name = "the best member hands over by priority, and leads again after its restart";
    tally.outcome(name, restart_best(cluster).await);
    let name = "a move-leader holds until that member stops leading";
    tally.outcome(name, move_to_worst(cluster).await);
    session.finish(tally).await.map(drop)
}

async fn restart_best(cluster: &mut Cluster) -> Result<()> {
    let successor = stop_leader(cluster, BEST).await?;
    ensure!(successor == FAR, "the successor is member {successor}");
    cluster.recover().await?;
    wait_until_leads(cluster, BEST).await?;
    check_stays(cluster, BEST).await
}

async fn move_to_worst(cluster: &mut Cluster) -> Result<()> {
    cluster.make_leader(WORST, HEAL_TIMEOUT).await?;
    check_stays(cluster, WORST).await?;
    cluster.members[WORST].kill()?;
    cluster.recover().await?;
    wait_until_leads(cluster, BEST).await?;
    check_stays(cluster, BEST).await
}

pub async fn nearest_member_succeeds(options: &Options, tally: &mut Tally) -> Result<()> {
    let mut cluster = Cluster::start(options, &setup(options), &options.directory).await?;
    for leader in (0..FAR).cycle().take(STOPS) {
        cluster.make_leader(leader, HEAL_TIMEOUT).await?;
        let successor = stop_leader(&mut cluster, leader).await?;
        let is_far = (successor == FAR).then_some("the far member leads");
        tally.check(
            &format!("member {leader} hands over at home"),
            is_far.as_slice(),
        );
        cluster.recover().await?;
    }
    Ok(())
}

/// Stops the leader gracefully, and returns its successor.
async fn stop_leader(cluster: &mut Cluster, leader: usize) -> Result<usize> {
    sleep(MEASURING_TIME).await;
    cluster.members[leader].stop()?;
    Ok(wait_for_leader(cluster).await?.1)
}

async fn wait_until_leads(cluster: &Cluster, member: usize) -> Result<()> {
    let leads = async || Ok(cluster.leader().await == Some(member));
    let took = wait_async(
        &format!("member {member} leads"),
        HANDOVER_LIMIT,
        sleep,
        leads,
    )
    .await?;
    println!("member {member} leads after {took:.1?}");
    Ok(())
}

async fn check_stays(cluster: &Cluster, member: usize) -> Result<()> {
    let (term, leader) = wait_for_leader(cluster).await?;
    ensure!(leader == member, "member {leader} leads, not {member}");
    let changes = leader_changes(cluster, term, STAY_TIME).await;
    ensure!(
        changes.is_empty(),
        "member {member} led, but the term changed after {changes:?}"
    );
    Ok(())
}
