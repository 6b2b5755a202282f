//! The table at the end of a run.

use std::time::Duration;

use anyhow::{Result, ensure};
use xtask::{release, setup};

use super::plan::Plan;
use super::schedule::Outcome;
use crate::suites::{Requirement, Suite};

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
pub fn print(plan: &Plan, rows: &[Row], total: Duration, no_skip: bool) -> Result<()> {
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
