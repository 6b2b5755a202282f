//! `cargo xtask check` and `cargo xtask test`: run the suites of `suites.rs` side by side, each within its time limit.

mod part;
mod plan;
mod record;
mod report;
mod schedule;
mod steps;
mod usage;

use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant, SystemTime};
use std::{fs, iter, thread};

use anyhow::{Context, Result, bail, ensure};
use mainstay_harness::interrupt;
use xtask::{cache, paths, setup};

use self::part::Part;
use self::plan::Plan;
use self::record::Record;
use self::report::Row;
use self::schedule::{Outcome, Schedule};
use self::usage::{Meter, Usage};
use crate::suites::{CHECK, Tier};

/// More suites at once would run out of ports.
const MOST_CORES: usize = 4;
/// How long the machine is watched before one more suite may start.
const WATCH_TIME: Duration = Duration::from_secs(2);
/// One more suite starts if the cores together were idle for this share of that time.
const SPARE_CORES: f64 = 0.4;

#[derive(clap::Args)]
#[group(id = "tier", multiple = false)]
pub struct TierFlags {
    /// The suites of `.ci/run`: also the lints, the comparisons with etcd, and planted faults
    #[arg(long)]
    ci: bool,
    /// All that a change must pass: also upgrades, the manual, more faults, and the operator on a real node
    #[arg(long)]
    full: bool,
    /// Every suite, in its long form; takes hours
    #[arg(long)]
    all: bool,
}

impl TierFlags {
    fn tier(&self) -> Option<Tier> {
        let flags = [
            (self.ci, Tier::Ci),
            (self.full, Tier::Full),
            (self.all, Tier::All),
        ];
        flags
            .into_iter()
            .find_map(|(is_set, tier)| is_set.then_some(tier))
    }
}

#[derive(clap::Args)]
pub struct Options {
    #[command(flatten)]
    tier: TierFlags,
    /// Leave out the suites of the tiers before this one
    #[arg(long, requires = "tier", conflicts_with = "only")]
    rest: bool,
    /// Run only one of several parts of about the same length, such as 2/6
    #[arg(long, value_name = "NUMBER/COUNT")]
    part: Option<Part>,
    /// Run only these suites, and the builds that they need
    #[arg(long, value_delimiter = ',', value_name = "NAME,...")]
    only: Vec<String>,
    /// Run only the suites that did not pass in the last run, in the same form
    #[arg(long, conflicts_with_all = ["tier", "only", "part", "rest"])]
    failed: bool,
    /// Fail if a test is skipped, for example without root or without the git history
    #[arg(long, overrides_with = "no_skip")]
    no_skip: bool,
}

pub fn check() -> Result<()> {
    let _lock = cache::lock("test")?;
    let names = CHECK.map(str::to_owned);
    execute(&Plan::new(Tier::Test, &names, plan::is_met)?, false)
}

/// `cargo xtask setup`.
pub fn install_tools(flags: &TierFlags) -> Result<()> {
    let plan = Plan::new(flags.tier().unwrap_or(Tier::Full), &[], plan::is_met)?;
    setup::install_missing(&plan.tools())?;
    println!("setup: all tools are installed");
    Ok(())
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
        let tier = options.tier.tier().unwrap_or(Tier::Test);
        let mut chosen = plan::choose(tier, &options.only)?;
        if options.rest {
            chosen.retain(|suite| suite.tier == tier);
        }
        if let Some(part) = options.part {
            chosen = part.of(chosen);
            ensure!(
                !chosen.is_empty(),
                "this part has no suite; use fewer parts"
            );
        }
        Plan::of(tier, &chosen, plan::is_met)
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
    if (no_skip || plan.suites.is_empty())
        && let Some((suite, requirement)) = plan.skipped.first()
    {
        bail!(
            "the suite {} needs {}",
            suite.name,
            report::describe(*requirement)
        );
    }
    // A run that is refused here leaves the record alone.
    setup::install_missing(&plan.tools())?;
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
    let begin = Instant::now();
    let (rows, tests) = run_suites(plan, &mut record, &folder, no_skip)?;
    report::print(plan, &rows, begin.elapsed(), tests, no_skip)
}

/// Returns a row for each suite that was started, and the usage of the machine after the builds.
fn run_suites(
    plan: &Plan,
    record: &mut Record,
    folder: &Path,
    no_skip: bool,
) -> Result<(Vec<Row>, Usage)> {
    let cores = thread::available_parallelism()?.get().min(MOST_CORES);
    let mut schedule = Schedule::new(&plan.suites, cores);
    let new_seed = new_seed(plan.tier)?;
    let begin = Instant::now();
    let (mut since_builds, mut watch) = (Meter::start()?, Meter::start()?);
    let mut rows = Vec::new();
    let (sender, ended) = channel();
    thread::scope(|scope| {
        loop {
            let mut starting = Vec::new();
            if !interrupt::requested() {
                starting.extend(iter::from_fn(|| schedule.start_next()));
                let usage = watch.read()?;
                let is_watched = usage.elapsed >= WATCH_TIME;
                if is_watched && usage.idle > usage.elapsed.mul_f64(SPARE_CORES) {
                    starting.extend(schedule.start_extra());
                }
                if is_watched || !starting.is_empty() {
                    watch = Meter::start()?;
                }
            }
            for suite in starting {
                let (sender, start) = (sender.clone(), begin.elapsed());
                // The receiver outlives all threads, so sending cannot fail.
                scope.spawn(move || {
                    let row = steps::run(suite, new_seed, start, folder);
                    sender.send(row).is_ok()
                });
            }
            if !schedule.is_running() {
                return Ok((rows, since_builds.read()?));
            }
            let row: Row = match ended.recv_timeout(WATCH_TIME) {
                Err(RecvTimeoutError::Timeout) => continue,
                row => row?,
            };
            if schedule.is_building() {
                since_builds = Meter::start()?;
            }
            schedule.end(row.suite.name, row.outcome);
            if row.outcome == Outcome::Passed && (!no_skip || row.skipped.is_empty()) {
                record.open.retain(|name| name != row.suite.name);
                record.write(folder)?;
            }
            rows.push(row);
        }
    })
}

/// Only `--all` searches with a new seed. The other tiers are gates, and repeat their random choices.
fn new_seed(tier: Tier) -> Result<Option<u64>> {
    if tier != Tier::All {
        return Ok(None);
    }
    let seed = SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
    println!("the seed of this run is {seed}");
    Ok(Some(seed))
}
