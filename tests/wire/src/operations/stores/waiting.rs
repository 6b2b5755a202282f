//! Responses that wait for their client, or for the rate of their store, must stay within its memory.

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt, future::try_join_all, stream};
use mainstay_harness::process::{peak_resident, resident_of_files, wait_async};
use mainstay_proto::etcdserverpb::{self as pb, request_op::Request};
use mainstay_proto::v3electionpb::{LeaderRequest, election_client::ElectionClient};
use mainstay_proto::v3lockpb::{LockRequest, lock_client::LockClient};
use prost::Message;
use tokio::time::sleep;
use tonic::Streaming;

use super::hosting::{self, Hosting};
use super::neighbours::{expect_status, put, txn};
use super::search::data::{op, prefix, put_many};
use crate::support::command;
use crate::support::options::Options;
use crate::support::target::Connection;

const MEMORY_BYTES: u64 = 256 << 20;
const LARGE_BYTES: usize = 1_400_000;

async fn start(options: &Options) -> Result<(Hosting, Connection)> {
    let plan = hosting::plan(options, 1).flag(format!("--memory-bytes={MEMORY_BYTES}"));
    let mut hosting = Hosting::start(&plan, &["a"]).await?;
    let connection = hosting.act_as("a")?.connect(0).await?;
    Ok((hosting, connection))
}

/// The mapped pages of the program do not count: the kernel can drop them, and a development build has over 40 MiB.
fn check_peak(hosting: &Hosting) -> Result<()> {
    let pid = hosting.cluster.members[0].pid();
    let pid = pid.context("the member has died")?;
    let peak = peak_resident(pid)? - resident_of_files(pid)?;
    ensure!(peak < MEMORY_BYTES, "the member has used {peak} bytes");
    Ok(())
}

/// Opens a stream with a watch of the keys that begin with each letter.
async fn watch(connection: &Connection, letters: &[&str]) -> Result<Streaming<pb::WatchResponse>> {
    let request = |letter: &&str| {
        let pb::RangeRequest { key, range_end, .. } = prefix(letter);
        let create = pb::WatchCreateRequest {
            key,
            range_end,
            fragment: true,
            ..Default::default()
        };
        pb::WatchRequest {
            request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
        }
    };
    let requests = stream::iter(Vec::from_iter(letters.iter().map(request)));
    let mut responses = connection.watch.clone().watch(requests).await?.into_inner();
    for _ in letters {
        responses.message().await?;
    }
    Ok(responses)
}

/// Hundreds of streams wait with the same long event.
pub async fn frames(options: &Options) -> Result<()> {
    let (mut hosting, mut a) = start(options).await?;
    hosting.store("update a --bytes-per-second=1MiB").await?;
    let mut streams = Vec::new();
    for letters in [vec![&["d"][..]; 12], vec![&["k", "v"][..]; 300]].concat() {
        streams.push(watch(&a, letters).await?);
    }
    put_many(&a, "d", 0..1, 250_000, 0).await?;
    let large = op(Request::RequestPut(pb::PutRequest {
        key: "v".into(),
        value: vec![7; LARGE_BYTES].into(),
        ..Default::default()
    }));
    a.kv.txn(txn(Vec::new(), vec![put("k", false), large]))
        .await?;
    let (mut responses, mut large_events) = (stream::select_all(streams), 0);
    while large_events < 2 {
        let response = responses.next().await.context("the streams have ended")??;
        large_events += usize::from(response.encoded_len() > LARGE_BYTES);
    }
    check_peak(&hosting)
}

