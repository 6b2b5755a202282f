//! Kills in the five steps of `migrate switch`, and what a user does afterwards.

use anyhow::{Result, ensure};
use rand::RngExt;

use super::{
    command::{Command, STOP_WAITS},
    gate::{Direction, Hold},
    pair::Pair,
    plan::{Step, Victim, Way},
};

const UNSEEN: &str = "has not seen the source stop";

fn heading(step: Step) -> String {
    format!("step {step} of 5:")
}

pub fn any_direction(pair: &mut Pair) -> Direction {
    if pair.random.random() {
        Direction::Requests
    } else {
        Direction::Responses
    }
}

/// Starts a switch, and keeps it in the step. In step 4 the stop command does that, and otherwise the gate.
pub async fn start_held(pair: &mut Pair, step: Step, direction: Direction) -> Result<Command> {
    let hold = (step != 4).then(|| Hold::new(&heading(step), direction));
    let mut switch = pair.command("switch", hold).await?;
    if step >= 4 {
        switch.wait_for(STOP_WAITS).await?;
        pair.ensure_refuses_writes(&pair.source).await?;
    }
    if step == 5 {
        pair.source.stop_etcd()?;
        switch.confirm_stop()?;
    }
    if step != 4 {
        switch.wait_until_held().await?;
    }
    Ok(switch)
}

/// Fails unless the output of the command shows that the kill was in the step.
async fn kill_in(
    pair: &mut Pair,
    step: Step,
    victim: Victim,
    direction: Direction,
) -> Result<Command> {
    let mut switch = start_held(pair, step, direction).await?;
    pair.kill(victim, &mut switch, &format!("step {step}"))
        .await?;
    let is_late = switch.has_said(&heading(step + 1))? || switch.has_said("has opened at")?;
    ensure!(
        switch.has_said(&heading(step))? && !is_late,
        "the kill has missed its step; {}",
        switch.tail()
    );
    if victim != Victim::Command {
        switch.gate.release();
    }
    Ok(switch)
}

/// Stops etcd if the switch asks for that. Returns whether the switch succeeds.
pub async fn let_open(pair: &mut Pair, switch: &mut Command) -> Result<bool> {
    if switch.reaches(STOP_WAITS).await? {
        pair.source.stop_etcd()?;
        switch.confirm_stop()?;
    }
    switch.end().await
}

/// Only step 1 may fail because a leader dies: it has changed nothing, and refuses an etcd with a dead member.
async fn survives(pair: &mut Pair, switch: &mut Command, step: Step) -> Result<bool> {
    if step <= 2 && pair.source.is_host() && !pair.has_turned {
        // The first standby of a cluster needs the formats of all members.
        pair.source.recover().await?;
    }
    let survives = switch.reaches(STOP_WAITS).await?;
    if !survives {
        ensure!(
            step == 1,
            "the switch has not survived an election; {}",
            switch.tail()
        );
        pair.note(&format!("  {:.110}", switch.last_line()));
    }
    Ok(survives)
}

pub async fn kill_and_cancel(pair: &mut Pair, step: Step, victim: Victim) -> Result<()> {
    let direction = any_direction(pair);
    let mut switch = kill_in(pair, step, victim, direction).await?;
    let is_fenced = victim != Victim::Command && survives(pair, &mut switch, step).await?;
    if is_fenced {
        switch.refuse("the stop command has failed").await?;
    }
    pair.recover().await?;
    if is_fenced && victim == Victim::SourceLeader && pair.source.is_etcd {
        switch.wait_for("etcd stays fenced").await?;
        pair.ensure_refuses_writes(&pair.source).await?;
    } else if is_fenced {
        switch.wait_for("the fence is lifted").await?;
        pair.ensure_only_source_writes().await?;
    }
    pair.command("cancel", None).await?.succeed().await?;
    pair.ensure_only_source_writes().await
}

pub async fn kill_and_resume(pair: &mut Pair, step: Step) -> Result<()> {
    kill_in(pair, step, Victim::Command, Direction::Requests).await?;
    pair.ensure_refuses_writes(&pair.target).await
}

pub async fn kill_and_open(pair: &mut Pair, step: Step, victim: Victim) -> Result<()> {
    let has_opened = (step, victim) == (5, Victim::Command);
    let direction = if has_opened {
        Direction::Responses
    } else {
        any_direction(pair)
    };
    let mut switch = kill_in(pair, step, victim, direction).await?;
    if has_opened {
        pair.wait_for_writes().await?;
        switch = pair.command("switch", None).await?;
        switch.wait_for("has opened in an earlier switch").await?;
    } else if victim == Victim::Command || !survives(pair, &mut switch, step).await? {
        pair.recover().await?;
        switch = pair.command("switch", None).await?;
    }
    ensure!(
        let_open(pair, &mut switch).await?,
        "the switch has failed; {}",
        switch.tail()
    );
    if pair.source.is_etcd {
        pair.target.recover().await
    } else {
        pair.recover().await
    }
}

pub async fn stop_unseen(pair: &mut Pair, step: Step, way: Way) -> Result<()> {
    kill_in(pair, step, Victim::Command, Direction::Requests).await?;
    pair.source.stop_etcd()?;
    pair.command("switch", None).await?.refuse(UNSEEN).await?;
    pair.ensure_refuses_writes(&pair.target).await?;
    match way {
        Way::StartEtcd => {
            pair.note("  etcd is dead too, and a new switch refuses: starting etcd");
            pair.recover().await?;
            pair.ensure_refuses_writes(&pair.source).await
        }
        Way::ForceOpen => {
            pair.note("  etcd is dead too, and a new switch refuses: `migrate open --force`");
            pair.command("open", None).await?.succeed().await
        }
    }
}
