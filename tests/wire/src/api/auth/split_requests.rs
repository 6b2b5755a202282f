//! A client with a valid token sends many requests, each in several parts. The memory limits for unauthenticated clients
//! must not apply to these requests.

use anyhow::{Result, ensure};
use mainstay_proto::etcdserverpb::PutRequest;
use prost::Message;

use super::fixture::{self, Fixture};
use crate::operations::snapshot::Product;
use crate::operations::telemetry::frames::{
    Client, DATA, END_HEADERS, END_STREAM, GOAWAY, HEADERS, PING, header_block, literal, prefixed,
};
use crate::support::options::Options;

/// The headers of this many requests fit into the memory of an unauthenticated connection. Together with their messages, the
/// requests do not fit.
const REQUESTS: u32 = 400;
const VALUE_BYTES: usize = 2400;

pub async fn run(options: &Options) -> Result<()> {
    let fixture = Fixture::open(&fixture::plan(options, Product::Mainstay, &[]).tls(false)).await?;
    let mut client = Client::connect(fixture.cluster.members[0].client_port).await?;
    let mut headers = header_block("/etcdserverpb.KV/Put", "localhost")?;
    headers.extend(literal("token", &fixture.root_token)?);
    let put = PutRequest {
        key: "key".into(),
        value: vec![0; VALUE_BYTES].into(),
        ..PutRequest::default()
    };
    let message = prefixed(&put.encode_to_vec())?;

    // After this successful call, the connection counts as authenticated.
    client.send(HEADERS, END_HEADERS, 1, &headers).await?;
    client.send(DATA, END_STREAM, 1, &message).await?;
    expect_successes(&mut client, 1).await?;

    let (first_part, rest) = message.split_at(10);
    let (second_part, last_part) = rest.split_at(rest.len() - 1);
    for (kind, flags, payload) in [
        (HEADERS, END_HEADERS, &headers[..]),
        (DATA, 0, first_part),
        (DATA, 0, second_part),
    ] {
        send_on_all_streams(&mut client, kind, flags, payload).await?;
        wait_until_received(&mut client).await?;
    }
    send_on_all_streams(&mut client, DATA, END_STREAM, last_part).await?;
    expect_successes(&mut client, REQUESTS).await
}

async fn send_on_all_streams(
    client: &mut Client,
    kind: u8,
    flags: u8,
    payload: &[u8],
) -> Result<()> {
    for request in 1..=REQUESTS {
        client.send(kind, flags, 2 * request + 1, payload).await?;
    }
    Ok(())
}

/// Waits until the server has received all frames. Fails if it responds to a request, because no request is complete yet.
async fn wait_until_received(client: &mut Client) -> Result<()> {
    client.send(PING, 0, 0, &[0; 8]).await?;
    loop {
        let frame = client.receive().await?;
        ensure!(frame.kind != HEADERS, "a request was refused: {frame:?}");
        if frame.kind == PING && frame.is_ack() {
            return Ok(());
        }
    }
}

/// Waits until `count` calls have ended. Each must have a response message; a refused call has none.
async fn expect_successes(client: &mut Client, count: u32) -> Result<()> {
    let (mut ended_calls, mut messages) = (0, 0);
    while ended_calls < count {
        let frame = client.receive().await?;
        ensure!(frame.kind != GOAWAY, "the server sent GOAWAY: {frame:?}");
        messages += u32::from(frame.kind == DATA);
        ended_calls += u32::from(frame.kind == HEADERS && frame.flags & END_STREAM != 0);
    }
    ensure!(
        messages == count,
        "only {messages} of {count} calls succeeded"
    );
    Ok(())
}
