//! Spells of bad weather that a seed draws.

use std::path::Path;

use anyhow::Result;
use mainstay_model::Request;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::checks::progress::Majority;
use crate::climate::{Climate, pick};
use crate::load::roles::Bulk;
use crate::run::Run;
use crate::weather::faults::{Fault, HostFault, LinkFault};
use crate::weather::{HUNG, NewConnections};

const SPELLS: u32 = 10;

pub fn run(seed: u64, dir: &Path) -> Result<()> {
    let mut random = StdRng::seed_from_u64(seed);
    let climate = Climate::draw(&mut random);
    Run::follow(climate, random.random(), dir, |run| {
        (0..SPELLS).try_for_each(|_| spell(run, &mut random))
    })
}

fn spell(run: &mut Run, random: &mut StdRng) -> Result<()> {
    let (hosts, timeout) = (run.cluster.hosts(), run.cluster.climate.timeout);
    if let Some(leader) = run.cluster.leader().filter(|_| random.random_bool(0.15)) {
        false_death(run, random, leader)?;
    }
    let any = pick(random, &hosts);
    let victim = pick(random, &[any, run.cluster.leader().unwrap_or(any)]);
    let mut faults = run.faults.clone();
    faults.retain(|_| random.random_bool(0.45));
    let victims = [victim, pick(random, &hosts)];
    for victim in victims.into_iter().take(pick(random, &[0, 1, 1, 1, 2])) {
        faults.push(Fault::draw(random, timeout, &hosts, victim));
    }
    run.set_faults(faults);
    run.wait(timeout.mul_f64(random.random_range(0.0..0.3)))?;
    administer(run, random, victim);
    if let Some(bulk) = draw_bulk(run, random) {
        let limit = timeout * bulk.puts.min(15);
        run.write(bulk, limit)?;
    }
    let longest = pick(random, &[0.3, 1.0, 3.0, 8.0]);
    run.wait(timeout.mul_f64(random.random_range(0.0..longest)))?;
    // Without pre-votes, a member that hears nobody can disturb the others for ever.
    let can_be_disturbed = !run.cluster.climate.pre_vote && !run.faults.is_empty();
    if let Some(majority) = Majority::find(&run.cluster, &run.admin.possible_voters())
        && !can_be_disturbed
        && random.random_bool(0.8)
    {
        run.expect_progress(&majority)?;
        if run.faults.iter().all(Fault::is_total) && run.admin.is_idle() && random.random_bool(0.5)
        {
            run.expect_no_stall(&majority)?;
        }
    }
    Ok(())
}

/// Most members get resets and refusals from a leader that lives. It is asked for a lease that another member has revoked.
fn false_death(run: &mut Run, random: &mut StdRng, leader: usize) -> Result<()> {
    let hosts = run.cluster.hosts();
    let short_wait = run.cluster.climate.timeout / 2;
    let patience = std::mem::replace(&mut run.load.patience, short_wait);
    let id = random.random_range(1 << 40..i64::MAX);
    run.call(leader, Request::LeaseGrant { id, ttl: 10 })?;
    let misled = hosts
        .iter()
        .filter(|host| **host != leader && random.random_bool(0.8));
    let links = misled
        .flat_map(|host| [(leader, *host), (*host, leader)])
        .collect();
    let mut faults = run.faults.clone();
    faults.push(Fault::Links(
        LinkFault::Firewall(NewConnections::Refused),
        links,
    ));
    run.set_faults(faults);
    run.call(pick(random, &hosts), Request::LeaseRevoke { id })?;
    run.call(leader, Request::LeaseKeepAlive { id })?;
    run.load.patience = patience;
    Ok(())
}

fn administer(run: &mut Run, random: &mut StdRng, victim: usize) {
    match random.random_range(0..10) {
        0..3 => run.admin.move_leader(&run.cluster, victim),
        3 => run.admin.resign(&run.cluster),
        4..7 => run.admin.change_members(&run.cluster, random),
        _ => {}
    }
}

/// Prefers the writes that are hardest in this weather.
fn draw_bulk(run: &Run, random: &mut StdRng) -> Option<Bulk> {
    let (mut large_put, mut flood, mut compresses) = (0.1, 0.005, random.random_bool(0.5));
    for fault in &run.faults {
        match fault {
            Fault::Links(LinkFault::BytesPerSecond(_), _) => large_put = 0.6,
            Fault::Hosts(HostFault::Flush(HUNG), _) => (flood, compresses) = (0.15, true),
            Fault::Hosts(HostFault::StarvedBackground, _) => (flood, compresses) = (0.1, false),
            _ => {}
        }
    }
    let (puts, bytes) = if random.random_bool(flood) {
        (80, 1 << 20)
    } else if random.random_bool(large_put) {
        (
            pick(random, &[1, 1, 4]),
            pick(random, &[200_000, 1_450_000, 1_450_000]),
        )
    } else {
        return None;
    };
    Some(Bulk {
        host: pick(random, &run.cluster.hosts()),
        puts,
        bytes,
        compresses,
    })
}
