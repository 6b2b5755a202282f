//! Renews the leases with a client that leaves most of the CPU time to the members.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use mainstay_proto::etcdserverpb::{self as pb, compare, request_op::Request};
use prost::Message;

use super::leases::{self, Lease, WRITERS, Watcher};
use super::{LIGHT_LEASES, Meter};
use crate::client::block_on;
use crate::product::RunningCluster;
use crate::readings::Readings;
use crate::threads::http2::{Calls, Connection};
use crate::threads::lean_client::encode;

/// The renewals of one connection.
struct Renewals<'a> {
    due: VecDeque<&'a mut Lease>,
    /// By their stream.
    sent: HashMap<u32, (&'a mut Lease, Instant)>,
    end: Instant,
    times: Vec<Duration>,
}

impl Calls for Renewals<'_> {
    fn next_request(&mut self, stream: u32) -> Option<Bytes> {
        let now = Instant::now();
        let lease = self.due.pop_front_if(|_| now < self.end)?;
        let compare = pb::Compare {
            key: lease.key.clone(),
            target: compare::CompareTarget::Mod.into(),
            target_union: Some(compare::TargetUnion::ModRevision(lease.revision)),
            ..Default::default()
        };
        let get = Request::RequestRange(pb::RangeRequest {
            key: lease.key.clone(),
            ..Default::default()
        });
        let request = encode(&pb::TxnRequest {
            compare: vec![compare],
            success: vec![lease.put()],
            failure: vec![pb::RequestOp { request: Some(get) }],
        });
        self.sent.insert(stream, (lease, now));
        Some(request)
    }

    fn take_response(&mut self, stream: u32, message: &[u8]) -> Result<()> {
        let (lease, sent_at) = self
            .sent
            .remove(&stream)
            .context("a response has no request")?;
        let response = pb::TxnResponse::decode(message)?;
        ensure!(response.succeeded, "{:?} has another revision", lease.key);
        lease.revision = response.header.context("no header")?.revision;
        self.times.push(sent_at.elapsed());
        self.due.push_back(lease);
        Ok(())
    }
}

/// Returns the time of each renewal, when each watcher has all events.
pub async fn renew(cluster: &RunningCluster, leases: &mut [Lease]) -> Result<Vec<Duration>> {
    let mut watchers = Watcher::at_each_member(cluster).await?;
    let (endpoints, end) = (
        &cluster.client.endpoints,
        Instant::now() + leases::duration(cluster),
    );
    let renew_at = async |(endpoint, own): (&String, &mut [Lease])| {
        let mut renewals = Renewals {
            due: own.iter_mut().collect(),
            sent: HashMap::new(),
            end,
            times: Vec::new(),
        };
        let (mut connection, writers) =
            (Connection::open(endpoint).await?, WRITERS / endpoints.len());
        connection
            .call("/etcdserverpb.KV/Txn", &mut renewals, writers)
            .await?;
        anyhow::Ok(renewals.times)
    };
    let shares = leases.chunks_mut(leases.len().div_ceil(endpoints.len()));
    let writers = try_join_all(endpoints.iter().zip(shares).map(renew_at));
    let times = tokio::select! {
        times = leases::with_compactions(cluster, writers) => times?.concat(),
        ended = Watcher::receive(&mut watchers, usize::MAX) => bail!("a watcher has failed: {ended:?}"),
    };
    Watcher::receive(&mut watchers, times.len()).await?;
    Ok(times)
}

pub fn measure(cluster: &mut RunningCluster, readings: &mut Readings) -> Result<()> {
    let mut leases = block_on(leases::create(cluster))?;
    let (meter, began) = (Meter::start(cluster)?, Instant::now());
    let mut times = block_on(renew(cluster, &mut leases))?;
    let requests = times.len() as f64;
    readings.set(
        &format!("{LIGHT_LEASES}.rate"),
        requests / began.elapsed().as_secs_f64(),
    );
    times.sort_unstable();
    let p99 = times.get(times.len() * 99 / 100).context("no renewal")?;
    readings.set(&format!("{LIGHT_LEASES}.p99"), p99.as_secs_f64() * 1e3);
    meter.record(readings, LIGHT_LEASES, requests)
}
