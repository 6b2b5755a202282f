//! `--grpc-keepalive-min-time` and `--max-concurrent-streams`: how a server reacts to clients that
//! exceed them.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_proto::etcdserverpb as pb;
use prost::Message;

use super::compare_members;
use super::frames::{ACK, Client, DATA, Frame, GOAWAY, PING, RESET, SETTINGS};
use crate::support::options::Options;

const WATCH: &str = "/etcdserverpb.Watch/Watch";
/// How many pings a client tries to send. If they come too fast, a server closes the connection before the last one.
const PINGS: usize = 10;
/// Sets the minimum interval between pings, for the second part of the test `pings`.
const MIN_TIME: &str = "--grpc-keepalive-min-time=100ms";
/// The interval between the pings of a client that respects `MIN_TIME`.
const SLOW_INTERVAL: Duration = Duration::from_millis(200);

/// The number of pings sent, and the error code and the reason of the GOAWAY frame, if there was one.
type PingResult = (usize, Option<(u32, String)>);

pub async fn pings(options: &Options) -> Result<()> {
    let refusal = Some((11, "too_many_pings".to_owned()));
    let fast = compare_members(options, &[], async |cluster| {
        let port = cluster.members[0].client_port;
        Ok([
            send_pings(port, false, Duration::ZERO).await?,
            send_pings(port, true, Duration::ZERO).await?,
        ])
    })
    .await?;
    let expected = [(4, refusal.clone()), (4, refusal.clone())];
    ensure!(fast == expected, "without a pause between pings: {fast:?}");
    let slow = compare_members(options, &[MIN_TIME], async |cluster| {
        let port = cluster.members[0].client_port;
        Ok([
            send_pings(port, false, SLOW_INTERVAL).await?,
            send_pings(port, true, SLOW_INTERVAL).await?,
            send_pings(port, true, Duration::ZERO).await?,
        ])
    })
    .await?;
    // Without an open call, even slow pings are refused.
    let expected = [(4, refusal.clone()), (PINGS, None), (4, refusal)];
    ensure!(slow == expected, "with a pause between pings: {slow:?}");
    Ok(())
}

fn watch_request() -> Vec<u8> {
    let create = pb::WatchCreateRequest {
        key: "k".into(),
        ..Default::default()
    };
    let union = pb::watch_request::RequestUnion::CreateRequest(create);
    let request = pb::WatchRequest {
        request_union: Some(union),
    };
    request.encode_to_vec()
}

/// Sends pings with a pause after each response, with or without an open watch.
async fn send_pings(port: u16, watching: bool, pause: Duration) -> Result<PingResult> {
    let mut client = Client::connect(port).await?;
    let is_settings_ack = |frame: &Frame| frame.kind == SETTINGS && frame.is_ack();
    let mut goaway = receive_until(&mut client, is_settings_ack).await?;
    if watching {
        client.call(1, WATCH, &watch_request()).await?;
        goaway = receive_until(&mut client, |frame| frame.kind == DATA).await?;
    }
    ensure!(goaway.is_none(), "GOAWAY before any ping: {goaway:?}");
    for sent in 1..=PINGS {
        client.send(PING, 0, 0, b"pingpong").await?;
        let is_ping_ack = |frame: &Frame| frame.kind == PING && frame.is_ack();
        let mut goaway = receive_until(&mut client, is_ping_ack).await?;
        if goaway.is_none() {
            tokio::time::sleep(pause).await;
            // grpc-go acknowledges even the ping that exceeds the limit, and then sends GOAWAY. So send
            // settings: the GOAWAY, if there is one, comes before their acknowledgement.
            client.send(SETTINGS, 0, 0, &[]).await?;
            goaway = receive_until(&mut client, is_settings_ack).await?;
        }
        if goaway.is_some() {
            return Ok((sent, goaway));
        }
    }
    Ok((PINGS, None))
}

/// Reads frames until one matches. Returns code and reason if a GOAWAY comes first.
async fn receive_until(
    client: &mut Client,
    matches: impl Fn(&Frame) -> bool,
) -> Result<Option<(u32, String)>> {
    loop {
        let frame = client.receive().await?;
        let goaway = read_goaway(&frame);
        if goaway.is_some() || matches(&frame) {
            return Ok(goaway);
        }
    }
}

/// Code and reason, if the frame is a GOAWAY.
fn read_goaway(frame: &Frame) -> Option<(u32, String)> {
    if frame.kind != GOAWAY {
        return None;
    }
    let reason = String::from_utf8_lossy(frame.payload.get(8..)?);
    Some((frame.number(4)?, reason.into_owned()))
}

pub async fn streams(options: &Options) -> Result<()> {
    const MAX: u32 = 3;
    let flags = ["--max-concurrent-streams=3"];
    let outcome = compare_members(options, &flags, async |cluster| {
        let mut client = Client::connect(cluster.members[0].client_port).await?;
        let max_streams = loop {
            let frame = client.receive().await?;
            if frame.kind == SETTINGS && !frame.is_ack() {
                break frame.max_streams();
            }
        };
        client.send(SETTINGS, ACK, 0, &[]).await?;
        for at in 0..=MAX {
            client.call(2 * at + 1, WATCH, &watch_request()).await?;
        }
        let reset = loop {
            let frame = client.receive().await?;
            if frame.kind == RESET {
                break (
                    frame.stream,
                    frame.number(0).context("the reset has no error code")?,
                );
            }
        };
        Ok((max_streams, reset))
    })
    .await?;
    // The server refuses the extra stream with REFUSED_STREAM (7), so the client may repeat the
    // request on another connection.
    ensure!(
        outcome == (Some(MAX), (2 * MAX + 1, 7)),
        "the stream limit, the id of the refused stream or the error code is wrong: {outcome:?}"
    );
    Ok(())
}
