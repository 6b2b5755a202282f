//! The keys of the demo and their types.
//!
//! Users write the spec of each worker kind to `fleet/kinds/<kind>`. `fleet/workers/<kind>.<number>` is the key
//! of a worker. The worker renews the lease of its key, so the key disappears when the worker stops or dies.

use std::time::Duration;

use anyhow::Result;
use mainstay_client::resource::{Json, Resource};
use mainstay_client::{Client, KeyValue};
use serde::{Deserialize, Serialize};

/// The name of the leader election between the replicas of the controller.
pub const ELECTION: &str = "fleet/leader";
/// The TTL of a worker's lease.
pub const WORKER_TTL: Duration = Duration::from_secs(3);
/// The TTL of the leader's lease.
pub const CONTROLLER_TTL: Duration = Duration::from_secs(3);
/// The maximum number of workers of a kind, even if the spec has a higher number.
pub const MAX_WORKERS: usize = 50;

/// The spec of one worker kind, such as `blue`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Kind {
    pub workers: usize,
    /// What each worker does. When this changes, the workers are replaced.
    #[serde(default = "idle")]
    pub job: String,
}

fn idle() -> String {
    "idle".to_owned()
}

/// The status of a kind.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KindStatus {
    pub working: usize,
    pub starting: usize,
}

impl Resource for Kind {
    const KIND: &'static str = "fleet/kinds";
    type Status = KindStatus;
    type Format = Json;
}

/// The value of a worker's key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Worker {
    pub job: String,
    /// `None` until the process has started.
    pub pid: Option<u32>,
}

impl Resource for Worker {
    const KIND: &'static str = "fleet/workers";
    type Status = ();
    type Format = Json;
}

/// The kind in the name of a worker: `blue` for `blue.3`.
pub fn kind_of(worker: &str) -> Option<&str> {
    worker.rsplit_once('.').map(|(kind, _)| kind)
}

/// The part of the key after `prefix`. `None` if the key does not begin with `prefix`.
pub fn name_after<'a>(prefix: &str, kv: &'a KeyValue) -> Option<&'a str> {
    std::str::from_utf8(&kv.key).ok()?.strip_prefix(prefix)
}

/// Decodes the key-value pair of a worker. Returns the worker's name and the decoded value.
pub fn decode_worker(kv: &KeyValue) -> Option<(String, Worker)> {
    let name = name_after("fleet/workers/", kv)?;
    let worker = serde_json::from_slice(&kv.value).ok()?;
    Some((name.to_owned(), worker))
}

/// Stops all workers by revoking their leases.
pub async fn stop_workers(client: &Client) -> Result<()> {
    for kv in client.get("fleet/workers/").prefix().await?.kvs {
        client.revoke_lease(kv.lease).await?;
    }
    Ok(())
}
