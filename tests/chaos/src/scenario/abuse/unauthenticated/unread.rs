//! Clients send requests that need no authentication, and do not read the responses.

use bytes::BytesMut;
use tokio::{task::JoinSet, time::sleep};

use super::{Endpoint, hold_connections, hold_time, ports, repeat};
use crate::scenario::abuse::{
    test_cluster::Target,
    wire::{
        GRPC, Http2, TRAILERS,
        frames::{END_HEADERS, END_STREAM, HEADERS, PREFACE, header_block_for, put_frame},
        grpc_message,
    },
};

/// Pages that need no authentication.
const PAGES: [&str; 4] = ["/metrics", "/debug/vars", "/member?watch=true", "/health"];

/// gRPC reflection requests: list all services, and describe `etcdserverpb.KV`.
const REFLECTION_REQUESTS: [&[u8]; 2] = [b"\x3a\x01*", b"\x22\x0fetcdserverpb.KV"];

/// Asks for pages on streams with a flow-control window of zero, so that the member cannot send the pages.
pub async fn request_pages(target: Target) -> anyhow::Result<usize> {
    let streams = target.scale(200, 1000);
    let mut clients = JoinSet::new();
    for port in ports(&target, target.scale(5, 20)) {
        clients.spawn(async move {
            let mut held = Vec::new();
            let Ok(client) = Http2::with_window(port, 0).await else {
                return held;
            };
            while held.len() < streams
                && let Ok(stream) = client.get(PAGES[held.len() % PAGES.len()]).await
            {
                held.push(stream);
            }
            held
        });
    }
    let held = clients.join_all().await;
    sleep(hold_time(&target)).await;
    Ok(held.iter().map(Vec::len).sum())
}

/// Calls an unknown method. The error response contains text from the request. Flow control does not
/// limit this response, because it consists of headers only.
pub async fn request_errors(target: Target) -> anyhow::Result<usize> {
    let header = header_block_for(&format!("/etcdserverpb.KV/{}", "a".repeat(1000)));
    let mut requests = BytesMut::from(PREFACE);
    for number in 0..5_000 {
        let flags = END_HEADERS | END_STREAM;
        put_frame(&mut requests, HEADERS, flags, 2 * number + 1, &header);
    }
    Ok(hold_connections(&target, target.scale(100, 500), requests.freeze()).await)
}

/// Sends reflection requests again and again.
pub async fn request_reflection(target: Target) -> anyhow::Result<usize> {
    let reflection = Endpoint {
        path: "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo".into(),
        headers: &[GRPC, TRAILERS],
    };
    let request = |number: usize| {
        let request = REFLECTION_REQUESTS[number % REFLECTION_REQUESTS.len()];
        grpc_message(false, request)
    };
    Ok(repeat(&target, 8, 10_000, reflection, request).await)
}
