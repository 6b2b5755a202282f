//! Runs whole clusters on one thread, with simulated time, links and disks. A seed decides everything that happens.
//!
//! Read next: `README.md`, then `run.rs` for the course of a run.

mod admin;
mod call;
mod checks;
mod climate;
mod cluster;
mod load;
mod machine;
mod member;
mod network;
mod planted;
mod plots;
mod run;
mod search;
mod seed;
mod trace;
mod weather;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(about = "Searches for faults of consensus in simulated clusters")]
struct Options {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs many seeds, each in its own process.
    Search(search::Options),
    /// Runs one seed.
    Seed(seed::Options),
    /// Runs the stories that are written by hand.
    Stories {
        /// Also runs those that take long.
        #[arg(long)]
        long: bool,
    },
    /// Checks that each planted fault is found. Needs the cargo feature `planted-faults`.
    Planted,
}

fn main() -> Result<ExitCode> {
    let has_passed = match Options::parse().command {
        Command::Search(options) => search::run(&options)?,
        Command::Seed(options) => seed::run(&options)?,
        Command::Stories { long } => search::run_stories(long)?,
        Command::Planted => search::find_planted()?,
    };
    Ok(match has_passed {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    })
}
