//! Serves `/livez`, `/readyz` and `/metrics` of this process over plain HTTP.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::body::Incoming;
use mainstay_archive::pages;

use crate::reconciler::leadership::Leadership;
use crate::reconciler::metrics::Metrics;

const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The state that the responses report.
pub struct State {
    pub metrics: Arc<Metrics>,
    /// Whether the API server has answered. A process that waits for the Lease of the leader election is ready too.
    pub ready: AtomicBool,
    pub leadership: Leadership,
}

/// Starts a task that serves until the runtime ends. Returns as soon as the port is open.
pub async fn serve(address: SocketAddr, state: Arc<State>) -> std::io::Result<()> {
    let address = pages::serve(address, move |request| answer(request, &state)).await?;
    tracing::info!(%address, "serving probes and metrics");
    Ok(())
}

fn answer(request: &Request<Incoming>, state: &State) -> Response<Full<Bytes>> {
    if request.method() != Method::GET {
        return text(StatusCode::METHOD_NOT_ALLOWED, "only GET is served\n");
    }
    match request.uri().path() {
        "/livez" => text(StatusCode::OK, "ok\n"),
        "/readyz" if state.ready.load(Ordering::Relaxed) => text(StatusCode::OK, "ok\n"),
        "/readyz" => text(
            StatusCode::SERVICE_UNAVAILABLE,
            "the API server has not answered yet\n",
        ),
        "/metrics" => {
            let is_leader = i64::from(state.leadership.holds());
            state.metrics.leader.set(is_leader);
            let mut response = Response::new(Full::new(state.metrics.text().into()));
            let kind = header::HeaderValue::from_static(OPENMETRICS);
            response.headers_mut().insert(header::CONTENT_TYPE, kind);
            response
        }
        _ => text(StatusCode::NOT_FOUND, "no such page\n"),
    }
}

fn text(status: StatusCode, text: &'static str) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from_static(text.as_bytes())));
    *response.status_mut() = status;
    response
}
