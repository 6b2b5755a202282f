use anyhow::{Context, Result, ensure};

use crate::compare::coverage::Coverage;
use crate::compare::generate::Generator;
use crate::compare::outcome::{Outcome, excerpt};
use crate::compare::request::Op;
use crate::compare::required_coverage::required_names;
use crate::support::case::{Case, SharedCases, step};
use crate::support::cluster::{Cluster, with_exit_reports};
use crate::support::options::{Flags, Options};
use crate::support::server_pair::ServerPair;

/// Number of operations after which the events of the watchers are compared.
const SETTLE_EVERY: usize = 40;
/// The coverage is checked only for runs with at least this many seeds, and this many operations per seed.
const COVERAGE_SEEDS: usize = 15;
const COVERAGE_OPS: usize = 200;

/// One case for each seed, with its own clusters. With enough seeds, one more case at the end checks
/// the coverage of all seeds together.
pub fn cases(flags: &Flags) -> Vec<Case> {
    let mut cases = SharedCases::new(|_| Ok(Coverage::default()));
    for seed in flags.seeds() {
        cases.add(
            format!("seed {seed}"),
            step(async move |options, coverage| run_seed(options, seed, coverage).await),
        );
    }
    if flags.seeds().count() >= COVERAGE_SEEDS && flags.ops >= COVERAGE_OPS {
        cases.add_dependent("coverage", check_coverage);
    }
    cases.into_cases()
}

fn check_coverage(options: &Options, coverage: &mut Coverage) -> Result<()> {
    if options.flags.report {
        println!("covered:\n{}", coverage.report());
    }
    let required = required_names();
    let missing = coverage.missing(&required);
    ensure!(
        missing.is_empty(),
        "not covered: {}",
        missing.join("\n             ")
    );
    Ok(())
}

async fn run_seed(options: &Options, seed: u64, coverage: &mut Coverage) -> Result<()> {
    let mut clusters = Cluster::start_both(options, Generator::members(seed), &[]).await?;
    let mut pair = ServerPair::open(&clusters).await?;
    let result = run_operations(&mut pair, options, seed, coverage).await;
    with_exit_reports(result, &mut clusters)
}

async fn run_operations(
    pair: &mut ServerPair,
    options: &Options,
    seed: u64,
    coverage: &mut Coverage,
) -> Result<()> {
    let mut generator = Generator::new(seed);
    for at in 0..options.flags.ops {
        let op = generator.next(&pair.state);
        let position = || format!("  seed {seed}, operation {at}: {}", op.describe());
        let outcome = pair.run(&op).await.with_context(position)?;
        if options.flags.trace {
            print_trace(at, &op, &outcome);
        }
        coverage.observe(&op, &outcome);
        if at % SETTLE_EVERY == SETTLE_EVERY - 1 {
            pair.settle().await.with_context(position)?;
        }
    }
    let end = || format!("  seed {seed}, at the end");
    pair.finish().await.with_context(end)
}

fn print_trace(at: usize, op: &Op, outcome: &Outcome) {
    println!("{at:>5} {}", op.describe());
    println!("      {}", excerpt(&outcome.text, ""));
}
