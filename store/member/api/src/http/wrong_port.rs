//! Requests at a URL that serves other requests. The client and the log learn which URL is right.

use std::net::SocketAddr;

use http::{Request, Response, StatusCode, Version};
use mainstay_logins::credentials::ClientAddress;
use mainstay_wire::grpc::{self, Body};
use tonic::Status;

use crate::dispatch::is_grpc;
use crate::http::{Listener, Protocols};

const METRICS_URL: &str = "this URL is one of --listen-metrics-urls and serves only metrics and \
    health checks: use a URL of --listen-client-urls";
const HTTP_URL: &str = "this URL is one of --listen-client-http-urls and serves no gRPC: use a URL \
    of --listen-client-urls";
const GRPC_URL: &str = "this URL serves only gRPC: use a URL of --listen-client-http-urls";

/// The response to a request of the API at a URL that does not serve it. `None` for other requests.
pub fn refuse<B>(request: &Request<B>, listener: Listener) -> Option<Response<Body>> {
    let is_grpc = is_grpc(request);
    let reason = match listener {
        Listener::Metrics if is_grpc || request.uri().path().starts_with("/v3/") => METRICS_URL,
        Listener::Client {
            protocols: Protocols::Http,
            ..
        } if is_grpc => HTTP_URL,
        _ => return None,
    };
    log(request, reason);
    Some(if is_grpc {
        grpc::error_response(&Status::unimplemented(reason))
    } else {
        grpc::text(StatusCode::NOT_FOUND, format!("{reason}\n"))
    })
}

/// The response to a request that is not gRPC, at a URL that serves only gRPC. As in etcd, HTTP/1 gets none, so only the
/// log can tell the reason.
pub fn refuse_not_grpc<B>(request: &Request<B>) -> Option<Response<Body>> {
    if request.version() < Version::HTTP_2 {
        log(request, GRPC_URL);
        return None;
    }
    let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
    Some(grpc::text(status, format!("{GRPC_URL}\n")))
}

fn log<B>(request: &Request<B>, reason: &str) {
    let from: Option<SocketAddr> = request
        .extensions()
        .get()
        .map(|from: &ClientAddress| from.0);
    let from = from.map(tracing::field::display);
    tracing::warn!(from, reason, "refused a request at the wrong URL");
}
