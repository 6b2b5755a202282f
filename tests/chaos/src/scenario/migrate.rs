//! Live migration: the clients use both clusters as one history, while the command and the leaders are killed.
//!
//! Read next: `plan` for what a run does, `follow` and `switch` for the kills, and `gate` for how a kill hits its step.

mod command;
mod follow;
mod gate;
mod pair;
mod plan;
mod planted;
mod races;
mod side;
mod switch;

use std::{
    env,
    fmt::Write,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context;
use xtask::peers;

use self::{
    pair::Pair,
    plan::{Act, Move, Plan},
};
use super::{Case, scenario, side_by_side};
use crate::{
    lock::Lock,
    options::{Flags, Options},
    tally::Tally,
};

/// For anything that must happen. Only a hang reaches it.
const LIMIT: Duration = Duration::from_secs(120);
/// Each run has six members.
const JOBS_MAX: u32 = 2;

pub fn cases(_: &Flags) -> Vec<Case> {
    vec![
        scenario("moves from etcd", async |options, tally| {
            kills(options, &[Move::EtcdToCluster, Move::EtcdToStore], tally).await
        }),
        scenario("moves of a store", async |options, tally| {
            kills(options, &[Move::StoreToStore], tally).await
        }),
        scenario("planted faults of a switch", planted::run),
    ]
}

fn find_etcd() -> anyhow::Result<PathBuf> {
    let folder = match env::var_os("MAINSTAY_PEERS") {
        Some(folder) => folder.into(),
        None => peers::ensure(peers::ETCD)?,
    };
    Ok(folder.join("etcd"))
}

async fn kills(options: &Options, kinds: &[Move], tally: &mut Tally) -> anyhow::Result<()> {
    let etcd = find_etcd()?;
    let mut options = options.clone();
    options.flags.jobs = options.flags.jobs.min(JOBS_MAX);
    let mut plans = if options.flags.long {
        plan::long()
    } else {
        plan::short(options.seed)
    };
    plans.retain(|plan| kinds.contains(&plan.kind));
    side_by_side::run(&options, &plans, tally, async |options, plan, tally| {
        run(options, &etcd, plan, tally).await
    });
    Ok(())
}

/// Returns a line for each kill and race.
async fn run(
    options: &Options,
    etcd: &Path,
    plan: &Plan,
    tally: &mut Tally,
) -> anyhow::Result<String> {
    let mut pair = Pair::start(options, etcd, plan.kind, 3).await?;
    let mut lock = Lock::take(&mut pair.session, LIMIT).await?;
    let moved = perform(&mut pair, plan).await;
    let mut report = String::new();
    for line in &pair.report {
        write!(report, "\n          {line}")?;
    }
    if tally.outcome("the data has moved", moved) {
        tally.outcome("the holder has kept the lock", lock.ensure_held().await);
        tally.outcome(
            "the rival gets the lock after its release",
            lock.pass_on(true).await,
        );
        let history = pair.finish(tally).await?.history;
        write!(
            report,
            "\n          checked: {} responses, {} watches",
            history.answered().count(),
            history.watchers.len()
        )?;
    }
    Ok(report)
}

async fn perform(pair: &mut Pair, plan: &Plan) -> anyhow::Result<()> {
    let mut first = Some(
        follow::copy(pair, &plan.victims_of_run)
            .await
            .context("the first copy")?,
    );
    for acts in &plan.switches {
        let (run, victims) = match first.take() {
            Some(run) => (run, plan.victims_of_run.as_slice()),
            None => (pair.command("run", None).await?, [].as_slice()),
        };
        let mut run = follow::follow(pair, run, victims)
            .await
            .context("following")?;
        for act in acts {
            run.ensure_running()?;
            let done = match *act {
                Act::KillAndCancel(step, victim) => {
                    switch::kill_and_cancel(pair, step, victim).await
                }
                Act::KillAndResume(step) => switch::kill_and_resume(pair, step).await,
                Act::KillAndOpen(step, victim) => switch::kill_and_open(pair, step, victim).await,
                Act::StopUnseen(step, way) => switch::stop_unseen(pair, step, way).await,
                Act::Cancel(step) => races::cancel(pair, step).await,
                Act::TwoSwitches(step) => races::two_switches(pair, step).await,
            };
            done.with_context(|| format!("{act:?}"))?;
        }
        run.succeed().await?;
        races::late_cancel(pair).await?;
        pair.turn();
        pair.ensure_only_source_writes().await?;
    }
    Ok(())
}
