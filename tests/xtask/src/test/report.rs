//! The table at the end of a run.

use std::time::Duration;

use anyhow::{Result, ensure};
use xtask::{release, setup};

use super::plan::Plan;
use super::schedule::Outcome;
use super::usage::Usage;
use crate::suites::{Requirement, Suite, Tier};

/// What a whole run of `--full` may take on two cores, without its builds. A run only prints this budget, because a
/// slow machine is no fault of a change.
const FULL_MINUTES: u64 = 60;
const FULL_CPU_SECONDS: u64 = 6000;

/// The result of a suite that was started.
pub struct Row {
    pub suite: Suite,
    pub outcome: Outcome,
    /// From the beginning of the run.
    pub start: Duration,
    pub took: Duration,
    pub cpu: Duration,
    /// The lines of its log that name a skipped case.
    pub skipped: Vec<String>,
}

pub fn describe(requirement: Requirement) -> String {
    match requirement {
        Requirement::Root => "root".to_owned(),
        Requirement::History => format!("{} (`git fetch --unshallow` in a clone)", release::NEED),
    }
}

/// Prints all results, and what was skipped. Returns an error unless all suites passed.
pub fn print(
    plan: &Plan,
    rows: &[Row],
    total: Duration,
    tests: Usage,
    no_skip: bool,
) -> Result<()> {
    println!(
        "\n{:<18} {:<8} {:>6} {:>8} {:>6} {:>6}",
        "suite", "outcome", "start", "seconds", "cpu", "limit"
    );
    let mut failed = Vec::new();
    let mut not_started = 0;
    for suite in &plan.suites {
        let Some(row) = rows.iter().find(|row| row.suite.name == suite.name) else {
            println!("{:<18} not run", suite.name);
            not_started += 1;
            continue;
        };
        let outcome = match row.outcome {
            Outcome::Passed => "passed",
            Outcome::Failed => {
                failed.push(suite.name);
                "FAILED"
            }
        };
        println!(
            "{:<18} {outcome:<8} {:>6} {:>8} {:>6} {:>6}",
            suite.name,
            row.start.as_secs(),
            row.took.as_secs(),
            row.cpu.as_secs(),
            suite.time_limit.as_secs()
        );
    }
    let cpu: Duration = rows.iter().map(|row| row.cpu).sum();
    println!("{:<34} {:>8} {:>6}", "all", total.as_secs(), cpu.as_secs());
    println!("{}", cost(tests, plan.is_whole && plan.tier == Tier::Full));
    let skipped = skipped_parts(plan, rows);
    for line in &skipped {
        println!("{line}");
    }
    println!(
        "suites: {} passed, {} failed, {} skipped",
        rows.len() - failed.len(),
        failed.len(),
        plan.skipped.len()
    );
    let advice = "`cargo xtask test --failed` repeats the suites that did not pass";
    ensure!(failed.is_empty(), "failed: {}\n{advice}", failed.join(", "));
    ensure!(not_started == 0, "interrupted\n{advice}");
    ensure!(
        !no_skip || skipped.is_empty(),
        "tests were skipped, and --no-skip forbids that"
    );
    Ok(())
}

fn cost(tests: Usage, has_budget: bool) -> String {
    let (minutes, cpu) = (tests.elapsed.as_secs().div_ceil(60), tests.busy.as_secs());
    if !has_budget {
        return format!("after the builds: {minutes} min, {cpu} CPU seconds");
    }
    let verdict = match minutes <= FULL_MINUTES && cpu <= FULL_CPU_SECONDS {
        true => "within the budget",
        false => "OVER THE BUDGET",
    };
    format!(
        "after the builds: {minutes} of {FULL_MINUTES} min, {cpu} of {FULL_CPU_SECONDS} CPU seconds: {verdict}"
    )
}

/// One line for each suite, part or case that could not run here.
fn skipped_parts(plan: &Plan, rows: &[Row]) -> Vec<String> {
    let mut lines = Vec::new();
    for (suite, requirement) in &plan.skipped {
        lines.push(format!(
            "{}: skipped, needs {}",
            suite.name,
            describe(*requirement)
        ));
    }
    for Row { suite, skipped, .. } in rows {
        lines.extend(skipped.iter().map(|line| format!("{}: {line}", suite.name)));
        if let Some(part) = suite.root_part.filter(|_| !setup::is_root()) {
            lines.push(format!("{}: skipped, needs root: {part}", suite.name));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn either_time_can_exceed_the_budget() {
        for (seconds, cpu, is_over) in [(3600, 6000, false), (3601, 10, true), (10, 6001, true)] {
            let tests = Usage {
                elapsed: Duration::from_secs(seconds),
                busy: Duration::from_secs(cpu),
                idle: Duration::ZERO,
            };
            assert_eq!(cost(tests, true).contains("OVER"), is_over);
            assert!(!cost(tests, false).contains("budget"));
        }
    }
}
