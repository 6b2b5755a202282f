//! The gRPC headers for content type, compression and timeout.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http2;
use hyper::header::HeaderValue;
use hyper::{Method, Request};
use hyper_util::rt::{TokioExecutor, TokioIo};
use mainstay_harness::process::wait_async;
use mainstay_proto::etcdserverpb as pb;
use mainstay_proto::v3lockpb::LockRequest;
use prost::Message;
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::{RANGE, range};
use crate::operations::telemetry::compare_members;
use crate::operations::telemetry::frames::prefixed;
use crate::support::cluster::Cluster;
use crate::support::options::Options;

const LOCK: &str = "/v3lockpb.Lock/Lock";

/// HTTP status, gRPC status, and whether the message is compressed.
#[derive(Debug, PartialEq)]
struct GrpcResult {
    status: u16,
    grpc_status: Option<HeaderValue>,
    compressed: bool,
}

/// Sends one request with these headers.
async fn send(
    cluster: &Cluster,
    method: Method,
    path: &str,
    headers: &[(&str, &str)],
    body: Vec<u8>,
) -> Result<GrpcResult> {
    let port = cluster.members[0].client_port;
    let stream = TcpStream::connect(("127.0.0.1", port)).await?;
    let (mut sender, connection) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let mut request = Request::builder()
        .method(method)
        .uri(format!("http://127.0.0.1:{port}{path}"))
        .header("te", "trailers");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(Full::new(Bytes::from(body)))?;
    let (head, body) = sender.send_request(request).await?.into_parts();
    let body = body.collect().await?;
    let trailers = body.trailers().cloned().unwrap_or_default();
    let status = trailers.get("grpc-status");
    let status = status.or_else(|| head.headers.get("grpc-status"));
    Ok(GrpcResult {
        status: head.status.as_u16(),
        grpc_status: status.cloned(),
        compressed: body.to_bytes().first() == Some(&1),
    })
}

const GRPC: (&str, &str) = ("content-type", "application/grpc");

/// Headers of requests that are served.
const SERVED: &[(&str, &str)] = &[
    ("te", "trailers"),
    ("content-type", "application/grpc+proto"),
    ("content-type", "application/grpc;a=b"),
    ("grpc-encoding", "identity"),
    ("grpc-timeout", "5S"),
];
/// Methods and headers of requests that are refused. These requests have no body, because etcd may
/// reset the stream of a client that is still sending one.
const REFUSED: &[(Method, &str, &str)] = &[
    (Method::POST, "content-type", "application/grpc-web"),
    (Method::POST, "content-type", "application/grpc-web+proto"),
    (Method::POST, "content-type", "application/grpcx"),
    (Method::POST, "content-type", "application/json"),
    (Method::POST, "content-type", ""),
    (Method::GET, "te", "trailers"),
    (Method::PUT, "te", "trailers"),
    (Method::POST, "grpc-encoding", "snappy"),
    (Method::POST, "grpc-timeout", "5"),
    (Method::POST, "grpc-timeout", "soon"),
    (Method::POST, "grpc-timeout", "123456789S"),
];

/// Both servers must serve and refuse the same requests.
pub async fn compare(options: &Options) -> Result<()> {
    let results = compare_members(options, &[], async |cluster| {
        let mut results = Vec::new();
        let served = SERVED
            .iter()
            .map(|(name, value)| (Method::POST, *name, *value));
        for (at, (method, name, value)) in served.chain(REFUSED.iter().cloned()).enumerate() {
            let body = match at < SERVED.len() {
                true => prefixed(&range())?,
                false => Vec::new(),
            };
            let headers = match name {
                "content-type" => vec![(name, value)],
                _ => vec![GRPC, (name, value)],
            };
            let response = send(cluster, method.clone(), RANGE, &headers, body).await;
            let response = response.with_context(|| format!("{method} {name}: {value}"))?;
            results.push((method, name, value, response));
        }
        Ok(results)
    })
    .await?;
    for (at, row) in results.iter().enumerate() {
        let is_served = row.3.grpc_status == Some(HeaderValue::from_static("0"));
        ensure!(is_served == (at < SERVED.len()), "{row:?}");
    }
    Ok(())
}

/// A call that waits for a lock ends when its timeout expires.
pub async fn deadline(options: &Options) -> Result<()> {
    let name = "name".into();
    let lock = LockRequest { name, lease: 0 };
    let lock = prefixed(&lock.encode_to_vec())?;
    let results = compare_members(options, &[], async |cluster| {
        let first = send(cluster, Method::POST, LOCK, &[GRPC], lock.clone()).await?;
        let since = Instant::now();
        let headers = [GRPC, ("grpc-timeout", "700m")];
        // etcd resets the stream, Mainstay returns a status. Clients treat both as an exceeded
        // deadline.
        let expired = match send(cluster, Method::POST, LOCK, &headers, lock.clone()).await {
            Ok(result) => result.grpc_status == Some(HeaderValue::from_static("4")),
            Err(reset) => format!("{reset:#}").contains("stream no longer needed"),
        };
        let elapsed = since.elapsed().as_millis();
        ensure!(
            (600..5000).contains(&elapsed),
            "the call with a timeout of 700 ms ended after {elapsed} ms"
        );
        // The cancelled call must leave no key behind.
        let lock_keys = pb::RangeRequest {
            key: "name/".into(),
            range_end: "name0".into(),
            ..Default::default()
        };
        let mut kv = cluster.connect(0).await?.kv;
        let what = "only the key of the lock's owner remains";
        wait_async(what, Duration::from_secs(5), sleep, async || {
            Ok(kv.range(lock_keys.clone()).await?.into_inner().kvs.len() == 1)
        })
        .await?;
        Ok((first, expired))
    })
    .await?;
    ensure!(results.1, "the call did not time out: {results:?}");
    Ok(())
}
