//! Builds the tests of all crates, and runs them without cargo. `cargo test` would wait while another suite compiles.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use mainstay_harness::command;
use xtask::{builds, paths, tasks};

use super::artifacts::{self, Executable, Target};

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Crates {
    /// Those of `store` and `operator`
    Product,
    /// Also those of `tests`
    Workspace,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Kind {
    /// The product's tests in `src`
    Unit,
    /// The product's tests in the folders `tests`
    Integration,
    /// The tests of the crates in `tests`, with the rules of the repository
    Tools,
}

impl Kind {
    fn of(program: &Executable) -> Kind {
        if program
            .package
            .parent()
            .is_some_and(|folder| folder.ends_with("tests"))
        {
            Kind::Tools
        } else if program.target == Target::Test {
            Kind::Integration
        } else {
            Kind::Unit
        }
    }
}

/// The file with cargo's messages of the last [`build`].
fn messages_file(crates: Crates) -> Result<PathBuf> {
    Ok(paths::target()?.join(match crates {
        Crates::Product => "product-tests.json",
        Crates::Workspace => "workspace-tests.json",
    }))
}

pub fn build(crates: Crates) -> Result<()> {
    let messages = artifacts::build(builds::quick(match crates {
        Crates::Product => "test --no-run --tests",
        Crates::Workspace => "test --no-run --tests --workspace",
    })?)?;
    let file = messages_file(crates)?;
    fs::write(&file, messages).with_context(|| format!("cannot write {}", file.display()))
}

/// The test programs of this kind that [`build`] has built.
fn programs(kind: Kind) -> Result<Vec<Executable>> {
    let file = messages_file(match kind {
        Kind::Unit | Kind::Integration => Crates::Product,
        Kind::Tools => Crates::Workspace,
    })?;
    let messages =
        fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
    let mut programs = artifacts::parse(&messages)?;
    programs.retain(|program| program.is_test && Kind::of(program) == kind);
    programs.sort_by(|one, other| one.package.cmp(&other.package));
    ensure!(!programs.is_empty(), "{} lists no tests", file.display());
    Ok(programs)
}

/// Runs all test programs of this kind, also after one has failed.
pub fn run(kind: Kind) -> Result<()> {
    let mut failed = Vec::new();
    for program in programs(kind)? {
        let name = format!("{} in {}", program.name, program.package.display());
        println!("Running {name}");
        if !command::output(Command::new(&program.path).arg("--list"))?.contains(": test\n") {
            println!("{name} has no test; set `test = false` for it in Cargo.toml");
            failed.push(name);
            continue;
        }
        let status = Command::new(&program.path)
            .current_dir(&program.package)
            .env("CARGO_MANIFEST_DIR", &program.package)
            .status()
            .with_context(|| format!("cannot run {}", program.path.display()))?;
        if !status.success() {
            failed.push(name);
        }
    }
    ensure!(failed.is_empty(), "tests failed: {}", failed.join(", "));
    Ok(())
}

/// Runs the planner's search for node failures with more seeds than its unit test has.
pub fn search_node_failures(seeds: &str) -> Result<()> {
    const SEARCH: &str =
        "simulated::node_search::each_history_ends_ready_or_names_a_step_for_a_person";
    let mut programs = programs(Kind::Unit)?.into_iter();
    let planner = programs.find(|program| program.package.ends_with("operator/plan"));
    let planner = planner.context("the tests of the planner were not built")?;
    // A filter that matches no test is no error.
    let tests = command::output(Command::new(&planner.path).arg("--list"))?;
    ensure!(tests.contains(SEARCH), "the planner has no test {SEARCH}");
    let mut search = Command::new(&planner.path);
    tasks::run_command(
        search
            .env("NODE_SEEDS", seeds)
            .args([SEARCH, "--nocapture"]),
    )
}
