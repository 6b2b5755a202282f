//! `cargo xtask step`: the steps of suites that are more than one command.

mod artifacts;
mod crate_tests;
mod go_lint;
pub mod programs;

use std::process::Command;

use anyhow::Result;
use clap::Subcommand;
use xtask::{release, setup, tasks};

#[derive(Subcommand)]
pub enum Task {
    /// Build the programs that the suites run
    Programs,
    /// Build the tests of all crates
    BuildTests,
    /// Run the tests that `build-tests` has built
    RunTests { kind: crate_tests::Kind },
    /// Build the servers of the releases that the tests upgrade from
    OldServers,
    /// Check the Go client of the benchmarks
    GoLint,
    /// Run these checks of cargo-deny
    Deny { checks: Vec<String> },
}

pub fn run(task: &Task) -> Result<()> {
    match task {
        Task::Programs => programs::build(),
        Task::BuildTests => crate_tests::build(),
        Task::RunTests { kind } => crate_tests::run(*kind),
        Task::OldServers => {
            for commit in [release::PREVIOUS, release::BEFORE_STORES] {
                if release::is_available(commit) {
                    println!("{}", release::server(commit)?.display());
                }
            }
            Ok(())
        }
        Task::GoLint => go_lint::run(),
        Task::Deny { checks } => {
            let mut deny = Command::new(setup::ensure_cargo_deny()?);
            tasks::run_command(deny.args(["--workspace", "check"]).args(checks))
        }
    }
}
