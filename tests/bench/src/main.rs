//! The benchmarks of `cargo xtask bench`.
//!
//! Absolute times mean little on a shared machine. So each round measures etcd and Mainstay one after
//! the other, with three members on loopback and the same client (etcd's `benchmark`), and the report
//! shows the ratios and how much they vary between rounds. Both servers are started with the same
//! flags and get the same requests; no code here depends on which product it measures.
//!
//! Read next: `workloads.rs`; `threads.rs` for `cargo xtask bench threads`, which measures each thread
//! of the server; `kubernetes.rs` for the loads of Kubernetes; and
//! `library.rs` for `cargo xtask bench client`, which measures our client library.

mod archive;
mod certificates;
mod chart;
mod client;
mod controller;
mod failover;
mod gateway;
mod kubernetes;
mod large;
mod library;
mod migrate;
mod on_call;
mod ordinary;
mod page;
mod product;
mod readings;
mod regions;
mod report;
mod requests;
mod rounds;
mod stores;
mod threads;
mod train;
mod wide;
mod workloads;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, ensure};
use clap::{Parser, Subcommand};
use mainstay_harness::interrupt;
use xtask::tasks;

use crate::rounds::Plan;
use crate::workloads::{WORKLOADS, Workload};

/// Compares the performance of etcd and Mainstay
#[derive(Parser)]
struct Options {
    #[command(subcommand)]
    command: Option<Command>,
    /// How many times everything is measured
    #[arg(long, global = true, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Measure only these workloads; `--list` shows their names
    #[arg(long, global = true, value_delimiter = ',', value_name = "ROW,...")]
    rows: Vec<String>,
    /// Factor for the number of requests; less than 1 gives quick, less exact results
    #[arg(long, global = true, default_value_t = 1.0)]
    scale: f64,
    /// Compare with this build of Mainstay instead of etcd, to see the effect of a change
    #[arg(long, global = true, value_name = "PROGRAM")]
    against: Option<PathBuf>,
    /// Draw the main results into this SVG file
    #[arg(long, value_name = "FILE", conflicts_with = "against")]
    chart: Option<PathBuf>,
    /// Measure the build of the packages, which has profile-guided optimisation, instead of a plain release build
    // `cargo xtask bench` reads this flag, and builds the server.
    #[arg(long = "pgo", global = true)]
    _pgo: bool,
    /// List the workloads
    #[arg(long, global = true)]
    list: bool,
}

#[derive(Subcommand)]
enum Command {
    /// Measure a cluster that is idle, or takes up to 1,000 puts a second
    Ordinary,
    /// Measure the tables of docs/performance.md, and write them there and into the README
    Page {
        /// Only the tables with these names
        tables: Vec<String>,
    },
    /// Measure the cost of continuous backup, and the time of a restore from it
    Archive,
    /// Measure the leases, reads and lists of a large Kubernetes cluster, and a real API server
    Kubernetes {
        /// Do not measure etcd, and print no ratios
        #[arg(long)]
        alone: bool,
        /// Instead, check that members with this much memory survive leases and lists. This needs root
        #[arg(long)]
        memory_mib: Option<u64>,
    },
    /// Measure a store of gigabytes, with objects and requests like those of Kubernetes
    Large(large::Options),
    /// Measure hundreds of stores in one cluster, and etcd with as many prefixes
    Stores(stores::Options),
    /// Measure the pause and the failed calls when a member stops, dies or freezes
    Failover(failover::Options),
    /// Measure puts, reads and the loss of the leader, with members that are 30, 70 and 90 ms apart
    Regions,
    /// Measure the pause and the lag of a live migration from etcd
    Migrate,
    /// Count the locks that clients with passwords lose in a live migration
    MigrateLocks,
    /// Measure our client library instead of the server
    Client,
    /// Measure a controller with 10,000 and with 100,000 objects
    Controller {
        /// Run only the controller, for this member
        #[arg(long, hide = true)]
        endpoint: Option<String>,
        /// Also run a second controller for the same objects
        #[arg(long, hide = true)]
        second: bool,
    },
    /// Measure what `top` and the audit log cost
    OnCall,
    /// Measure the CPU time that each server thread needs per request
    Threads,
    /// Measure the CPU time for each kind of request at two sizes; `--rows` also takes groups, such as `watch.resume`
    Wide(wide::Options),
    /// Send the load from which profile-guided optimisation learns
    #[command(hide = true)]
    Train,
}