/// While other streams use the whole rate, a stream of short events must get more than one in each turn.
pub async fn short_events(options: &Options) -> Result<()> {
    const SHORT_EVENTS: usize = 40;
    let (mut hosting, mut a) = start(options).await?;
    hosting.store("update a --bytes-per-second=1MiB").await?;
    let mut streams = vec![watch(&a, &["s"]).await?];
    for _ in 0..3 {
        streams.push(watch(&a, &["l"; SHORT_EVENTS]).await?);
    }
    let mut responses = stream::select_all(streams);
    let write = async {
        put_many(&a, "l", 0..1, 300_000, 0).await?;
        for _ in 0..SHORT_EVENTS {
            a.kv.txn(txn(Vec::new(), vec![put("s", false)])).await?;
        }
        anyhow::Ok(())
    };
    let read = async {
        let (mut short, mut long) = (0, 0);
        while short < SHORT_EVENTS {
            let response = responses.next().await.context("the streams have ended")??;
            match response.encoded_len() < 100_000 {
                true => short += response.events.len(),
                false => long += 1,
            }
            ensure!(
                long < 2 * SHORT_EVENTS,
                "{short} short events beside {long} long ones"
            );
        }
        Ok(())
    };
    tokio::try_join!(write, read).map(drop)
}

/// The lists of many watches fill the memory. A revision that each stream reads from the disk does not.
pub async fn paused_watchers(options: &Options) -> Result<()> {
    for (streams, watches, keys, key_bytes) in [(10, 200, 1000, 1), (12, 1, 7000, 2000)] {
        let (mut hosting, mut a) = start(options).await?;
        put_many(&a, &"k".repeat(key_bytes), 0..keys, 1, 0).await?;
        let (mut healthy, mut paused) = (watch(&a, &["v"]).await?, Vec::new());
        for _ in 0..streams {
            let connection = hosting.act_as("a")?.connect(0).await?;
            paused.push(watch(&connection, &vec!["k"; watches]).await?);
        }
        let pb::RangeRequest { key, range_end, .. } = prefix("k");
        let prev_kv = false;
        a.kv.delete_range(pb::DeleteRangeRequest {
            key,
            range_end,
            prev_kv,
        })
        .await?;
        let is_full = async || Ok(hosting.store("list").await?.contains("UNSENT-EVENTS"));
        if watches > 1 {
            wait_async("the events fill the memory", command::LIMIT, sleep, is_full).await?;
        }
        for bytes in [1, 100_000] {
            put_many(&a, "v", 0..1, bytes, 0).await?;
            let response = healthy
                .message()
                .await?
                .context("the healthy stream has ended")?;
            ensure!(response.events.len() == 1, "{response:?}");
        }
        check_peak(&hosting)?;
        // A stream that has lost events must not go on with later ones.
        put_many(&a, "k-later", 0..1, 1, 0).await?;
        let check = async |mut responses: Streaming<pb::WatchResponse>| {
            let mut counts = vec![0; watches];
            while counts.iter().any(|count| *count <= keys)
                && let Ok(Some(response)) = responses.message().await
            {
                let count = &mut counts[response.watch_id as usize];
                for event in response.events {
                    let is_delete =
                        event.r#type() == mainstay_proto::mvccpb::event::EventType::Delete;
                    ensure!(is_delete == (*count < keys), "a wrong event after {count}");
                    *count += 1;
                }
            }
            Ok(())
        };
        try_join_all(paused.into_iter().take(2).map(check)).await?;
    }
    Ok(())
}

/// A lock that gets no watch must fail. It must not ask again and again.
pub async fn lock_without_a_watch(options: &Options) -> Result<()> {
    let (mut hosting, a) = start(options).await?;
    hosting.store("update a --watchers=1").await?;
    let _only_watch = watch(&a, &["k"]).await?;
    let lock = async || {
        LockClient::new(a.channel.clone())
            .lock(LockRequest {
                name: "l".into(),
                lease: 0,
            })
            .await
    };
    lock().await?;
    expect_status(lock().await, "too many watches")
}

pub async fn elections(options: &Options) -> Result<()> {
    const CALLS: usize = 250;
    let (hosting, a) = start(options).await?;
    put_many(&a, "e/", 0..1, LARGE_BYTES, 0).await?;
    let request = || LeaderRequest { name: "e".into() };
    let client = || ElectionClient::new(a.channel.clone());
    let leader = async |_| client().leader(request()).await.map(drop);
    let observe = async |_| {
        client()
            .observe(request())
            .await?
            .into_inner()
            .try_next()
            .await
            .map(drop)
    };
    try_join_all((0..CALLS).map(leader)).await?;
    try_join_all((0..CALLS).map(observe)).await?;
    check_peak(&hosting)
}
