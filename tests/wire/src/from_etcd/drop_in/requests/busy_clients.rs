//! Correct clients that send much at once, or leave streams unread, keep their connection.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb::{self as pb, watch_request::RequestUnion};
use prost::Message;
use tokio::time::sleep;

use super::{RANGE, range};
use crate::operations::telemetry::frames::{
    ACK, Client, DATA, END_HEADERS, END_STREAM, Frame, GOAWAY, HEADERS, RESET, SETTINGS,
    encode_frame, header_block, prefixed,
};
use crate::support::case::{Case, case};
use crate::support::cluster::{Cluster, Plan};
use crate::support::options::Options;
use crate::support::plain_http::metric;

const WINDOW_UPDATE: u8 = 8;
const CANCEL: [u8; 4] = 8_u32.to_be_bytes();
const LARGE_WINDOW: [u8; 4] = (1_u32 << 30).to_be_bytes();
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
/// The stream on which each client renews its lease.
const LEASE_STREAM: u32 = 1;
const LEASE: i64 = 7;

pub fn cases() -> Vec<Case> {
    vec![
        case("requests: unread watches", unread_watches),
        case("requests: many cancelled calls", cancelled_calls),
        case("requests: many renewals at once", many_renewals),
    ]
}

fn renewal() -> Vec<u8> {
    pb::LeaseKeepAliveRequest { id: LEASE }.encode_to_vec()
}

/// Starts a member, and a client that has renewed a lease once.
async fn start(options: &Options) -> Result<(Cluster, Client)> {
    let cluster = Cluster::start(&Plan::new(options.subject(), "subject", 1)).await?;
    let grant = pb::LeaseGrantRequest {
        id: LEASE,
        ttl: 600,
    };
    cluster.connect(0).await?.lease.lease_grant(grant).await?;
    let mut client = Client::connect(cluster.members[0].client_port).await?;
    client.send(WINDOW_UPDATE, 0, 0, &LARGE_WINDOW).await?;
    client.call(LEASE_STREAM, KEEP_ALIVE, &renewal()).await?;
    client
        .send(WINDOW_UPDATE, 0, LEASE_STREAM, &LARGE_WINDOW)
        .await?;
    read_until_data(&mut client, LEASE_STREAM).await?;
    // The larger window of the member applies only after this.
    client.send(SETTINGS, ACK, 0, &[]).await?;
    Ok((cluster, client))
}

/// Returns all frames up to the next data of this stream.
async fn read_until_data(client: &mut Client, stream: u32) -> Result<Vec<Frame>> {
    let mut frames = Vec::new();
    loop {
        let frame = client.receive().await?;
        match frame.kind {
            GOAWAY => bail!("closed: {}", String::from_utf8_lossy(&frame.payload)),
            DATA if frame.stream == stream => return Ok(frames),
            _ => frames.push(frame),
        }
    }
}

async fn renew(client: &mut Client) -> Result<Vec<Frame>> {
    client
        .send(DATA, 0, LEASE_STREAM, &prefixed(&renewal())?)
        .await?;
    read_until_data(client, LEASE_STREAM).await
}

/// The client never extends the windows of its watches. They share the bytes of their event.
async fn unread_watches(options: &Options) -> Result<()> {
    const WATCHES: usize = 40;
    const VALUE_BYTES: usize = 1_300_000;
    let (cluster, mut client) = start(options).await?;
    let create = pb::WatchCreateRequest {
        key: "k".into(),
        ..Default::default()
    };
    let request_union = Some(RequestUnion::CreateRequest(create));
    let watch = pb::WatchRequest { request_union }.encode_to_vec();
    for stream in (3..).step_by(2).take(WATCHES) {
        client
            .call(stream, "/etcdserverpb.Watch/Watch", &watch)
            .await?;
        read_until_data(&mut client, stream).await?;
    }
    let put = pb::PutRequest {
        key: "k".into(),
        value: vec![0; VALUE_BYTES].into(),
        ..Default::default()
    };
    cluster.connect(0).await?.kv.put(put).await?;
    let mut begun = std::collections::HashSet::new();
    wait_async(
        "each stream has a part of the event",
        Duration::from_secs(60),
        sleep,
        async || {
            let frames = renew(&mut client).await?;
            ensure!(frames.iter().all(|frame| frame.kind != RESET));
            begun.extend(
                frames
                    .iter()
                    .filter(|frame| frame.kind == DATA)
                    .map(|frame| frame.stream),
            );
            Ok(begun.len() == WATCHES)
        },
    )
    .await?;
    let sample = r#"mainstay_client_memory_bytes{store="default",part="events"}"#;
    let bytes = metric(cluster.http_endpoint(0), sample)
        .await?
        .unwrap_or_default() as usize;
    ensure!(
        (VALUE_BYTES..5 * VALUE_BYTES).contains(&bytes),
        "the events hold {bytes} bytes"
    );
    Ok(())
}

/// The calls time out while the member is paused. Like the C library, the client also sends a
/// window update for each call. Like the Java library, it sends data after some of its resets.
async fn cancelled_calls(options: &Options) -> Result<()> {
    let (mut cluster, mut client) = start(options).await?;
    let (headers, message) = (header_block(RANGE, "localhost")?, prefixed(&range())?);
    let mut frames = Vec::new();
    for stream in (3..).step_by(2).take(21_000) {
        frames.extend(encode_frame(HEADERS, END_HEADERS, stream, &headers)?);
        frames.extend(encode_frame(DATA, END_STREAM, stream, &message)?);
        frames.extend(encode_frame(
            WINDOW_UPDATE,
            0,
            stream,
            &5_u32.to_be_bytes(),
        )?);
        frames.extend(encode_frame(RESET, 0, stream, &CANCEL)?);
        if stream % 10 == 1 {
            frames.extend(encode_frame(DATA, END_STREAM, stream, &[])?);
        }
    }
    // The first part fits into the buffers of the socket.
    let (first, rest) = frames.split_at(64 << 10);
    cluster.members[0].pause()?;
    client.send_encoded(first).await?;
    cluster.members[0].resume()?;
    client.send_encoded(rest).await?;
    renew(&mut client).await.map(drop)
}

/// A client with many leases sends each renewal in a frame of its own.
async fn many_renewals(options: &Options) -> Result<()> {
    const RENEWALS: usize = 25_000;
    let (_cluster, mut client) = start(options).await?;
    let frame = encode_frame(DATA, 0, LEASE_STREAM, &prefixed(&renewal())?)?;
    client.send_encoded(&frame.repeat(RENEWALS)).await?;
    client.send(DATA, END_STREAM, LEASE_STREAM, &[]).await?;
    let mut responses = Vec::new();
    loop {
        let frame = client.receive().await?;
        match frame.kind {
            GOAWAY => bail!("closed: {}", String::from_utf8_lossy(&frame.payload)),
            DATA => responses.extend(frame.payload),
            RESET => bail!("the stream was reset: {frame:?}"),
            HEADERS => break,
            _ => {}
        }
    }
    let (mut rest, mut renewed) = (&responses[..], 0);
    while let Some((&[_, a, b, c, d], after)) = rest.split_first_chunk() {
        let (message, after) = after.split_at(u32::from_be_bytes([a, b, c, d]) as usize);
        renewed += usize::from(pb::LeaseKeepAliveResponse::decode(message)?.ttl > 0);
        rest = after;
    }
    ensure!(renewed == RENEWALS, "{renewed} renewals succeeded");
    Ok(())
}
