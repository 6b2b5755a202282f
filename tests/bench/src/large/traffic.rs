//! The requests of an API server, to one member.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use mainstay_proto::etcdserverpb::{self as pb, request_op, watch_request};
use mainstay_proto::etcdserverpb::{
    kv_client::KvClient, maintenance_client::MaintenanceClient, watch_client::WatchClient,
};
use tokio::time::{Instant, sleep};
use tonic::transport::{Channel, Endpoint};

use super::ledger::Ledger;
use super::pods::{PREFIX, PREFIX_END, Pods};

const LOAD_CLIENTS: u64 = 8;
const LOAD_BATCH: u64 = 100;
/// The version of the objects that the load writes.
pub const FIRST_VERSION: u64 = 0;
const PAGE_OBJECTS: i64 = 10_000;
/// A list is measured over at most this many objects.
const LIST_OBJECTS_MAX: usize = 500_000;
const COMPACTION_INTERVAL: Duration = Duration::from_secs(10);
const WINDOW_BYTES: u32 = 8 << 20;

pub struct Traffic {
    url: String,
    pods: Pods,
}

pub struct Download {
    pub bytes: u64,
    /// The longest time without a message.
    pub gap: Duration,
}

impl Traffic {
    pub fn new(url: String, pods: Pods) -> Traffic {
        Traffic { url, pods }
    }

    async fn connect(&self) -> Result<Channel> {
        connect(self.url.clone()).await
    }

    async fn kv(&self) -> Result<KvClient<Channel>> {
        Ok(KvClient::new(self.connect().await?).max_decoding_message_size(usize::MAX))
    }

    pub async fn load(&self) -> Result<()> {
        let client = async |client: u64| {
            let mut kv = self.kv().await?;
            let firsts = (client * LOAD_BATCH..self.pods.count)
                .step_by((LOAD_CLIENTS * LOAD_BATCH) as usize);
            for first in firsts {
                let numbers = first..self.pods.count.min(first + LOAD_BATCH);
                let success = numbers
                    .map(|number| put(&self.pods, number, FIRST_VERSION))
                    .collect();
                kv.txn(pb::TxnRequest {
                    success,
                    ..Default::default()
                })
                .await?;
            }
            anyhow::Ok(())
        };
        try_join_all((0..LOAD_CLIENTS).map(client)).await.map(drop)
    }

    /// Returns the objects per second.
    pub async fn list_in_pages(&self) -> Result<f64> {
        let (mut kv, began, mut objects) = (self.kv().await?, Instant::now(), 0);
        let mut request = pb::RangeRequest {
            limit: PAGE_OBJECTS,
            ..all_pods()
        };
        while objects < LIST_OBJECTS_MAX {
            let page = kv.range(request.clone()).await?.into_inner();
            objects += page.kvs.len();
            let Some(last) = page.kvs.last().filter(|_| page.more) else {
                break;
            };
            request.key = [&last.key[..], &[0]].concat().into();
            request.revision = page.header.context("no header")?.revision;
        }
        self.list_rate(objects, began)
    }

    /// Returns the objects per second.
    pub async fn list_as_stream(&self) -> Result<f64> {
        let (began, mut objects) = (Instant::now(), 0);
        let request = pb::RangeRequest {
            limit: LIST_OBJECTS_MAX as i64,
            ..all_pods()
        };
        let mut chunks = self.kv().await?.range_stream(request).await?.into_inner();
        while let Some(chunk) = chunks.message().await? {
            objects += chunk
                .range_response
                .map_or(0, |response| response.kvs.len());
        }
        self.list_rate(objects, began)
    }

    fn list_rate(&self, objects: usize, began: Instant) -> Result<f64> {
        let expected = LIST_OBJECTS_MAX.min(self.pods.count as usize);
        ensure!(
            objects == expected,
            "the list has {objects} objects instead of {expected}"
        );
        Ok(objects as f64 / began.elapsed().as_secs_f64())
    }

    /// Reads all objects, and fails unless each has its last acknowledged write. No writes may be running.
    pub async fn check_against(&self, ledger: &Ledger) -> Result<()> {
        let (mut kv, mut objects) = (self.kv().await?, 0);
        for (key, range_end) in Pods::namespaces() {
            let request = pb::RangeRequest {
                key,
                range_end,
                ..Default::default()
            };
            let mut chunks = kv.range_stream(request).await?.into_inner();
            while let Some(chunk) = chunks.message().await? {
                for object in chunk
                    .range_response
                    .iter()
                    .flat_map(|response| &response.kvs)
                {
                    ledger.check(&self.pods, object)?;
                    objects += 1;
                }
            }
        }
        ensure!(
            objects == self.pods.count,
            "the store has {objects} objects instead of {}",
            self.pods.count
        );
        Ok(())
    }

