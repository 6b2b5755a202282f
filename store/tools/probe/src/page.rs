//! Gets a page from the client port of a member.

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use mainstay_client::Route;
use tokio::time::timeout;

const PAGE_BYTES_MAX: usize = 16 << 20;

/// A page such as `/metrics`, within the time limit for a connection.
pub async fn page(route: &Route, path: &str) -> Result<String> {
    timeout(route.connect_timeout(), get(route, path)).await?
}

async fn get(route: &Route, path: &str) -> Result<String> {
    let io = TokioIo::new(route.stream().await?);
    let request = |uri: &str| {
        hyper::Request::get(uri)
            .header("host", "localhost")
            .body(Empty::<Bytes>::new())
    };
    // The TLS handshake has agreed on HTTP/2. Without TLS, etcd takes all HTTP/2 for gRPC.
    let response = if route.is_tls() {
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), io).await?;
        tokio::spawn(connection);
        sender
            .send_request(request(&format!("https://localhost{path}"))?)
            .await?
    } else {
        let (mut sender, connection) = http1::handshake(io).await?;
        tokio::spawn(connection);
        sender.send_request(request(path)?).await?
    };
    ensure!(response.status().is_success(), "{}", response.status());
    let body = Limited::new(response.into_body(), PAGE_BYTES_MAX).collect();
    let page = body.await.map_err(|error| anyhow!(error))?;
    Ok(String::from_utf8(page.to_bytes().into())?)
}
