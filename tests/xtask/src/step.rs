//! `cargo xtask step`: the steps of suites that are more than one command.

pub mod artifacts;
mod crate_tests;
mod go_lint;
mod outside;
pub mod programs;
mod readme;

use std::process::Command;

use anyhow::Result;
use clap::Subcommand;
use xtask::{builds, peers, release, setup, tasks};

#[derive(Subcommand)]
pub enum Task {
    /// Build the programs that the suites run
    Programs { programs: programs::Programs },
    /// Build the tests of these crates
    BuildTests { crates: crate_tests::Crates },
    /// Run the tests that `build-tests` has built
    RunTests { kind: crate_tests::Kind },
    /// Fail nodes and zones in the planner's simulation, with a range of seeds such as 0..1000
    NodeSearch { seeds: String },
    /// Run the examples in the doc comments
    DocTests,
    /// Send the README's requests to the members of `cargo xtask up`
    Readme,
    /// Run etcd's own tests and the storage tests of Kubernetes against Mainstay
    Outside(outside::Options),
    /// Build the servers of the releases that the tests upgrade
    OldServers,
    /// Build the operator of the last release
    OldOperator,
    /// Build or install the older versions of etcd
    OldEtcds,
    /// Lint all crates and their tests
    Clippy,
    /// Check the Go clients of the benchmarks and tests
    GoLint,
    /// Run these checks of cargo-deny
    Deny { checks: Vec<String> },
}

pub fn run(task: &Task) -> Result<()> {
    match task {
        Task::Programs { programs } => programs::build(*programs),
        Task::BuildTests { crates } => crate_tests::build(*crates),
        Task::RunTests { kind } => crate_tests::run(*kind),
        Task::NodeSearch { seeds } => crate_tests::search_node_failures(seeds),
        Task::DocTests => {
            tasks::run_command(&mut builds::quick("test --locked --workspace --doc")?)
        }
        Task::Readme => readme::run(),
        Task::Outside(options) => outside::run(options),
        Task::OldServers => {
            build_servers(&[release::PREVIOUS, release::BEFORE_PREVIOUS, release::FIRST])
        }
        Task::OldOperator => match release::is_available(release::PREVIOUS) {
            true => release::program(release::PREVIOUS, "mainstay-operator").map(drop),
            false => Ok(()),
        },
        Task::OldEtcds => ["3.4", "3.5.16", "3.5", "3.6"]
            .into_iter()
            .try_for_each(|version| peers::ensure_etcd(version).map(drop)),
        Task::Clippy => {
            // The features are those of a release. With this profile, the build scripts optimise no RocksDB.
            let mut clippy = builds::with_shared_features(
                "clippy --locked --workspace --all-targets --profile=test",
            )?;
            tasks::run_command(clippy.args(["--", "-D", "warnings"]))
        }
        Task::GoLint => go_lint::run(),
        Task::Deny { checks } => {
            let mut deny = Command::new(setup::ensure_cargo_deny()?);
            tasks::run_command(deny.args(["--workspace", "check"]).args(checks))
        }
    }
}

fn build_servers(commits: &[&str]) -> Result<()> {
    for commit in commits
        .iter()
        .filter(|commit| release::is_available(commit))
    {
        println!("{}", release::server(commit)?.display());
    }
    Ok(())
}
