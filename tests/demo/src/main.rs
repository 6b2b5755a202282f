//! `mainstay-fleet`, the program that `cargo xtask demo` runs. The README of this folder explains it.

mod controller;
mod fleet;
mod table;
mod worker;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};
use mainstay_client::Client;

/// Demo: a controller starts and stops worker processes according to keys in the store.
#[derive(Parser)]
struct Arguments {
    /// Endpoints of the members: `host:port,...`.
    #[arg(long, global = true, default_value = "127.0.0.1:2379")]
    endpoints: String,
    #[command(subcommand)]
    role: Role,
}

#[derive(Subcommand)]
enum Role {
    /// Run a replica of the controller.
    Controller {
        /// Name of this replica in the leader election.
        #[arg(long)]
        name: String,
    },
    /// Run one worker. The controller starts it.
    Worker {
        #[arg(long)]
        name: String,
        #[arg(long)]
        job: String,
        /// Hexadecimal ID of the lease that the worker's key is attached to.
        #[arg(long)]
        lease: String,
    },
    /// Show the kinds of workers, the workers, and recent events.
    Table,
    /// Stop all workers.
    Stop,
}

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .init();
    match run(Arguments::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: Arguments) -> Result<()> {
    let endpoints = arguments.endpoints;
    let client = Client::builder().endpoints(endpoints.split(',')).build()?;
    match arguments.role {
        Role::Controller { name } => controller::run(client, endpoints, name).await,
        Role::Worker { name, job, lease } => worker::run(client, name, job, &lease).await,
        Role::Table => table::run(client).await,
        Role::Stop => fleet::stop_workers(&client).await,
    }
}
