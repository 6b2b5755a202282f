//! `cargo xtask bench threads`: the CPU time that each server thread needs per request.
//!
//! The other benchmarks show the throughput that the members reach on this machine. This one shows how much
//! additional cores would help: if only one thread can do some work, that thread limits the throughput
//! on any machine.

pub mod cpu_times;
pub mod http2;
pub mod lean_client;
pub mod table;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_client::WatchStream;
use mainstay_proto::etcdserverpb::{PutRequest, RangeRequest};

use self::cpu_times::CpuTimes;
use self::lean_client::{CLIENTS, LeanClient, encode};
pub use self::table::table;
use crate::client::block_on;
use crate::library;
use crate::product::RunningCluster;
use crate::readings::Readings;
use crate::workloads::ClusterSetup::Empty;
use crate::workloads::{VALUE_SIZE, Workload, workload};

/// The number of puts, and of reads of each kind.
const REQUESTS: f64 = 60_000.0;

/// The names of the loads. They differ from the names of the workloads that use etcd's tool `benchmark`.
pub const PUT: &str = "put-cpu";
pub const READ: &str = "read-cpu";
const SERIALIZABLE: &str = "serializable-cpu";
const EVENT: &str = "event-cpu";

/// All loads, in the order in which they run.
pub const LOADS: &[Workload] = &[
    workload(PUT, "put", Empty, put),
    workload(READ, "linearizable read of one key", Empty, read),
    workload(
        SERIALIZABLE,
        "serializable read of one key",
        Empty,
        serializable_read,
    ),
    workload(EVENT, "watch event for one client", Empty, watch_event),
];

fn put(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    let numbers = 0..cluster.scaled(REQUESTS);
    let puts: Vec<Bytes> = numbers.map(encoded_put).collect();
    measure_requests(cluster, readings, PUT, "KV/Put", &puts)
}

fn read(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    measure_reads(cluster, readings, READ, false)
}

fn serializable_read(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    measure_reads(cluster, readings, SERIALIZABLE, true)
}

/// Each put gives every client one event. The next put follows when all clients have received this event,
/// so etcd and Mainstay send the same number of messages.
fn watch_event(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    let (put, put_count) = ([encoded_put(0)], cluster.scaled(1000.0) as usize);
    block_on(async {
        let mut client = LeanClient::connect(&cluster.client.endpoints).await?;
        let mut watches = open_watches(&cluster.client.endpoints).await?;
        let before = CpuTimes::read(&cluster.pids())?;
        for _ in 0..put_count {
            client.send("KV/Put", &put).await?;
            for watch in &mut watches {
                let response = watch.message().await?.context("a watch has ended")?;
                let is_expected = response.events().len() == 1;
                ensure!(is_expected, "expected one event: {response:?}");
            }
        }
        let requests = put_count * watches.len();
        record(cluster, readings, EVENT, &before, requests)
    })
}

/// Little-endian, so that consecutive numbers do not give neighbouring keys.
fn key(number: u64) -> Bytes {
    number.to_le_bytes().to_vec().into()
}

fn encoded_put(number: u64) -> Bytes {
    encode(&PutRequest {
        key: key(number),
        value: vec![b'v'; VALUE_SIZE].into(),
        ..PutRequest::default()
    })
}

fn measure_reads(
    cluster: &RunningCluster,
    readings: &mut Readings,
    load: &str,
    serializable: bool,
) -> Result<()> {
    let request = encode(&RangeRequest {
        key: key(0),
        serializable,
        ..RangeRequest::default()
    });
    let requests = vec![request; cluster.scaled(REQUESTS) as usize];
    measure_requests(cluster, readings, load, "KV/Range", &requests)
}

fn measure_requests(
    cluster: &RunningCluster,
    readings: &mut Readings,
    load: &str,
    method: &str,
    requests: &[Bytes],
) -> Result<()> {
    block_on(async {
        let mut client = LeanClient::connect(&cluster.client.endpoints).await?;
        // The reads need this key.
        client.send("KV/Put", &[encoded_put(0)]).await?;
        // Warm up with one request for each client. These requests are not measured.
        let warm_up_count = requests.len().min(CLIENTS);
        client.send(method, &requests[..warm_up_count]).await?;
        let before = CpuTimes::read(&cluster.pids())?;
        let cost = library::measure(requests.len() as u64, client.send(method, requests)).await?;
        // Print the client's cost too: a slow client gives the members smaller batches, and then the
        // members need more time for each request.
        let micros = cost.cpu_micros_per_operation();
        println!("  {load}: the client used {micros:.1} us of CPU time for each request");
        record(cluster, readings, load, &before, requests.len())
    })
}

/// Opens a watch of one key for each client.
async fn open_watches(endpoints: &[String]) -> Result<Vec<WatchStream>> {
    let mut watches = Vec::new();
    for endpoint in endpoints {
        let mut client = etcd_client::Client::connect([endpoint], None).await?;
        for _ in 0..CLIENTS / endpoints.len() {
            let mut watch = client.watch(key(0), None).await?;
            let created = watch.message().await?;
            created.context("the member has refused a watch")?;
            watches.push(watch);
        }
    }
    Ok(watches)
}

/// Records the CPU time since `before`, in microseconds per request.
fn record(
    cluster: &RunningCluster,
    readings: &mut Readings,
    load: &str,
    before: &CpuTimes,
    requests: usize,
) -> Result<()> {
    let used = CpuTimes::read(&cluster.pids())?.since(before);
    for (thread, seconds) in used {
        let micros = seconds * 1e6 / requests as f64;
        readings.set(&format!("{load}.{thread}"), micros);
    }
    Ok(())
}
