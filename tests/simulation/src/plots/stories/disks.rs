//! The stories about slow and hung disks.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_raft::Node;

use super::{SECOND, bulk, expect_writes};
use crate::run::Run;
use crate::weather::faults::{Fault, HostFault};
use crate::weather::{HUNG, Power};

pub fn slow_votes(run: &mut Run, sync_delay: Duration, gap_max: Duration) -> Result<()> {
    let slow = Fault::Hosts(HostFault::Sync(sync_delay), vec![0, 1, 2]);
    run.set_faults(vec![
        slow,
        Fault::Hosts(HostFault::Power(Power::Killed), vec![0]),
    ]);
    run.load.patience = sync_delay * 10;
    expect_writes(run, gap_max * 2, gap_max)
}

/// A member that starts must publish its name, although every write needs more than five timeouts.
pub fn start_with_slow_disks(run: &mut Run) -> Result<()> {
    run.set_faults(vec![Fault::Hosts(
        HostFault::Sync(SECOND * 6),
        vec![0, 1, 2],
    )]);
    let publish = |node: Node| async move { node.publish("m1".to_owned(), Vec::new()).await };
    let task = run.cluster.machines[1]
        .spawn(publish)
        .context("m1 does not run")?;
    let has_ended = run.run_until(SECOND * 60, |_| task.is_finished())?;
    ensure!(has_ended, "m1 still waits for its own entry");
    Ok(())
}

/// A successor asks twice for each vote. Nobody may start an election while it still saves its own.
pub fn hand_overs_with_slow_disks(run: &mut Run) -> Result<()> {
    run.set_faults(vec![Fault::Hosts(
        HostFault::Sync(SECOND * 5 / 2),
        vec![0, 1, 2],
    )]);
    for host in [1, 2, 0] {
        let term = run.cluster.term();
        run.admin.move_leader(&run.cluster, host);
        run.wait(SECOND * 30)?;
        let terms = run.cluster.term() - term;
        ensure!(terms <= 1, "the hand-over to m{host} took {terms} terms");
    }
    Ok(())
}

/// Every run checks the bounds of log and store.
pub fn flood(run: &mut Run, fault: HostFault, compresses: bool) -> Result<()> {
    run.set_faults(vec![Fault::Hosts(fault, vec![0])]);
    run.write(bulk(0, 100, 1 << 20, compresses), SECOND * 20)
}

pub fn hung_flush_hands_over(run: &mut Run) -> Result<()> {
    run.set_faults(vec![Fault::Hosts(HostFault::Flush(HUNG), vec![0])]);
    run.load.add(bulk(1, 40, 1 << 20, true));
    expect_writes(run, SECOND * 15, SECOND * 4)
}
