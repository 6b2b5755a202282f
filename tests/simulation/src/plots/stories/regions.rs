//! The stories about members in several regions. A round trip between two regions takes 80 ms.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::FutureExt;
use mainstay_raft::SwitchError;

use super::failover::expect_put;
use super::{SECOND, expect_writes, lead};
use crate::load::is_read;
use crate::run::Run;
use crate::trace::now;
use crate::weather::Power;
use crate::weather::faults::{Fault, HostFault, LinkFault, pairs};

const HOME: [usize; 3] = [0, 1, 2];
const AWAY: [usize; 3] = [3, 4, 5];

pub fn switch_and_back(run: &mut Run) -> Result<()> {
    add_replicas(run, AWAY.len())?;
    for (at, to) in [(0, AWAY), (1, HOME), (4, AWAY)] {
        run.admin.switch(&run.cluster, at, &to);
        expect_writes(run, SECOND * 8, SECOND)?;
        ensure!(
            run.admin.voters() == BTreeSet::from(to),
            "{:?} vote",
            run.admin.voters()
        );
        run.expect_all_to_serve()?;
    }
    Ok(())
}

/// The link fails at each step of a switch, for longer than the switch waits. It is then finished or undone in turn.
pub fn cut_during_switch(run: &mut Run) -> Result<()> {
    add_replicas(run, AWAY.len())?;
    for step in 0..12 {
        run.admin.switch(&run.cluster, 0, &AWAY);
        run.wait(SECOND / 5 * step)?;
        run.set_faults(vec![cut_regions()]);
        run.wait(SECOND * 17)?;
        run.set_faults(Vec::new());
        run.expect_all_to_serve()?;
        if step % 2 == 0 {
            switch(run, 4, AWAY)?;
        }
        switch(run, 1, HOME)?;
    }
    Ok(())
}

/// The administrator leaves a switch at each of its steps, and at once asks for the way back.
pub fn undo_beside_switch(run: &mut Run) -> Result<()> {
    add_replicas(run, AWAY.len())?;
    for step in 1..10 {
        let first = run.admin.switch(&run.cluster, 0, &AWAY);
        run.wait(SECOND / 5 * step)?;
        first.context("m0 does not run")?.abort();
        switch(run, step as usize % 2, HOME)?;
        run.wait(SECOND * 8)?;
        ensure!(
            run.admin.voters() == BTreeSet::from(HOME),
            "{:?} vote",
            run.admin.voters()
        );
    }
    Ok(())
}

pub fn unlinked_targets(run: &mut Run) -> Result<()> {
    add_replicas(run, AWAY.len())?;
    run.set_faults(vec![Fault::Links(LinkFault::Cut, pairs(&[4, 5]))]);
    run.wait(SECOND * 3)?;
    let refused = try_switch(run, 0, &AWAY)?;
    ensure!(
        matches!(refused, Err(SwitchError::NoLink(..))),
        "{refused:?}"
    );
    run.set_faults(Vec::new());
    switch(run, 0, AWAY)
}

/// m2 has the highest priority, but could not lead m0 or m1.
pub fn preferred_member_is_cut(run: &mut Run) -> Result<()> {
    run.set_faults(vec![killed(2)]);
    run.admin.resign(&run.cluster);
    run.wait(SECOND * 3)?;
    run.set_faults(vec![Fault::Links(LinkFault::Cut, pairs(&[0, 2]))]);
    expect_to_lead(run, 1)?;
    run.set_faults(Vec::new());
    run.wait(SECOND * 15)?;
    expect_to_lead(run, 2)
}

pub fn replica_lags(run: &mut Run) -> Result<()> {
    add_replicas(run, 1)?;
    let lag = |run: &Run| {
        let lag = run.cluster.machines[3].ask(|node| node.report_of(node.member_id())?.lag);
        lag.flatten().context("no lag")
    };
    ensure!(lag(run)? < SECOND, "{:?}", lag(run));
    run.set_faults(vec![cut_regions()]);
    expect_writes(run, SECOND * 10, SECOND)?;
    ensure!(
        (SECOND * 10..SECOND * 11).contains(&lag(run)?),
        "{:?}",
        lag(run)
    );
    let refused = try_switch(run, 0, &[1, 2, 3])?;
    ensure!(
        matches!(refused, Err(SwitchError::NotReady(_))),
        "{refused:?}"
    );
    run.set_faults(Vec::new());
    run.wait(SECOND * 5)?;
    ensure!(lag(run)? < SECOND, "{:?}", lag(run));
    Ok(())
}

