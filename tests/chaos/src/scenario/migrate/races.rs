//! Two commands at once. There must never be two copies that take writes.

use anyhow::{Result, ensure};

use super::{
    command::STOP_WAITS,
    gate::{Direction, Hold},
    pair::Pair,
    plan::Step,
    switch::{any_direction, let_open, start_held},
};

/// The stop command succeeds, but only after `cancel` has ended. So the standby must stay closed.
pub async fn cancel(pair: &mut Pair, step: Step) -> Result<()> {
    let mut switch = start_held(pair, step, Direction::Requests).await?;
    let mut cancel = pair
        .command("cancel", Some(Hold::new("", Direction::Requests)))
        .await?;
    cancel.wait_until_held().await?;
    cancel.gate.release();
    // In step 5, the request that opens the standby arrives after `cancel`. `late_cancel` has the other order.
    if step < 5 {
        switch.gate.release();
    }
    let is_cancelled = cancel.end().await?;
    switch.gate.release();
    ensure!(
        !let_open(pair, &mut switch).await?,
        "a cancelled switch has succeeded; {}",
        switch.tail()
    );
    pair.note(&format!(
        "step {step}: cancel beside the switch: {:.80}",
        cancel.last_line()
    ));
    pair.recover().await?;
    if !is_cancelled {
        cancel.refuse("the standby will not open").await?;
        pair.command("cancel", None).await?.succeed().await?;
    }
    pair.ensure_only_source_writes().await
}

pub async fn late_cancel(pair: &mut Pair) -> Result<()> {
    pair.command("cancel", None)
        .await?
        .refuse("the target has served clients")
        .await
}

pub async fn two_switches(pair: &mut Pair, step: Step) -> Result<()> {
    let direction = any_direction(pair);
    let mut switches = [
        start_held(pair, step, direction).await?,
        start_held(pair, step, direction).await?,
    ];
    switches.iter().for_each(|switch| switch.gate.release());
    for switch in &mut switches {
        switch.reaches(STOP_WAITS).await?;
    }
    pair.source.stop_etcd()?;
    for switch in &mut switches {
        switch.confirm_stop()?;
    }
    let [first, second] = &mut switches;
    let (first_opens, second_opens) = (first.end().await?, second.end().await?);
    ensure!(
        first_opens != second_opens,
        "exactly one switch must succeed; {}\n{}",
        first.tail(),
        second.tail()
    );
    let winner = if first_opens { "first" } else { "second" };
    pair.note(&format!(
        "step {step}: two switches, and the {winner} succeeds"
    ));
    Ok(())
}
