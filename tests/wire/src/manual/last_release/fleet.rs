//! Tests the demo of the last release, a fleet of worker processes. A worker, the leading controller and the leader of the
//! store are killed one after another, and the fleet must recover each time.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use mainstay_client::Client;
use mainstay_harness::background::Background;
use mainstay_harness::process;
use mainstay_proto::etcdserverpb::StatusRequest;
use serde::Deserialize;

use crate::clients::mainstay_client::{Fixture, needs_retry, poll, put_with_retries};

#[derive(Deserialize)]
struct Worker {
    job: String,
    pid: Option<u32>,
}

/// The process id of each worker, by the worker's name.
type Fleet = BTreeMap<String, u32>;

fn start_controller(fixture: &Fixture<'_>, name: &str) -> Result<Background> {
    let program = fixture.options.examples.with_file_name("mainstay-fleet");
    ensure!(program.exists(), "{} is not built", program.display());
    let mut command = Command::new(program);
    command.args(["controller", "--endpoints", &fixture.cluster.endpoints()]);
    command.args(["--name", name]);
    let log = fixture.cluster.dir().join(format!("fleet-{name}.log"));
    Background::start(&mut command, &log)
}

fn is_running(pid: u32) -> bool {
    // The directory of a zombie process still exists, but its command line is empty.
    let command = std::fs::read(format!("/proc/{pid}/cmdline"));
    command.is_ok_and(|command| !command.is_empty())
}

/// Waits until exactly `count` workers exist, all with this job and a running process.
async fn wait_for_workers(client: &Client, job: &str, count: usize) -> Result<Fleet> {
    poll(&format!("{count} workers with the job {job}"), async || {
        let kvs = client.get("fleet/workers/").prefix().await?.kvs;
        let mut fleet = Fleet::new();
        for kv in &kvs {
            let worker: Worker = serde_json::from_slice(&kv.value)?;
            let pid = worker.pid.filter(|pid| is_running(*pid));
            if let Some(pid) = pid.filter(|_| worker.job == job) {
                fleet.insert(String::from_utf8_lossy(&kv.key).into_owned(), pid);
            }
        }
        Ok((fleet.len() == count && kvs.len() == count).then_some(fleet))
    })
    .await
}

async fn leading_controller(client: &Client) -> Result<String> {
    let leader = poll("the election of a controller", async || {
        Ok(client.election("fleet/leader").leader().await?)
    });
    Ok(String::from_utf8_lossy(&leader.await?.value).into_owned())
}

async fn store_leader(fixture: &Fixture<'_>) -> Result<usize> {
    for member in 0..fixture.cluster.members.len() {
        let mut maintenance = fixture.cluster.connect(member).await?.maintenance;
        let status = maintenance.status(StatusRequest {}).await?.into_inner();
        if status.header.unwrap_or_default().member_id == status.leader {
            return Ok(member);
        }
    }
    bail!("there is no leader")
}

pub async fn recovers(fixture: &mut Fixture<'_>) -> Result<()> {
    let client = fixture.client()?;
    let mut controllers = BTreeMap::new();
    for name in ["one", "two"] {
        controllers.insert(name.to_owned(), start_controller(fixture, name)?);
    }
    let kind_key = "fleet/kinds/blue";
    let started_at = Instant::now();
    put_with_retries(&client, kind_key, r#"{"workers":4,"job":"paint"}"#).await?;
    let fleet = wait_for_workers(&client, "paint", 4).await?;
    println!("4 workers started after {:.2?}", started_at.elapsed());

    let (name, pid) = fleet.first_key_value().context("no worker")?;
    process::kill(*pid);
    let started_at = Instant::now();
    let fleet = poll("a new worker", async || {
        let new_fleet = wait_for_workers(&client, "paint", 4).await?;
        Ok((new_fleet.get(name) != Some(pid)).then_some(new_fleet))
    })
    .await?;
    println!(
        "a worker killed: replaced after {:.2?}",
        started_at.elapsed()
    );

    let leader = leading_controller(&client).await?;
    let controller = controllers.remove(&leader);
    let started_at = Instant::now();
    // Dropping the controller kills its process.
    drop(controller.context("one of the two controllers must be the leader")?);
    put_with_retries(&client, kind_key, r#"{"workers":6,"job":"paint"}"#).await?;
    let larger_fleet = wait_for_workers(&client, "paint", 6).await?;
    let time = started_at.elapsed();
    println!("the leading controller killed: 6 workers after {time:.2?}");
    let still_running = fleet
        .iter()
        .all(|(name, pid)| larger_fleet.get(name) == Some(pid));
    ensure!(
        still_running,
        "workers stopped when the controller was killed"
    );

    let leader = store_leader(fixture).await?;
    let started_at = Instant::now();
    fixture.cluster.members[leader].kill()?;
    put_with_retries(&client, kind_key, r#"{"workers":3,"job":"sing"}"#).await?;
    let smaller_fleet = wait_for_workers(&client, "sing", 3).await?;
    let time = started_at.elapsed();
    println!("the leader of the store killed: 3 workers of another job after {time:.2?}");
    fixture.cluster.members[leader].start()?;
    fixture.cluster.wait_ready().await?;

    // When `kind_key` is deleted, the workers that it declares stop. All their processes must exit.
    while needs_retry(client.delete(kind_key).await)? {}
    wait_for_workers(&client, "sing", 0).await?;
    let mut running_pids: Vec<u32> = smaller_fleet
        .values()
        .chain(larger_fleet.values())
        .copied()
        .collect();
    poll("the exit of all workers", async || {
        running_pids.retain(|pid| is_running(*pid));
        Ok(running_pids.is_empty().then_some(()))
    })
    .await
}
