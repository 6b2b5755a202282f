//! The leases of nodes, which are most of what a large cluster writes. A writer compares the revision of a key and puts it.
//! Each member has a watcher with `prev_kv`, and the history is compacted after ten seconds.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt};
use mainstay_proto::etcdserverpb::{self as pb, kv_client::KvClient, request_op::Request};
use tonic::Streaming;
use tonic::transport::Channel;

use super::{FIRST_LEASES, GoClient, LEASES, Meter};
use crate::client::block_on;
use crate::large::{pods::mix, traffic};
use crate::product::RunningCluster;
use crate::readings::Readings;

pub const WRITERS: usize = 300;
const NODES: f64 = 130_000.0;
const SECONDS: f64 = 30.0;
const PREFIX: &str = "/registry/leases/kube-node-lease/";
const PREFIX_END: &str = "/registry/leases/kube-node-lease0";
const VALUE_BYTES: usize = 500;
const LOAD_BATCH: usize = 100;
const LOAD_CLIENTS: usize = 4;

pub struct Lease {
    pub key: Bytes,
    value: Bytes,
    pub revision: i64,
}

impl Lease {
    /// About a fifth of the value differs between nodes.
    fn of_node(number: u64) -> Lease {
        let [name, a, b, c, d, time] = [0, 1, 2, 3, 4, 5].map(|part| mix(6 * number + part));
        let value = format!(
            r#"k8s coordination.k8s.io/v1 Lease name:node-{name:016x} namespace:kube-node-lease uid:{a:016x}{b:016x}
ownerReferences:v1 Node node-{name:016x} {c:016x}{d:016x} managedFields:kubelet Update coordination.k8s.io/v1 FieldsV1
{{"f:metadata":{{"f:ownerReferences":{{".":{{}},"k:{c:016x}{d:016x}":{{}}}}}},"f:spec":{{"f:holderIdentity":{{}},
"f:leaseDurationSeconds":{{}},"f:renewTime":{{}}}}}} holder:node-{name:016x} 40 renewTime:{time:016x}"#
        );
        Lease {
            key: format!("{PREFIX}node-{name:016x}").into(),
            value: format!("{value:VALUE_BYTES$.VALUE_BYTES$}").into(),
            revision: 0,
        }
    }

    pub fn put(&self) -> pb::RequestOp {
        let put = pb::PutRequest {
            key: self.key.clone(),
            value: self.value.clone(),
            ..Default::default()
        };
        pb::RequestOp {
            request: Some(Request::RequestPut(put)),
        }
    }
}

/// A watch of all leases at one member.
pub struct Watcher {
    responses: Streaming<pb::WatchResponse>,
    events: usize,
}

impl Watcher {
    pub async fn at_each_member(cluster: &RunningCluster) -> Result<Vec<Watcher>> {
        let open = async |endpoint: &String| {
            let channel = traffic::connect(format!("http://{endpoint}")).await?;
            // A watch begins at the revision that its member has applied.
            traffic::revision(&mut KvClient::new(channel.clone())).await?;
            let mut responses = traffic::watch_with_previous(channel, PREFIX, PREFIX_END).await?;
            responses.message().await?.context("a watch was refused")?;
            Ok(Watcher {
                responses,
                events: 0,
            })
        };
        try_join_all(cluster.client.endpoints.iter().map(open)).await
    }

    /// Waits until each watcher has had this many events in all.
    pub async fn receive(watchers: &mut [Watcher], events: usize) -> Result<()> {
        let receive = async |watcher: &mut Watcher| {
            while watcher.events < events {
                let response = watcher
                    .responses
                    .message()
                    .await?
                    .context("a watch has ended")?;
                let has_previous = response.events.iter().all(|event| event.prev_kv.is_some());
                ensure!(
                    has_previous && !response.canceled,
                    "a watcher has fallen behind the compaction"
                );
                watcher.events += response.events.len();
            }
            Ok(())
        };
        try_join_all(watchers.iter_mut().map(receive))
            .await
            .map(drop)
    }
}

pub fn duration(cluster: &RunningCluster) -> Duration {
    Duration::from_secs_f64(SECONDS * cluster.scale)
}

async fn connect(cluster: &RunningCluster) -> Result<KvClient<Channel>> {
    let endpoint = cluster.client.endpoints.first().context("no member")?;
    Ok(KvClient::new(
        traffic::connect(format!("http://{endpoint}")).await?,
    ))
}

/// Creates the leases, and renews each once under the watchers. So the load begins as it would after hours.
pub async fn create(cluster: &RunningCluster) -> Result<Vec<Lease>> {
    let mut leases = Vec::from_iter((0..cluster.scaled(NODES)).map(Lease::of_node));
    let (mut kv, count) = (connect(cluster).await?, leases.len());
    put_all(&kv, &mut leases).await?;
    let mut watchers = Watcher::at_each_member(cluster).await?;
    tokio::try_join!(
        put_all(&kv, &mut leases),
        Watcher::receive(&mut watchers, count)
    )?;
    // The load's first compaction needs a later revision.
    let revision = traffic::revision(&mut kv).await? - 1;
    kv.compact(pb::CompactionRequest {
        revision,
        physical: true,
    })
    .await?;
    leases.sort_by(|a, b| a.key.cmp(&b.key));
    Ok(leases)
}

async fn put_all(kv: &KvClient<Channel>, leases: &mut [Lease]) -> Result<()> {
    let put = async |batch: &mut [Lease]| {
        let txn = pb::TxnRequest {
            success: batch.iter().map(Lease::put).collect(),
            ..Default::default()
        };
        let header = kv
            .clone()
            .txn(txn)
            .await?
            .into_inner()
            .header
            .context("no header")?;
        for lease in batch {
            lease.revision = header.revision;
        }
        Ok(())
    };
    let batches = futures::stream::iter(leases.chunks_mut(LOAD_BATCH));
    batches
        .map(Ok)
        .try_for_each_concurrent(LOAD_CLIENTS, put)
        .await
}

pub async fn with_compactions<T>(
    cluster: &RunningCluster,
    load: impl Future<Output = Result<T>>,
) -> Result<T> {
    let kv = connect(cluster).await?;
    tokio::select! {
        result = load => result,
        ended = traffic::compact_regularly(kv) => bail!("the compactions have ended: {ended:?}"),
    }
}

pub fn with_go_client(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    block_on(create(cluster))?;
    run_go_client(cluster, readings, LEASES)
}

/// No member has a lease in its cache of records, as after a restart.
pub fn first_renewals(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    let mut leases = Vec::from_iter((0..cluster.scaled(NODES)).map(Lease::of_node));
    block_on(async { put_all(&connect(cluster).await?, &mut leases).await })?;
    run_go_client(cluster, readings, FIRST_LEASES)
}

fn run_go_client(cluster: &RunningCluster, readings: &mut Readings, load: &str) -> Result<()> {
    let flags = format!(
        "--prefix={PREFIX} --count={WRITERS} --duration={:?} {load}",
        duration(cluster)
    );
    let client = GoClient::prepare(&cluster.client.endpoints, &flags)?;
    let meter = Meter::start(cluster)?;
    block_on(with_compactions(cluster, client.run(readings, load)))?;
    let requests = readings.get(&format!("{load}.requests"));
    meter.record(readings, load, requests.context("no count of requests")?)
}