    /// Downloads a backup, into `file` if there is one.
    pub async fn back_up(&self, file: Option<&Path>) -> Result<Download> {
        let mut file = file.map(File::create).transpose()?;
        let mut client = MaintenanceClient::new(self.connect().await?);
        let (mut heard_at, mut gap) = (Instant::now(), Duration::ZERO);
        let mut bytes = 0;
        let mut messages = client.snapshot(pb::SnapshotRequest {}).await?.into_inner();
        while let Some(message) = messages.message().await? {
            gap = gap.max(heard_at.elapsed());
            bytes += message.blob.len() as u64;
            file.as_mut()
                .map(|file| file.write_all(&message.blob))
                .transpose()?;
            heard_at = Instant::now();
        }
        Ok(Download { bytes, gap })
    }

    /// Deletes one namespace in each request. A delete of millions of keys takes longer than the timeout of a request.
    pub async fn delete_and_compact(&self) -> Result<()> {
        let (mut kv, mut deleted) = (self.kv().await?, 0);
        for (key, range_end) in Pods::namespaces() {
            let request = pb::DeleteRangeRequest {
                key,
                range_end,
                prev_kv: false,
            };
            deleted += kv.delete_range(request).await?.into_inner().deleted;
        }
        ensure!(
            deleted.unsigned_abs() == self.pods.count,
            "{deleted} of {} objects were deleted",
            self.pods.count
        );
        let revision = revision(&mut kv).await?;
        kv.compact(pb::CompactionRequest {
            revision,
            physical: true,
        })
        .await?;
        Ok(())
    }
}

pub fn put(pods: &Pods, number: u64, version: u64) -> pb::RequestOp {
    let put = pb::PutRequest {
        key: pods.key(number),
        value: pods.value(number, version),
        ..Default::default()
    };
    pb::RequestOp {
        request: Some(request_op::Request::RequestPut(put)),
    }
}

pub async fn connect(url: String) -> Result<Channel> {
    let endpoint = Endpoint::from_shared(url)?.initial_stream_window_size(WINDOW_BYTES);
    Ok(endpoint
        .initial_connection_window_size(WINDOW_BYTES)
        .connect()
        .await?)
}

pub async fn watch_with_previous(
    channel: Channel,
    key: &'static str,
    end: &'static str,
) -> Result<tonic::Streaming<pb::WatchResponse>> {
    watch_from(channel, key, end, 0).await
}

/// Watches with previous values. A `start_revision` of 0 means the next revision.
pub async fn watch_from(
    channel: Channel,
    key: &'static str,
    end: &'static str,
    start_revision: i64,
) -> Result<tonic::Streaming<pb::WatchResponse>> {
    let create = pb::WatchCreateRequest {
        start_revision,
        key: key.into(),
        range_end: end.into(),
        prev_kv: true,
        ..Default::default()
    };
    let request = pb::WatchRequest {
        request_union: Some(watch_request::RequestUnion::CreateRequest(create)),
    };
    let requests =
        futures::StreamExt::chain(futures::stream::iter([request]), futures::stream::pending());
    let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
    Ok(client.watch(requests).await?.into_inner())
}

fn all_pods() -> pb::RangeRequest {
    pb::RangeRequest {
        key: PREFIX.into(),
        range_end: PREFIX_END.into(),
        ..Default::default()
    }
}

pub async fn revision(kv: &mut KvClient<Channel>) -> Result<i64> {
    let get = pb::RangeRequest {
        key: Bytes::from_static(b"missing"),
        ..Default::default()
    };
    Ok(kv
        .range(get)
        .await?
        .into_inner()
        .header
        .context("no header")?
        .revision)
}

/// Like the API server, compacts to the revision of the previous round. Returns only with an error.
pub async fn compact_regularly(mut kv: KvClient<Channel>) -> Result<()> {
    let mut compacted = 0;
    loop {
        let revision = revision(&mut kv).await?;
        sleep(COMPACTION_INTERVAL).await;
        if revision > std::mem::replace(&mut compacted, revision) {
            kv.compact(pb::CompactionRequest {
                revision,
                physical: false,
            })
            .await?;
        }
    }
}
