//! `mainstay-fleet`, a job scheduler, which `cargo xtask demo` runs. The README of this folder explains it.

mod fleet;
mod scheduler;
mod worker;

use std::time::Duration;

use clap::{Parser, ValueEnum};
use mainstay_client::Client;
use tokio::net::TcpListener;

/// Demo: a scheduler keeps each job on one live worker. MAINSTAY_ENDPOINTS lists the members.
#[derive(Parser)]
struct Arguments {
    role: Role,
    /// Each process needs its own name.
    name: String,
    /// The others replace a dead process after so many seconds.
    #[arg(long, default_value_t = 3)]
    ttl: u64,
}

#[derive(Clone, ValueEnum)]
enum Role {
    Scheduler,
    Worker,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .init();
    let Arguments { role, name, ttl } = Arguments::parse();
    let (client, ttl) = (Client::from_env()?, Duration::from_secs(ttl));
    match role {
        Role::Worker => worker::run(client, name, ttl).await?,
        Role::Scheduler => {
            let probes = TcpListener::bind("127.0.0.1:0").await?;
            println!(
                "scheduler {name} serves http://{}/metrics",
                probes.local_addr()?
            );
            scheduler::run(client, name, ttl, probes).await?;
        }
    }
    Ok(())
}
