//! Responses that are sent in pieces.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use mainstay_proto::etcdserverpb::{self as pb, watch_request::RequestUnion};
use prost::Message;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::Command;

use super::{MEMORY_BYTES, metric, peak};
use crate::operations::stores::search::data::{prefix, put_many};
use crate::operations::telemetry::frames::{Client, DATA, END_STREAM};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;
use crate::support::plain_http::send;

const KEYS: usize = 500;
const VALUE_BYTES: usize = 50_000;
const WINDOW_UPDATE: u8 = 8;

async fn filled(options: &Options) -> Result<Cluster> {
    let plan = Plan::new(options.subject(), "subject", 1).flag("--memory-bytes=67108864");
    let cluster = Cluster::start(&plan).await?;
    put_many(&cluster.connect(0).await?, "k", 0..KEYS, VALUE_BYTES, 0).await?;
    Ok(cluster)
}

/// A call whose client takes only the first window of HTTP/2.
struct Paused(Client, Vec<u8>);

impl Paused {
    async fn call(cluster: &Cluster, path: &str, request: impl Message) -> Result<Paused> {
        let mut client = Client::connect(cluster.members[0].client_port).await?;
        client.call(1, path, &request.encode_to_vec()).await?;
        client.send(DATA, END_STREAM, 1, &[]).await?;
        let mut call = Paused(client, Vec::new());
        call.receive(1000).await?;
        Ok(call)
    }

    async fn receive(&mut self, bytes: usize) -> Result<()> {
        while self.1.len() < bytes {
            let frame = self.0.receive().await?;
            if frame.kind == DATA {
                self.1.extend(frame.payload);
            }
        }
        Ok(())
    }

    async fn message<T: Message + Default>(&mut self) -> Result<T> {
        for stream in [0, 1] {
            self.0
                .send(WINDOW_UPDATE, 0, stream, &(1_u32 << 28).to_be_bytes())
                .await?;
        }
        self.receive(5).await?;
        let end = 5 + u32::from_be_bytes(self.1[1..5].try_into()?) as usize;
        self.receive(end).await?;
        Ok(T::decode(&self.1.drain(..end).as_slice()[5..])?)
    }
}

pub async fn compaction(options: &Options) -> Result<()> {
    let cluster = filled(options).await?;
    let mut other = cluster.connect(0).await?;
    let pb::RangeRequest { key, range_end, .. } = prefix("k");
    let mut list = Paused::call(&cluster, "/etcdserverpb.KV/Range", prefix("k")).await?;
    let request = pb::DeleteRangeRequest {
        key: key.clone(),
        range_end: range_end.clone(),
        prev_kv: true,
    };
    let mut delete = Paused::call(&cluster, "/etcdserverpb.KV/DeleteRange", request).await?;
    let header = other.kv.range(prefix("k")).await?.into_inner().header;
    let start_revision = header.context("no header")?.revision;
    let create = pb::WatchCreateRequest {
        key,
        range_end,
        start_revision,
        prev_kv: true,
        ..Default::default()
    };
    let request = pb::WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    let mut watch = Paused::call(&cluster, "/etcdserverpb.Watch/Watch", request).await?;

    put_many(&other, "k", 0..1, 1, 0).await?;
    other
        .kv
        .compact(pb::CompactionRequest {
            revision: start_revision + 1,
            physical: true,
        })
        .await?;
    other
        .maintenance
        .defragment(pb::DefragmentRequest {})
        .await?;

    let kvs = list.message::<pb::RangeResponse>().await?.kvs;
    ensure!(kvs.len() == KEYS && kvs.iter().all(|kv| kv.value.len() == VALUE_BYTES));
    ensure!(
        delete
            .message::<pb::DeleteRangeResponse>()
            .await?
            .prev_kvs
            .iter()
            .eq(&kvs)
    );
    ensure!(watch.message::<pb::WatchResponse>().await?.created);
    let events = watch.message::<pb::WatchResponse>().await?.events;
    ensure!(events.iter().flat_map(|event| &event.prev_kv).eq(&kvs));
    ensure!(watch.message::<pb::WatchResponse>().await?.events.len() == 1);
    Ok(())
}

pub async fn json(options: &Options) -> Result<()> {
    let cluster = filled(options).await?;
    let member = &cluster.members[0];
    let mut request =
        json!({"key": "aw==", "range_end": "bA==", "prev_kv": true, "limit": KEYS - 1});
    let call = async |path: &str| -> Result<Value> {
        let response = send(member.client_port, "POST", path, &request.to_string()).await?;
        Ok(serde_json::from_str(&response.body)?)
    };
    let list = call("/v3/kv/range").await?;
    let delete = call("/v3/kv/deleterange").await?;
    let kvs = delete["prev_kvs"]
        .as_array()
        .context("no previous records")?;
    ensure!(kvs.len() == KEYS && list["more"] == true && list["count"] == delete["deleted"]);
    ensure!(
        list["kvs"]
            .as_array()
            .is_some_and(|listed| listed[..] == kvs[..KEYS - 1])
    );

    request["start_revision"] = delete["header"]["revision"].clone();
    let line = first_events(&cluster, request).await?;
    let events = line["result"]["events"].as_array().context("no events")?;
    ensure!(events.iter().map(|event| &event["prev_kv"]).eq(kvs));
    Ok(())
}

