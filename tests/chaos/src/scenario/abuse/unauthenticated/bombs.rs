//! Messages that are small on the wire but large after decompression or decoding.

use std::io::Write;

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use mainstay_proto::etcdserverpb as pb;
use prost::Message;

use super::{Endpoint, grpc, hold_streams, json, repeat};
use crate::scenario::abuse::{
    test_cluster::Target,
    wire::{GRPC, GZIP, TRAILERS, grpc_message},
};

/// An empty operation of a transaction: field 2 without content. After decoding, it needs more than
/// 100 bytes of memory.
const EMPTY_OPERATION: [u8; 2] = [0x12, 0];

/// This many operations give a message of the maximum size, 2 MiB.
const OPERATIONS: usize = 1 << 20;

/// A JSON request may have 8 MiB. An empty operation and a comma need three bytes.
const JSON_OPERATIONS: usize = 2_700_000;

/// The longest user name that fits into a message.
const NAME_BYTES: usize = (2 << 20) - 64;

const HEADERS: &[(&str, &str)] = &[GRPC, TRAILERS, GZIP];

fn txn_bomb() -> anyhow::Result<(Endpoint, Bytes)> {
    compressed("KV/Txn", &EMPTY_OPERATION.repeat(OPERATIONS))
}

/// A compressed login with a huge user name. A login is the only request that a member must decode for
/// unauthenticated clients.
fn login_bomb() -> anyhow::Result<(Endpoint, Bytes)> {
    let (name, password) = ("a".repeat(NAME_BYTES), "wrong".into());
    let request = pb::AuthenticateRequest { name, password };
    compressed("Auth/Authenticate", &request.encode_to_vec())
}

fn compressed(method: &str, content: &[u8]) -> anyhow::Result<(Endpoint, Bytes)> {
    let mut packer = GzEncoder::new(Vec::new(), Compression::best());
    packer.write_all(content)?;
    let mut endpoint = grpc(method);
    endpoint.headers = HEADERS;
    Ok((endpoint, grpc_message(true, &packer.finish()?)))
}

/// Each stream sends its message and stays open.
pub async fn send_on_open_streams(target: Target) -> anyhow::Result<usize> {
    let (connections, streams) = (target.scale(3, 20), target.scale(30, 200));
    let (endpoint, request) = txn_bomb()?;
    let txns = hold_streams(&target, connections, streams, endpoint, request);
    let (endpoint, request) = login_bomb()?;
    let logins = hold_streams(&target, connections, streams, endpoint, request);
    let (txns, logins) = tokio::join!(txns, logins);
    Ok(txns + logins)
}

/// Sends complete requests, one after the other.
pub async fn send_complete(target: Target) -> anyhow::Result<usize> {
    let (endpoint, request) = txn_bomb()?;
    let txns = repeat(&target, 8, 10_000, endpoint, move |_| request.clone());
    // Only a few logins, because each may add a line to the member's log.
    let (endpoint, request) = login_bomb()?;
    let logins = repeat(&target, 4, 10, endpoint, move |_| request.clone());
    let (txns, logins) = tokio::join!(txns, logins);
    Ok(txns + logins)
}

/// JSON transactions of the maximum size with as many operations as possible.
pub async fn send_json(target: Target) -> anyhow::Result<usize> {
    let operations = "{},".repeat(JSON_OPERATIONS);
    let text = Bytes::from(format!("{{\"success\":[{operations}{{}}]}}"));
    let txn = json("/v3/kv/txn");
    Ok(repeat(&target, 8, 1000, txn, move |_| text.clone()).await)
}
