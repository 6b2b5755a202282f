//! The steps that end a member: a killed leader, a restart, and a replacement.

use anyhow::Result;
use mainstay_harness::ports::free_port;

use super::steps::Run;
use super::updates::Updates;
use super::{Step, block_on, machine, timed};

/// The updates per second during a fault.
const RATE: u32 = 1000;
/// This many updates are acknowledged before a fault, and after each part of it.
const UPDATES_BETWEEN: u64 = 1000;

pub fn kill_leader(run: &mut Run<'_>) -> Result<()> {
    let Run {
        members,
        figures,
        pods,
        ledger,
        ..
    } = run;
    members.put_leader_first()?;
    let updates = Updates::new(pods, members.urls())
        .at_rate(RATE)
        .with_failover();
    let (outcome, seconds) = updates.during(ledger, |progress| {
        progress.wait_for_more(UPDATES_BETWEEN)?;
        members.kill(0)?;
        progress.wait_for_more(UPDATES_BETWEEN)?;
        let seconds = timed(|| members.start_and_read(0))?;
        progress.wait_for_more(UPDATES_BETWEEN)?;
        Ok(seconds)
    })?;
    figures.time(
        "killed leader: longest pause of writes, s",
        outcome.longest_pause.as_secs_f64(),
    );
    figures.time("killed leader: from its start until it serves, s", seconds);
    members.wait_until_idle()
}

/// Restarts a follower, or the only member: once without its files in the page cache, and once with them.
pub fn restart(run: &mut Run<'_>) -> Result<()> {
    run.members.put_leader_first()?;
    let member = run.members.last_index();
    let (traffic, data) = (run.traffic(member), run.members.list[member].data());
    let Run {
        members,
        figures,
        options,
        ..
    } = run;
    figures.time("stop, s", timed(|| members.stop(member))?);
    machine::drop_from_page_cache(&data)?;
    figures.time(
        "start without page cache, s",
        timed(|| members.start_and_read(member))?,
    );
    if options.runs(Step::List) {
        figures.rate(
            "first `RangeStream` after that start, objects/s",
            block_on(traffic.list_as_stream())?,
        );
        machine::drop_from_page_cache(&data)?;
        figures.rate(
            "list without page cache, objects/s",
            block_on(traffic.list_in_pages())?,
        );
        members.stop(member)?;
        members.start_and_read(member)?;
        figures.rate(
            "first `RangeStream` after a start with page cache, objects/s",
            block_on(traffic.list_as_stream())?,
        );
    }
    Ok(())
}

/// Removes a follower and deletes its data. Then adds an empty member, under updates.
pub fn replace(run: &mut Run<'_>) -> Result<()> {
    let Run {
        members,
        figures,
        pods,
        ledger,
        ..
    } = run;
    members.put_leader_first()?;
    members.remove_last()?;
    let (updates, port) = (
        Updates::new(pods, members.urls()).at_rate(RATE),
        free_port()?,
    );
    let (outcome, seconds) = updates.during(ledger, |progress| {
        progress.wait_for_more(UPDATES_BETWEEN)?;
        let seconds = members.add(port, port)?;
        progress.wait_for_more(UPDATES_BETWEEN)?;
        Ok(seconds)
    })?;
    figures.time(
        "replaced member: from its start until it serves, s",
        seconds,
    );
    figures.time(
        "replaced member: longest pause of writes, s",
        outcome.longest_pause.as_secs_f64(),
    );
    members.wait_until_idle()
}
