//! `cargo xtask check` and `cargo xtask test`: run the suites of `suites.rs`, each within its time limit.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use mainstay_harness::interrupt;
use xtask::{clients, peers, setup, tasks};

use crate::steps::{self, ExternalPrograms};
use crate::suites::{BUILDS, PROGRAMS, SUITES, Suite, Tier, WithoutRoot};

/// How many suites run in parallel. Suites mostly wait for servers, so three suites use only about half
/// of the CPU time of a machine with two cores.
const PARALLEL_SUITES: usize = 3;

/// How a suite ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Passed,
    Failed,
    Skipped,
}

/// The result of one suite, a row of the table at the end.
struct SuiteResult {
    suite: Suite,
    outcome: Outcome,
    took: Duration,
}

pub fn run(tier: Tier, only: &[String]) -> Result<()> {
    let chosen = choose(tier, only)?;
    interrupt::listen()?;
    let needs_external = chosen.iter().any(|suite| suite.needs_external);
    if needs_external {
        setup::check_tools()?;
    } else {
        setup::check_unit_test_tools()?;
    }
    let needs_clients = chosen.iter().any(|suite| suite.needs_clients);
    if needs_clients {
        clients::check_tools()?;
    }
    let mut peers = peers::STORE.to_vec();
    for suite in chosen.iter().filter(|suite| !is_skipped(suite)) {
        peers.extend(suite.more_peers);
    }
    let needs_cargo_deny = chosen.iter().any(|suite| suite.runs_cargo_deny());
    let mut build_thread =
        needs_external.then(|| build_external(peers, needs_clients, needs_cargo_deny));
    let mut external: Option<ExternalPrograms> = None;
    let begin = Instant::now();
    let mut results = Vec::new();
    for group in chosen.chunk_by(|one, next| !one.runs_alone && !next.runs_alone) {
        if external.is_none() && group.iter().any(|suite| suite.needs_external) {
            let handle = build_thread
                .take()
                .context("the external programs are not being built")?;
            external = Some(join(handle)?);
        }
        results.extend(run_in_parallel(group, external.as_ref())?);
        let is_failed_build = |result: &SuiteResult| {
            result.outcome == Outcome::Failed && BUILDS.contains(&result.suite.name)
        };
        if results.iter().any(is_failed_build) {
            break;
        }
    }
    if let Some(handle) = build_thread.take() {
        // The build of the workspace failed, so no suite will use the external programs.
        interrupt::request();
        if let Err(error) = join(handle) {
            eprintln!("stopped building the external programs: {error:#}");
        }
    }
    print_summary(&results, begin.elapsed())
}

/// Runs suites in their order, at most [`PARALLEL_SUITES`] at the same time.
fn run_in_parallel(
    suites: &[Suite],
    external: Option<&ExternalPrograms>,
) -> Result<Vec<SuiteResult>> {
    let next_index = AtomicUsize::new(0);
    let worker = || -> Result<Vec<SuiteResult>> {
        let mut results = Vec::new();
        while let Some(suite) = suites.get(next_index.fetch_add(1, Ordering::Relaxed)) {
            results.push(run_one(*suite, external)?);
        }
        Ok(results)
    };
    let mut results: Vec<SuiteResult> = Vec::new();
    thread::scope(|scope| -> Result<()> {
        let workers: Vec<_> = (0..PARALLEL_SUITES).map(|_| scope.spawn(worker)).collect();
        for worker in workers {
            let result = worker.join();
            results.extend(result.map_err(|_| anyhow!("a thread that runs suites panicked"))??);
        }
        Ok(())
    })?;
    let position = |name: &str| suites.iter().position(|suite| suite.name == name);
    results.sort_by_key(|result| position(result.suite.name));
    Ok(results)
}

/// Whether the suite needs root, and the user is not root.
fn is_skipped(suite: &Suite) -> bool {
    suite.without_root == WithoutRoot::Skipped && !setup::is_root()
}

fn run_one(suite: Suite, external: Option<&ExternalPrograms>) -> Result<SuiteResult> {
    let begin = Instant::now();
    let outcome = if is_skipped(&suite) {
        Outcome::Skipped
    } else if steps::run(&suite, external)? {
        Outcome::Passed
    } else {
        Outcome::Failed
    };
    Ok(SuiteResult {
        suite,
        outcome,
        took: begin.elapsed(),
    })
}

