//! `cargo xtask bench kubernetes`: the loads of a large Kubernetes cluster. Beside the times, it measures what each request
//! costs the members (`costs.rs`).

mod api_server;
mod costs;
mod go_client;
mod leases;
mod light_client;
pub mod memory;
mod table;

use anyhow::Result;

use self::costs::Meter;
pub use self::go_client::GoClient;
pub use self::table::table;
use crate::client::block_on;
use crate::large::{pods, pods::Pods, traffic::Traffic};
use crate::product::RunningCluster;
use crate::readings::Readings;
use crate::workloads::ClusterSetup::{Empty, OneMember, Unshared};
use crate::workloads::{VALUE_SIZE, Workload, workload};

const PODS: f64 = 100_000.0;

const FIRST_LEASES: &str = "leases-first";
const LEASES: &str = "leases";
const LIGHT_LEASES: &str = "leases-light";
const LINEARIZABLE: &str = "linearizable";
const SERIALIZABLE: &str = "serializable";
const LISTS: &str = "lists";
const API_SERVER: &str = "api-server";

#[rustfmt::skip]
pub const LOADS: &[Workload] = &[
    workload(FIRST_LEASES, "leases of 130,000 nodes, first renewal of each", Unshared, leases::first_renewals),
    workload(LEASES, "leases, later renewals", Unshared, leases::with_go_client),
    workload(LIGHT_LEASES, "leases, light client", Unshared, light_client::measure),
    workload(LINEARIZABLE, "linearizable read of one key, 100/1000", Empty, |cluster, readings| {
        read(cluster, readings, LINEARIZABLE, 'l')
    }),
    workload(SERIALIZABLE, "serializable read of one key, 100/1000", Empty, |cluster, readings| {
        read(cluster, readings, SERIALIZABLE, 's')
    }),
    workload(LISTS, "100,000 objects of 4 KiB, one member", OneMember, list),
    workload(API_SERVER, "API server with 5,000 nodes", Unshared, api_server::measure),
];

fn read(
    cluster: &RunningCluster,
    readings: &mut Readings,
    load: &str,
    consistency: char,
) -> Result<()> {
    let total = cluster.scaled(80_000.0);
    cluster
        .client
        .put_numbered("one/", 1, &"v".repeat(VALUE_SIZE))?;
    let line = format!("range one/00000000 --consistency {consistency} --total {total}");
    let meter = Meter::start(cluster)?;
    let summary = cluster.client.run_load(100, 1000, &line)?;
    readings.set(&format!("{load}.rate"), summary.per_second);
    meter.record(readings, load, total as f64)
}

fn list(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    let objects = load_pods(cluster)?;
    cluster.wait_until_idle()?;
    let flags = format!("--prefix={} --count={objects} lists", pods::PREFIX);
    let client = GoClient::prepare(&cluster.client.endpoints, &flags)?;
    block_on(client.run(readings, LISTS))
}

fn pod_traffic(cluster: &RunningCluster, endpoint: &str) -> Traffic {
    Traffic::new(
        format!("http://{endpoint}"),
        Pods::with_count(cluster.scaled(PODS)),
    )
}

/// Returns their number.
fn load_pods(cluster: &RunningCluster) -> Result<u64> {
    block_on(pod_traffic(cluster, &cluster.find_leader()?).load())?;
    Ok(cluster.scaled(PODS))
}
