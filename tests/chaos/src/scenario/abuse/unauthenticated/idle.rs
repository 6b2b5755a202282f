//! Connections that send nothing.

use std::{net::Ipv4Addr, time::Duration};

use rustix::process::{Resource, getrlimit};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use super::hold_time;
use crate::scenario::abuse::{
    test_cluster::{METRICS_ADDRESS, TLS_ADDRESS, Target},
    wire::dial_at,
};

/// This number is above a member's limit of open connections.
const CONNECTIONS: usize = 21_000;

/// File descriptors that this process keeps for other purposes.
const SPARE_FILES: u64 = 500;

/// The time limit to open all connections.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// How many connections are opened concurrently.
const CONCURRENCY: usize = 200;

/// Only waits: the ordinary client runs alone.
pub async fn baseline(target: Target) -> anyhow::Result<usize> {
    sleep(hold_time(&target)).await;
    Ok(1)
}

/// Opens many idle connections, all to the same member. They are divided equally between its client port, its
/// TLS port and its metrics port.
pub async fn run(target: Target) -> anyhow::Result<usize> {
    let file_limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let usable_files = usize::try_from(file_limit.saturating_sub(SPARE_FILES))?;
    let port = target.ports[0];
    let addresses = [[127, 0, 0, 1], TLS_ADDRESS, METRICS_ADDRESS].map(Ipv4Addr::from);
    let (mut attempts, mut held) = (JoinSet::new(), Vec::new());
    let open = async {
        for number in 0..CONNECTIONS.min(usable_files) {
            attempts.spawn(dial_at(addresses[number % addresses.len()], port));
            if attempts.len() >= CONCURRENCY {
                held.extend(attempts.join_next().await);
            }
        }
        while let Some(opened) = attempts.join_next().await {
            held.push(opened);
        }
    };
    // The timeout is for etcd, which does not answer new connections above its limit. Mainstay closes
    // older connections instead.
    let _ = timeout(OPEN_TIMEOUT, open).await;
    sleep(hold_time(&target)).await;
    Ok(held.iter().flatten().flatten().count())
}
