//! `cargo xtask check` and `cargo xtask test`: run the suites of `suites.rs` side by side, each within its time limit.

mod plan;
mod record;
mod report;
mod schedule;
mod steps;

use std::path::{Path, PathBuf};
use std::sync::mpsc::channel;
use std::time::Instant;
use std::{fs, thread};

use anyhow::{Context, Result, bail};
use mainstay_harness::interrupt;
use xtask::setup::{self, Tool};
use xtask::{cache, paths};

use self::plan::Plan;
use self::record::Record;
use self::report::Row;
use self::schedule::{Outcome, Schedule};
use crate::suites::Tier;

/// More suites at once would run out of ports.
const MOST_CORES: usize = 6;
/// A case of the long forms slows a disk down with it.
const STRACE: Tool = Tool::new("strace", "strace", || setup::runs("strace -V"));

#[derive(clap::Args)]
pub struct Options {
    /// Run every suite, in its long form; takes hours
    #[arg(long)]
    all: bool,
    /// Run only these suites, and the builds that they need
    #[arg(long, value_delimiter = ',', value_name = "NAME,...")]
    only: Vec<String>,
    /// Run only the suites that did not pass in the last run, in the same form
    #[arg(long, conflicts_with_all = ["all", "only"])]
    failed: bool,
    /// Fail if a test is skipped, for example without root or without the git history
    #[arg(long)]
    no_skip: bool,
}

pub fn check() -> Result<()> {
    let _lock = cache::lock("test")?;
    execute(&Plan::new(Tier::Check, &[], plan::is_met)?, false)
}

pub fn run(options: &Options) -> Result<()> {
    // Two runs would share their programs, their logs and the node.
    let _lock = cache::lock("test")?;
    let plan = if options.failed {
        let last_run = Record::read(&folder()?)?;
        if last_run.open.is_empty() {
            println!("all suites of the last run passed");
            return Ok(());
        }
        Plan::new(last_run.tier, &last_run.open, plan::is_met)?
    } else {
        let tier = if options.all { Tier::All } else { Tier::Test };
        Plan::new(tier, &options.only, plan::is_met)?
    };
    execute(&plan, options.no_skip)
}

/// The folder of the logs and of the record of the last run.
fn folder() -> Result<PathBuf> {
    let folder = paths::cache()?.join("test");
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    Ok(folder)
}

fn execute(plan: &Plan, no_skip: bool) -> Result<()> {
    if no_skip && let Some((suite, requirement)) = plan.skipped.first() {
        bail!(
            "the suite {} needs {}",
            suite.name,
            report::describe(*requirement)
        );
    }
    let folder = folder()?;
    let mut record = Record::of(plan);
    // Without an earlier record, there is nothing to keep.
    if !plan.is_whole
        && let Ok(earlier) = Record::read(&folder)
    {
        record.keep_open(earlier);
    }
    record.write(&folder)?;
    interrupt::listen()?;
    if plan.needs_test_tools() {
        setup::check_tools()?;
    } else {
        setup::check_unit_test_tools()?;
    }
    if plan.tier == Tier::All {
        setup::install_missing(vec![&STRACE])?;
    }
    let begin = Instant::now();
    let rows = run_suites(plan, &mut record, &folder, no_skip)?;
    report::print(plan, &rows, begin.elapsed(), no_skip)
}

/// Returns a row for each suite that was started.
fn run_suites(plan: &Plan, record: &mut Record, folder: &Path, no_skip: bool) -> Result<Vec<Row>> {
    let cores = thread::available_parallelism()?.get().min(MOST_CORES);
    let mut schedule = Schedule::new(&plan.suites, u32::try_from(cores)?);
    let begin = Instant::now();
    let mut rows = Vec::new();
    let (sender, ended) = channel();
    thread::scope(|scope| {
        loop {
            while !interrupt::requested()
                && let Some(suite) = schedule.start_next()
            {
                let sender = sender.clone();
                let start = begin.elapsed();
                // The receiver outlives all threads, so sending cannot fail.
                scope.spawn(move || sender.send(steps::run(suite, start, folder)).is_ok());
            }
            if !schedule.is_running() {
                return Ok(rows);
            }
            let row: Row = ended.recv()?;
            schedule.end(row.suite.name, row.outcome);
            if row.outcome == Outcome::Passed && (!no_skip || row.skipped.is_empty()) {
                record.open.retain(|name| name != row.suite.name);
                record.write(folder)?;
            }
            rows.push(row);
        }
    })
}
