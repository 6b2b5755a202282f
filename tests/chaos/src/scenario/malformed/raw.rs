//! Sends random bytes instead of HTTP/2, and random bytes instead of protobuf messages.

use std::time::Duration;

use rand::{Rng, RngExt, rngs::StdRng};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use crate::scenario::abuse::wire::{
    GRPC, Http2, TRAILERS, frames::PREFACE, grpc_message, read_all,
};

/// The beginning of a TLS handshake.
const CLIENT_HELLO: &[u8] = b"\x16\x03\x01\x02\0\x01\0\x01\xfc\x03\x03";

const HTTP1: &[u8] = b"POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999\r\n\r\n";

const MAX_NOISE: usize = 6000;

/// How long a connection waits for a response to random bytes.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(30);

/// The time limit of a gRPC request.
const CALL_TIMEOUT: Duration = Duration::from_millis(300);

/// The gRPC methods to call.
const METHODS: [&str; 22] = [
    "KV/Range",
    "KV/Put",
    "KV/DeleteRange",
    "KV/Txn",
    "KV/Compact",
    "KV/RangeStream",
    "KV/NoSuchMethod",
    "NoSuchService/Put",
    "Watch/Watch",
    "Lease/LeaseGrant",
    "Lease/LeaseRevoke",
    "Lease/LeaseKeepAlive",
    "Lease/LeaseTimeToLive",
    "Lease/LeaseLeases",
    "Cluster/MemberAdd",
    "Cluster/MemberRemove",
    "Cluster/MemberPromote",
    "Cluster/MemberList",
    "Maintenance/Status",
    "Maintenance/HashKV",
    "Maintenance/MoveLeader",
    "Auth/Authenticate",
];

/// Random messages to these methods crash etcd.
const CRASHES_ETCD: [&str; 2] = ["Maintenance/Alarm", "Cluster/MemberUpdate"];

/// Opens connections and sends random bytes. On some connections the valid beginning of a protocol comes first.
/// Errors are expected.
pub async fn send_random_bytes(port: u16, connections: u32, random: &mut StdRng) {
    for number in 0..connections {
        let Ok(mut stream) = TcpStream::connect(("127.0.0.1", port)).await else {
            continue;
        };
        let opening: &[u8] = match number % 5 {
            0 => &[],
            1 => PREFACE,
            2 => CLIENT_HELLO,
            3 => HTTP1,
            _ => b"GET /",
        };
        let noise = noise(random, MAX_NOISE);
        let _ = stream.write_all(opening).await;
        let _ = stream.write_all(&noise).await;
        if number % 2 == 0 {
            let _ = stream.shutdown().await;
        }
        let mut response = [0; 512];
        let _ = timeout(RESPONSE_TIMEOUT, stream.read(&mut response)).await;
    }
}

/// Calls every method with random bytes as the message. Half of the messages begin with a valid field.
pub async fn send_random_messages(port: u16, is_etcd: bool, messages: u32, random: &mut StdRng) {
    let extra_methods = CRASHES_ETCD.iter().filter(|_| !is_etcd);
    for method in METHODS.iter().chain(extra_methods) {
        for number in 0..messages {
            let beginning: &[u8] = match number % 2 {
                0 => b"",
                _ => b"\x0a\x03abc",
            };
            let message = [beginning, &noise(random, 200)].concat();
            let _ = timeout(CALL_TIMEOUT, call(port, method, &message)).await;
        }
    }
}

/// Sends one gRPC request over a new connection, because a member may close a connection after an invalid message.
async fn call(port: u16, method: &str, message: &[u8]) -> anyhow::Result<()> {
    let connection = Http2::connect(port).await?;
    let path = format!("/etcdserverpb.{method}");
    let body = grpc_message(false, message);
    let stream = connection.post(&path, &[GRPC, TRAILERS], body, true);
    let response = stream.await?.response.await?;
    read_all(response.into_body()).await.map(drop)
}

fn noise(random: &mut StdRng, max_length: usize) -> Vec<u8> {
    let mut bytes = vec![0; random.random_range(1..=max_length)];
    random.fill_bytes(&mut bytes);
    bytes
}