async fn first_events(cluster: &Cluster, request: Value) -> Result<Value> {
    let member = &cluster.members[0];
    let mut curl = Command::new("curl")
        .args([
            "-sN",
            "--noproxy",
            "*",
            "-d",
            &json!({"create_request": request}).to_string(),
        ])
        .arg(format!("{}/v3/watch", member.client_url()))
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(curl.stdout.take().context("no output")?).lines();
    lines.next_line().await?;
    Ok(serde_json::from_str(
        &lines.next_line().await?.context("no events")?,
    )?)
}

pub async fn short_events(options: &Options) -> Result<()> {
    const EVENTS: usize = 100_000;
    let plan =
        Plan::new(options.subject(), "subject", 1).flag(format!("--memory-bytes={MEMORY_BYTES}"));
    let cluster = Cluster::start(&plan).await?;
    put_many(&cluster.connect(0).await?, "k", 0..EVENTS, 1, 0).await?;
    let mut request = json!({"key": "aw==", "range_end": "bA=="});
    let delete = send(
        cluster.members[0].client_port,
        "POST",
        "/v3/kv/deleterange",
        &request.to_string(),
    )
    .await?;
    request["start_revision"] =
        serde_json::from_str::<Value>(&delete.body)?["header"]["revision"].take();
    request["prev_kv"] = true.into();
    let line = first_events(&cluster, request).await?;
    ensure!(line["result"]["events"].as_array().map(Vec::len) == Some(EVENTS));
    ensure!(peak(&cluster)? < MEMORY_BYTES * 3 / 4);
    Ok(())
}

/// Whole copies would fill the 21 MiB for responses, and others would have to wait.
pub async fn large_key(options: &Options) -> Result<()> {
    const BYTES: usize = 1_400_000;
    let cluster = filled(options).await?;
    put_many(&cluster.connect(0).await?, "v", 0..1, BYTES, 0).await?;
    let request = pb::RangeRequest {
        key: "v0000000".into(),
        ..Default::default()
    };
    let mut readers = Vec::new();
    for _ in 0..60 {
        readers.push(Paused::call(&cluster, "/etcdserverpb.KV/Range", request.clone()).await?);
    }
    let held = metric(
        &cluster,
        r#"mainstay_client_memory_bytes{store="default",part="responses"}"#,
    )
    .await?;
    ensure!(held < 16 << 20, "the readers hold {held} bytes");
    for mut reader in readers {
        ensure!(
            reader.message::<pb::RangeResponse>().await?.kvs[0]
                .value
                .len()
                == BYTES
        );
    }
    Ok(())
}

/// The places of all records of these lists would need more than the member can grant.
pub async fn slow_lists(options: &Options) -> Result<()> {
    const SHORT_KEYS: usize = 100_000;
    let plan = Plan::new(options.subject(), "subject", 1).flag("--memory-bytes=134217728");
    let cluster = Cluster::start(&plan).await?;
    let fast = cluster.connect(0).await?;
    put_many(&fast, "k", 0..SHORT_KEYS, 1, 0).await?;
    let mut slow = Vec::new();
    for _ in 0..40 {
        slow.push(Paused::call(&cluster, "/etcdserverpb.KV/Range", prefix("k")).await?);
    }
    let mut kv = fast.kv.clone().max_decoding_message_size(usize::MAX);
    let pb::RangeRequest { key, range_end, .. } = prefix("k");
    let prev_kv = true;
    let deleted = kv
        .delete_range(pb::DeleteRangeRequest {
            key,
            range_end,
            prev_kv,
        })
        .await?
        .into_inner();
    ensure!(deleted.prev_kvs.len() == SHORT_KEYS);
    let compaction = pb::CompactionRequest {
        revision: deleted.header.context("no header")?.revision,
        physical: false,
    };
    kv.compact(compaction).await?;
    for list in slow.iter_mut().step_by(39) {
        ensure!(list.message::<pb::RangeResponse>().await?.kvs == deleted.prev_kvs);
    }
    Ok(())
}

/// The lines of all these watchers would need more than the member has. Yet none of them must lose its connection.
pub async fn slow_json_watchers(options: &Options) -> Result<()> {
    let plan = Plan::new(options.subject(), "subject", 1).flag("--memory-bytes=67108864");
    let cluster = Cluster::start(&plan).await?;
    put_many(&cluster.connect(0).await?, "k", 0..1, 1_400_000, 0).await?;
    let request = json!({"key": "aw==", "range_end": "bA==", "start_revision": 1});
    let body = json!({"create_request": request}).to_string();
    // A response in HTTP/1.0 has no chunks.
    let head = "POST /v3/watch HTTP/1.0\r\nHost: localhost\r\nContent-Length";
    let call = format!("{head}: {}\r\n\r\n{body}", body.len());
    let mut slow = Vec::new();
    for _ in 0..40 {
        let mut socket = TcpStream::connect(("127.0.0.1", cluster.members[0].client_port)).await?;
        socket.write_all(call.as_bytes()).await?;
        let mut lines = BufReader::new(socket).lines();
        while !lines
            .next_line()
            .await?
            .context("no watch")?
            .contains("created")
        {}
        slow.push(lines);
    }
    let fast = first_events(&cluster, request).await?;
    ensure!(fast["result"]["events"][0]["kv"]["value"].is_string());
    for mut lines in slow {
        let line = lines.next_line().await?.context("no events")?;
        ensure!(serde_json::from_str::<Value>(&line)? == fast);
    }
    Ok(())
}