/// The reads of the followers and the renewals of leases are under way beside those of the leader.
pub fn far_reads(run: &mut Run) -> Result<()> {
    let began = now();
    run.wait(SECOND * 10)?;
    let reads = run.load.calls_on(0, began).filter(|call| is_read(call));
    let longest = reads
        .map(|call| Duration::from_nanos(call.ret - call.call))
        .max();
    let limit = run.cluster.weather.round_trip(0, 1) * 5 / 4;
    ensure!(
        longest.is_some_and(|it| it < limit),
        "a read took {longest:?}"
    );
    Ok(())
}

/// A new leader needs one round trip to be confirmed, and one to commit. It needs none to connect.
pub fn far_successors(run: &mut Run) -> Result<()> {
    let limit = run.cluster.weather.round_trip(0, 1) * 5 / 2;
    let ends: [fn(&mut Run, usize); 3] = [
        |run, _| run.admin.resign(&run.cluster),
        |run, old| run.admin.move_leader(&run.cluster, (old + 2) % HOME.len()),
        |run, old| run.set_faults(vec![killed(old)]),
    ];
    for end_leader in ends {
        run.wait(SECOND * 2)?;
        let old = run.cluster.leader().context("no leader")?;
        end_leader(run, old);
        let successor = |run: &Run| run.cluster.leader().filter(|new| *new != old);
        run.run_until(SECOND * 5, |run| successor(run).is_some())?;
        let new = successor(run).context("no successor")?;
        expect_put(run, new, limit)?;
    }
    run.set_faults(Vec::new());
    Ok(())
}

/// m0 and m2 share a region.
pub fn nearest_successor(run: &mut Run) -> Result<()> {
    for (leader, nearest) in [(0, 2), (2, 0), (0, 2), (2, 0)] {
        lead(run, leader)?;
        run.admin.resign(&run.cluster);
        run.wait(SECOND)?;
        ensure!(
            run.cluster.leader() == Some(nearest),
            "{:?} leads",
            run.cluster.leader()
        );
    }
    Ok(())
}

/// m2 has the highest priority, but an administrator has chosen m0.
pub fn priorities(run: &mut Run) -> Result<()> {
    expect_to_lead(run, 0)?;
    for restarted in [0, 2, 2] {
        run.set_faults(vec![killed(restarted)]);
        run.wait(SECOND * 2)?;
        run.set_faults(Vec::new());
        run.wait(SECOND * 15)?;
        expect_to_lead(run, 2)?;
    }
    Ok(())
}

/// m2 has the highest priority, and dies whenever it leads.
pub fn preferred_member_fails(run: &mut Run) -> Result<()> {
    run.admin.resign(&run.cluster);
    let (end, mut deaths) = (now() + SECOND * 240, 0);
    while now() < end && run.run_until(end - now(), |run| run.cluster.leader() == Some(2))? {
        deaths += 1;
        run.set_faults(vec![killed(2)]);
        run.wait(SECOND)?;
        run.set_faults(Vec::new());
    }
    ensure!((3..=9).contains(&deaths), "m2 has led {deaths} times");
    Ok(())
}

fn expect_to_lead(run: &mut Run, host: usize) -> Result<()> {
    let term = run.cluster.term();
    run.wait(SECOND * 20)?;
    let (leader, terms) = (run.cluster.leader(), run.cluster.term() - term);
    ensure!(
        (leader, terms) == (Some(host), 0),
        "{leader:?} leads after {terms} more terms"
    );
    Ok(())
}

fn add_replicas(run: &mut Run, count: usize) -> Result<()> {
    // A member accepts a change only after it has reached the others for a while.
    run.wait(SECOND * 5)?;
    for _ in 0..count {
        run.admin.add_replica(&run.cluster);
        run.wait(SECOND * 2)?;
        run.expect_all_to_serve()?;
    }
    ensure!(
        run.admin.members().len() == HOME.len() + count,
        "a replica was refused"
    );
    Ok(())
}

fn try_switch(run: &mut Run, at: usize, to: &[usize]) -> Result<Result<(), SwitchError>> {
    let task = run
        .admin
        .switch(&run.cluster, at, to)
        .context("the member does not run")?;
    run.run_until(SECOND * 30, |_| task.is_finished())?;
    Ok(task.now_or_never().context("the switch has not ended")??)
}

fn switch(run: &mut Run, at: usize, to: [usize; 3]) -> Result<()> {
    try_switch(run, at, &to)??;
    ensure!(
        run.admin.voters() == BTreeSet::from(to),
        "{:?} vote",
        run.admin.voters()
    );
    Ok(())
}

fn cut_regions() -> Fault {
    let mut links = pairs(&[HOME, AWAY].concat());
    links.retain(|(from, to)| HOME.contains(from) != HOME.contains(to));
    Fault::Links(LinkFault::Cut, links)
}

fn killed(host: usize) -> Fault {
    Fault::Hosts(HostFault::Power(Power::Killed), vec![host])
}
