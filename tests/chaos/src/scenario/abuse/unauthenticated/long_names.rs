//! Very long user names, keys, paths and headers.

use bytes::{BufMut, Bytes, BytesMut};
use mainstay_proto::etcdserverpb as pb;
use prost::Message;

use super::{grpc, hold_connections, json, repeat};
use crate::{
    convert,
    scenario::abuse::{test_cluster::Target, wire::grpc_message},
};

/// The length of a user name or a key.
const NAME_BYTES: usize = 2_000_000;

/// The length of a path, below the server's limit.
const PATH_BYTES: usize = 50_000;

/// The number of logins of each client. It is small, because each login may add a long line to the
/// member's log.
const LOGINS: usize = 10;

/// Logins with long user names, over gRPC and as JSON.
pub async fn log_in(target: Target) -> anyhow::Result<usize> {
    let (name, password) = ("\u{1}".repeat(NAME_BYTES), "wrong".into());
    let request = pb::AuthenticateRequest { name, password };
    let message = grpc_message(false, &request.encode_to_vec());
    let endpoint = grpc("Auth/Authenticate");
    let by_grpc = repeat(&target, 4, LOGINS, endpoint, move |_| message.clone());
    let name = "a".repeat(NAME_BYTES);
    let text = Bytes::from(format!("{{\"name\":\"{name}\",\"password\":\"x\"}}"));
    let endpoint = json("/v3/auth/authenticate");
    let by_json = repeat(&target, 4, LOGINS, endpoint, move |_| text.clone());
    let (grpc_count, json_count) = tokio::join!(by_grpc, by_json);
    Ok(grpc_count + json_count)
}

/// Requests with long keys, paths and headers.
pub async fn send_requests(target: Target) -> anyhow::Result<usize> {
    let read = convert::range(&"a".repeat(NAME_BYTES), "", 0, 0, false);
    let read = grpc_message(false, &read.encode_to_vec());
    let keys = repeat(&target, 4, 1000, grpc("KV/Range"), move |_| read.clone());
    let unknown_method = grpc(&format!("KV/{}", "a".repeat(PATH_BYTES)));
    let paths = repeat(&target, 4, 1000, unknown_method, |_| Bytes::new());
    let mut head = BytesMut::from("GET /health HTTP/1.1\r\nHost: member\r\nName: ");
    head.put_bytes(b'a', 4 * NAME_BYTES);
    let headers = hold_connections(&target, 20, head.freeze());
    let (key_count, path_count, header_count) = tokio::join!(keys, paths, headers);
    Ok(key_count + path_count + header_count)
}