impl Options {
    fn is_selected(&self, row: &str) -> bool {
        self.rows.is_empty() || self.rows.iter().any(|selected| selected == row)
    }

    fn print_report(&self, report: &str) {
        match self.against {
            Some(_) => println!("\n{}", report.replace(&*product::ETCD, "reference")),
            None => println!("\n{report}"),
        }
    }
}

fn main() -> ExitCode {
    match run(Options::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: Options) -> Result<()> {
    ensure!(options.scale > 0.0, "--scale must be greater than zero");
    let mut workloads: Vec<&Workload> = match &options.command {
        Some(Command::Wide(wide)) => return wide::run(&options, wide),
        Some(
            Command::Archive
            | Command::Failover(_)
            | Command::Regions
            | Command::Migrate
            | Command::MigrateLocks
            | Command::Client
            | Command::Controller { .. }
            | Command::OnCall
            | Command::Page { .. }
            | Command::Large(_)
            | Command::Stores(_)
            | Command::Train,
        ) => Vec::new(),
        Some(Command::Kubernetes { .. }) => kubernetes::LOADS.iter().collect(),
        Some(Command::Ordinary) => ordinary::LOADS.iter().collect(),
        Some(Command::Threads) => threads::LOADS.iter().collect(),
        None => WORKLOADS.iter().collect(),
    };
    if options.list {
        for Workload { name, about, .. } in workloads {
            println!("{name:<16} {about}");
        }
        return Ok(());
    }
    let names: Vec<&str> = workloads.iter().map(|workload| workload.name).collect();
    tasks::check_names("row", &options.rows, &names)?;
    interrupt::listen()?;
    workloads.retain(|workload| options.is_selected(workload.name));
    let plan = Plan {
        workloads,
        rounds: options.rounds,
        scale: options.scale,
        reference: options.against.clone(),
        is_alone: matches!(
            options.command,
            Some(Command::Kubernetes { alone: true, .. })
        ),
    };
    let report = match &options.command {
        Some(Command::Archive) => return archive::run(options.rounds, options.scale),
        Some(Command::Failover(failover)) => return failover::run(failover),
        Some(Command::Migrate) => return migrate::run(options.rounds, options.scale),
        Some(Command::MigrateLocks) => return migrate::locks::run(options.rounds),
        Some(Command::Large(large)) => return large::run(large),
        Some(Command::Stores(stores)) => return stores::run(stores, options.rounds),
        Some(Command::Controller {
            endpoint: Some(endpoint),
            second,
        }) => return controller::measure(endpoint, *second),
        Some(Command::Controller { endpoint: None, .. }) => {
            return controller::run(options.rounds, options.scale);
        }
        Some(Command::OnCall) => return on_call::run(options.rounds, options.scale),
        Some(Command::Client) => return library::run(options.rounds),
        Some(Command::Kubernetes { memory_mib, alone }) => match memory_mib {
            Some(mebibytes) => return kubernetes::memory::run(*mebibytes, plan.scale),
            None if *alone => return plan.measure().map(drop),
            None => kubernetes::table(&plan.measure()?, plan.scale),
        },
        Some(Command::Wide(_)) => unreachable!("`wide` has rows of its own, and has run above"),
        Some(Command::Train) => return train::run(options.scale),
        Some(Command::Page { tables }) => return page::run(tables),
        Some(Command::Regions) => regions::measure(&plan)?,
        Some(Command::Ordinary) => ordinary::table(&plan.measure()?, plan.scale),
        Some(Command::Threads) => threads::table(&plan.measure()?, plan.scale),
        None => {
            let rounds = plan.measure()?;
            if let Some(file) = &options.chart {
                std::fs::write(file, chart::draw(&rounds))?;
            }
            report::table(&rounds, plan.scale)
        }
    };
    options.print_report(&report);
    Ok(())
}
