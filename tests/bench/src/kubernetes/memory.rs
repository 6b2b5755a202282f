//! Runs the leases and repeated lists at once, on members that the kernel kills above a limit of memory.

use std::cell::Cell;

use anyhow::{Result, bail};
use mainstay_harness::{memory_limit::MemoryLimit, process};
use xtask::paths;

use super::{leases, light_client, load_pods, pod_traffic};
use crate::client::block_on;
use crate::product::{Product, RunningCluster, START_LIMIT};
use crate::workloads::ClusterSetup;

pub fn run(mebibytes: u64, scale: f64) -> Result<()> {
    // They are dropped after the processes.
    let mut limits = Vec::new();
    let mut running = RunningCluster::start(
        &Product::mainstay()?,
        ClusterSetup::Unshared,
        &paths::peers()?,
        scale,
    )?;
    for member in &mut running.cluster.members {
        let limit = MemoryLimit::new(&member.name, mebibytes)?;
        member.stop()?;
        member.wrapper = limit.wrapper.clone();
        limits.push(limit);
        member.start()?;
    }
    running.cluster.wait_until_serving(START_LIMIT)?;
    let result = run_loads(&running);
    if let Some(report) = running
        .cluster
        .members
        .iter_mut()
        .find_map(|member| member.exit_report())
    {
        bail!(report);
    }
    result?;
    for pid in running.pids() {
        println!(
            "most resident memory of a member: {} of {mebibytes} MiB",
            process::peak_resident(pid)? >> 20
        );
    }
    running.stop()
}

fn run_loads(cluster: &RunningCluster) -> Result<()> {
    let objects = load_pods(cluster)?;
    let (mut leases, is_done) = (block_on(leases::create(cluster))?, Cell::new(false));
    let is_compacted = |status: &tonic::Status| status.code() == tonic::Code::OutOfRange;
    let list = async {
        let mut lists = 0;
        for endpoint in cluster
            .client
            .endpoints
            .iter()
            .cycle()
            .take_while(|_| !is_done.get())
        {
            match pod_traffic(cluster, endpoint).list_as_stream().await {
                Ok(_) => lists += 1,
                Err(error) if error.downcast_ref().is_some_and(is_compacted) => {
                    println!("a list took longer than the history is kept")
                }
                Err(error) => return Err(error),
            }
        }
        anyhow::Ok(lists)
    };
    let renew = async {
        let times = light_client::renew(cluster, &mut leases).await;
        is_done.set(true);
        times
    };
    let (lists, times) = block_on(async { tokio::try_join!(list, renew) })?;
    println!(
        "{} renewals beside {lists} lists of {objects} objects",
        times.len()
    );
    Ok(())
}
