//! Runs many seeds.

use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{SystemTime, UNIX_EPOCH};
use std::{env, thread};

use anyhow::{Context, Result, anyhow};

use crate::planted;
use crate::plots::stories;
use crate::seed::{Case, Summary};

/// One of this many seeds runs twice, and must have the same trace.
const REPEAT_INTERVAL: u64 = 20;
/// Each planted fault must be found with the seeds from 1 to this one.
const PLANTED_SEEDS: u64 = 200;

#[derive(clap::Args)]
pub struct Options {
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    #[arg(long, default_value_t = 1)]
    start_seed: u64,
    /// Takes the first seed from the clock.
    #[arg(long, conflicts_with = "start_seed")]
    new: bool,
    /// How many seeds run at the same time. Default: the number of cores.
    #[arg(long)]
    jobs: Option<usize>,
}

/// Why a seed has failed.
struct Failure(String);

/// True if all seeds pass.
pub fn run(options: &Options) -> Result<bool> {
    let first = match options.new {
        true => u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?,
        false => options.start_seed,
    };
    let taken = AtomicU64::new(0);
    let work = || -> Result<Vec<Summary>> {
        let mut passed = Vec::new();
        loop {
            let number = taken.fetch_add(1, Relaxed);
            if number >= options.seeds {
                return Ok(passed);
            }
            let seed = first.wrapping_add(number);
            match run_and_repeat(seed)? {
                Ok(summary) => passed.push(summary),
                Err(Failure(reason)) => {
                    let command = Case::of(seed).replay_command();
                    println!("seed {seed} failed {reason}\n  replay: {command}");
                }
            }
        }
    };
    let jobs = options.jobs.unwrap_or_else(mainstay_threads::cores);
    let passed = thread::scope(|scope| -> Result<Vec<Summary>> {
        let mut passed = Vec::new();
        for job in Vec::from_iter((0..jobs).map(|_| scope.spawn(work))) {
            passed.extend(job.join().map_err(|_| anyhow!("a job has panicked"))??);
        }
        Ok(passed)
    })?;
    let hours = passed.iter().map(|it| it.simulated_seconds).sum::<f64>() / 3600.0;
    let cpu_minutes = passed.iter().map(|it| it.cpu_seconds).sum::<f64>() / 60.0;
    let failed = options.seeds - passed.len() as u64;
    println!(
        "seeds from {first}: {} passed, {failed} failed; {hours:.1} simulated hours, {:.2} for each minute of one core",
        passed.len(),
        hours / cpu_minutes
    );
    Ok(failed == 0)
}

/// True if all stories pass.
pub fn run_stories(with_long: bool) -> Result<bool> {
    let long = stories::LONG.iter().filter(|_| with_long);
    let chosen = Vec::from_iter(stories::SHORT.iter().chain(long));
    let mut failed = 0;
    for (name, ..) in &chosen {
        let story = Some((*name).to_owned());
        let case = Case {
            story,
            ..Case::of(1)
        };
        if let Err(Failure(reason)) = run_process(&case)? {
            println!(
                "{name} failed {reason}\n  replay: {}",
                case.replay_command()
            );
            failed += 1;
        }
    }
    println!("stories: {} passed, {failed} failed", chosen.len() - failed);
    Ok(failed == 0)
}

/// True if all planted faults are found.
pub fn find_planted() -> Result<bool> {
    let mut missed = 0;
    'faults: for (name, _) in planted::ALL {
        for seed in 1..=PLANTED_SEEDS {
            let plant = Some(name.to_owned());
            if let Err(Failure(reason)) = run_process(&Case {
                plant,
                ..Case::of(seed)
            })? && run_process(&Case::of(seed))?.is_ok()
            {
                println!("{name}: found by seed {seed} {reason}");
                continue 'faults;
            }
        }
        println!("{name}: not found by {PLANTED_SEEDS} seeds");
        missed += 1;
    }
    println!(
        "planted faults: {} found, {missed} missed",
        planted::ALL.len() - missed
    );
    Ok(missed == 0)
}

fn run_and_repeat(seed: u64) -> Result<Result<Summary, Failure>> {
    let result = run_process(&Case::of(seed))?;
    if let Ok(first) = &result
        && seed.is_multiple_of(REPEAT_INTERVAL)
        && !run_process(&Case::of(seed))?.is_ok_and(|second| second.digest == first.digest)
    {
        return Ok(Err(Failure(
            "because two runs have different traces".to_owned(),
        )));
    }
    Ok(result)
}

fn run_process(case: &Case) -> Result<Result<Summary, Failure>> {
    let mut command = Command::new(env::current_exe()?);
    command.args(case.arguments());
    let output = command.output().context("cannot start a run")?;
    let (stdout, stderr) = (
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
    let summary = stdout.lines().last().and_then(Summary::parse);
    Ok(match (summary, stdout.lines().next()) {
        (Some(summary), _) if output.status.success() => Ok(summary),
        (_, Some(reason)) => Err(Failure(reason.to_owned())),
        // A mistake in the options must not count as a planted fault that was found.
        (_, None) if output.status.code() == Some(1) => return Err(anyhow!("{stderr}")),
        (_, None) => Err(Failure(format!("with {}: {stderr}", output.status))),
    })
}
