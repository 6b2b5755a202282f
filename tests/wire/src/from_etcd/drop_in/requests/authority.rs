//! In HTTP, `:authority` is a host name. gRPC does not use it, so clients send various values.

use anyhow::{Context, Result, bail, ensure};
use tokio::process::Command;

use super::{RANGE, range};
use crate::operations::telemetry::compare_members;
use crate::operations::telemetry::frames::{
    CONTINUATION, Client, DATA, END_HEADERS, END_STREAM, GOAWAY, HEADERS, RESET, header_block,
    literal, prefixed,
};
use crate::support::cluster::Cluster;
use crate::support::command;
use crate::support::options::Options;

const AUTHORITIES: &[&str] = &[
    "localhost:2379",
    "#initially=[http://127.0.0.1:2379]",
    "#initially=[http://a:1;http://b:2]",
    "%2Ftmp%2Fx.sock",
    "/tmp/x.sock",
    "user:password@host",
    "user:password@",
    "two words",
    "a:1,b:2",
    "[::1",
    "\"",
    "?",
    "",
];

/// `:method: POST` and `:scheme: http` as indices into HPACK's static table.
const METHOD_AND_SCHEME: [u8; 2] = [0x83, 0x86];
/// The first byte of an `:authority` field that the server must add to HPACK's dynamic table.
const INDEXED_AUTHORITY: u8 = 0x41;
/// A field that refers to the newest entry of the dynamic table.
const DYNAMIC_INDEX: u8 = 0x80 | 62;

/// The code of a RST_STREAM frame, or 0 for a response.
type ResetCode = u32;

/// Sends the headers in several forms: in one frame, with padding and priority, in several frames,
/// and from the dynamic table.
pub async fn frames(options: &Options) -> Result<()> {
    let codes = compare_members(options, &[], async |cluster| {
        let mut codes = Vec::new();
        for authority in AUTHORITIES {
            codes.push((*authority, reset_codes(cluster, authority).await?));
        }
        Ok(codes)
    });
    let mut codes = codes.await?;
    codes.retain(|(_, codes)| *codes != [0; 4]);
    ensure!(
        codes.is_empty(),
        "the server reset streams with these values of :authority: {codes:?}"
    );
    Ok(())
}

async fn reset_codes(cluster: &Cluster, authority: &str) -> Result<[ResetCode; 4]> {
    let mut client = Client::connect(cluster.members[0].client_port).await?;
    let headers = header_block(RANGE, authority)?;
    client.send(HEADERS, END_HEADERS, 1, &headers).await?;
    let whole_code = send_message_and_wait(&mut client, 1).await?;

    const PADDED_WITH_PRIORITY: u8 = 0x28;
    let payload = [&[3, 0, 0, 0, 0, 9][..], &headers[..], &[0; 3][..]].concat();
    let flags = END_HEADERS | PADDED_WITH_PRIORITY;
    client.send(HEADERS, flags, 3, &payload).await?;
    let padded_code = send_message_and_wait(&mut client, 3).await?;

    let at = headers.len() / 2;
    client.send(HEADERS, 0, 5, &headers[..at]).await?;
    let (middle, rest) = headers[at..].split_at(9);
    client.send(CONTINUATION, 0, 5, middle).await?;
    client.send(CONTINUATION, END_HEADERS, 5, rest).await?;
    let split_code = send_message_and_wait(&mut client, 5).await?;

    // The first request adds the value to the dynamic table, the second one refers to it.
    let length = u8::try_from(authority.len())?;
    let indexed_field = [&[INDEXED_AUTHORITY, length][..], authority.as_bytes()].concat();
    let block = headers_with_authority(&indexed_field)?;
    client.send(HEADERS, END_HEADERS, 7, &block).await?;
    let first_code = send_message_and_wait(&mut client, 7).await?;
    let block = headers_with_authority(&[DYNAMIC_INDEX])?;
    client.send(HEADERS, END_HEADERS, 9, &block).await?;
    let second_code = send_message_and_wait(&mut client, 9).await?;
    Ok([
        whole_code,
        padded_code,
        split_code,
        first_code.max(second_code),
    ])
}

/// The headers of a call, in the order of grpc-go.
fn headers_with_authority(authority: &[u8]) -> Result<Vec<u8>> {
    let path = literal(":path", RANGE)?;
    let content = literal("content-type", "application/grpc")?;
    Ok([&METHOD_AND_SCHEME[..], &path[..], authority, &content[..]].concat())
}

/// Sends a range request on a stream whose headers are already sent, and waits for the response.
async fn send_message_and_wait(client: &mut Client, stream: u32) -> Result<ResetCode> {
    let message = prefixed(&range())?;
    client.send(DATA, END_STREAM, stream, &message).await?;
    loop {
        let frame = client.receive().await?;
        match frame.kind {
            GOAWAY => bail!("the connection ended on stream {stream}: {frame:?}"),
            DATA if frame.stream == stream => return Ok(0),
            RESET if frame.stream == stream => return frame.number(0).context("no error code"),
            _ => {}
        }
    }
}

/// Like [`frames`], but with etcd's Go client. Its values of `:authority` are in `clients/go/authority.go`.
pub async fn go_client(options: &Options) -> Result<()> {
    let program = options.clients.join("go/clients");
    let stdout = compare_members(options, &[], async |cluster| {
        let mut command = Command::new(&program);
        command.env("CLIENT_ENDPOINTS", cluster.endpoints());
        let output = command::output(command.arg("authority")).await;
        output.context("`cargo xtask clients` installs the program")
    });
    let stdout = stdout.await?;
    ensure!(stdout.lines().count() > 5, "{stdout:?}");
    Ok(())
}