/// Returns the suites in `only`. If `only` is empty, returns all suites of the tier. If a suite in
/// `only` runs programs of the workspace, the result also has the suite that builds them. So no old programs are tested.
fn choose(tier: Tier, only: &[String]) -> Result<Vec<Suite>> {
    let form = |suite: &Suite| {
        if tier == Tier::All {
            suite.long_form()
        } else {
            *suite
        }
    };
    if only.is_empty() {
        return Ok(SUITES
            .iter()
            .filter(|suite| suite.tier <= tier)
            .map(form)
            .collect());
    }
    let names: Vec<&str> = SUITES.iter().map(|suite| suite.name).collect();
    tasks::check_names("suite", only, &names)?;
    let find = |name: &str| SUITES.iter().find(|suite| suite.name == name).map(form);
    let mut chosen: Vec<Suite> = only.iter().filter_map(|name| find(name)).collect();
    let first = chosen.iter().position(|suite| suite.runs_programs());
    if let (Some(first), Some(programs)) = (first, find(PROGRAMS))
        && chosen.iter().all(|suite| suite.name != PROGRAMS)
    {
        chosen.insert(first, programs);
    }
    Ok(chosen)
}

/// Builds the external programs on another thread. They do not depend on the workspace, so the first
/// suites can run at the same time.
fn build_external(
    peers: Vec<&'static str>,
    needs_clients: bool,
    needs_cargo_deny: bool,
) -> JoinHandle<Result<ExternalPrograms>> {
    thread::spawn(move || {
        Ok(ExternalPrograms {
            peers: peers::ensure(&peers)?,
            clients: needs_clients.then(|| clients::ensure(&[])).transpose()?,
            cargo_deny: needs_cargo_deny
                .then(setup::ensure_cargo_deny)
                .transpose()?,
        })
    })
}

fn join(handle: JoinHandle<Result<ExternalPrograms>>) -> Result<ExternalPrograms> {
    handle
        .join()
        .map_err(|_| anyhow!("the thread that builds external programs panicked"))?
}

/// Prints a table of all results. Returns an error if a suite failed.
fn print_summary(results: &[SuiteResult], total: Duration) -> Result<()> {
    println!(
        "\n{:<16} {:<10} {:>8} {:>8}",
        "suite", "outcome", "seconds", "limit"
    );
    for result in results {
        let outcome = match result.outcome {
            Outcome::Passed => "passed",
            Outcome::Failed => "FAILED",
            Outcome::Skipped => "skipped",
        };
        let (took, limit) = (result.took.as_secs(), result.suite.time_limit.as_secs());
        println!(
            "{:<16} {outcome:<10} {took:>8} {limit:>8}",
            result.suite.name
        );
    }
    println!("{:<16} {:<10} {:>8}", "all", "", total.as_secs());
    if !setup::is_root() {
        print_parts_that_need_root(results);
    }
    let failed = results
        .iter()
        .filter(|result| result.outcome == Outcome::Failed);
    let failed: Vec<&str> = failed.map(|result| result.suite.name).collect();
    if failed.is_empty() {
        Ok(())
    } else {
        bail!("failed: {}", failed.join(", "))
    }
}

fn print_parts_that_need_root(results: &[SuiteResult]) {
    for SuiteResult { suite, .. } in results {
        match suite.without_root {
            WithoutRoot::Complete => {}
            WithoutRoot::Except(part) => {
                println!("skipped in {}, needs root: {part}", suite.name);
            }
            WithoutRoot::Skipped => println!("skipped, needs root: {}", suite.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_built_before_the_first_suite_that_runs_them() {
        for (only, expected) in [
            ("fmt,clippy", "fmt,clippy"),
            ("fmt,diff,http", "fmt,programs,diff,http"),
            ("planted", "programs,planted"),
            ("programs,diff", "programs,diff"),
        ] {
            let only: Vec<String> = only.split(',').map(str::to_owned).collect();
            let chosen = choose(Tier::Test, &only).unwrap();
            let names: Vec<&str> = chosen.iter().map(|suite| suite.name).collect();
            assert_eq!(names.join(","), expected);
        }
    }

    #[test]
    fn check_needs_neither_peers_nor_root() {
        for suite in choose(Tier::Check, &[]).unwrap() {
            assert!(!suite.needs_external && suite.without_root == WithoutRoot::Complete);
        }
    }

    #[test]
    fn all_runs_the_long_forms() {
        let steps = |tier| {
            let half = choose(tier, &["half".to_owned()]).unwrap().pop().unwrap();
            half.steps().collect::<String>()
        };
        assert!(steps(Tier::Test).contains("--seeds 4 "));
        assert!(steps(Tier::All).contains("--seeds 200 "));
    }

    #[test]
    fn every_suite_has_a_unique_name_a_time_limit_and_steps() {
        for (index, suite) in SUITES.iter().enumerate() {
            let name = suite.name;
            assert!(suite.time_limit > Duration::ZERO, "{name}");
            assert!(suite.steps().all(|step| !step.is_empty()), "{name}");
            let mut later = SUITES.iter().skip(index + 1);
            assert!(later.all(|other| other.name != name), "{name}");
        }
    }
}
