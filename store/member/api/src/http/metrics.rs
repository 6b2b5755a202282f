//! `/metrics`: the metrics of etcd, and our own. A metric of etcd has the same meaning as in etcd.
//!
//! The page starts with the metrics that `crate::metrics` counts. Each submodule adds one group of
//! values that it reads from other components. Every metric of etcd is present, because tests and
//! dashboards query it. Metrics of things that do not exist in this server are zero; see
//! `always_zero.rs` and `runtime.rs`.

mod always_zero;
mod calls;
mod corruption;
mod leases;
mod memory;
mod network;
pub mod process;
mod raft;
mod runtime;
mod store;
mod stores;
mod tls;

use std::io::{self, Read};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use flate2::{Compression, bufread::GzEncoder};
use http::{HeaderMap, HeaderValue, Response, header};
use mainstay_wire::grpc::Body;

use crate::context::Context;
use crate::metrics::MetricsText;

const CONTENT_TYPE: HeaderValue =
    HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8; escaping=underscores");

/// Returns the page, compressed if the client prefers that. A compressed page is ten times shorter.
pub async fn respond(context: &Context, headers: &HeaderMap, is_starting: bool) -> Response<Body> {
    let scrapes = &context.metrics.scrapes;
    let active_scrape = scrapes.start();
    let page = context
        .metrics_page
        .get(|| page(context, is_starting).into());
    let compressed = match wants_gzip(headers) {
        true => page.compressed(compress).await,
        false => None,
    };
    drop(active_scrape);
    scrapes.completed.inc();
    let is_compressed = compressed.is_some();
    let mut response = Response::new(Body::full(compressed.unwrap_or(page.uncompressed)));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, CONTENT_TYPE);
    if is_compressed {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}

/// The page of a member whose raft has not started: the process, and that it has no leader.
pub fn respond_before_raft() -> Response<Body> {
    let mut text = MetricsText::default();
    write_start(true, &mut text);
    raft::has_leader(false, &mut text);
    process::write(&mut text);
    let mut response = Response::new(Body::full(text.finish()));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, CONTENT_TYPE);
    response
}

fn compress(page: &[u8]) -> io::Result<Bytes> {
    let mut compressed = Vec::new();
    GzEncoder::new(page, Compression::fast()).read_to_end(&mut compressed)?;
    Ok(compressed.into())
}

/// Follows the rule of the Prometheus handler: the encoding with the highest `q` wins. If `gzip` and
/// `identity` have the same `q`, the page is not compressed.
fn wants_gzip(headers: &HeaderMap) -> bool {
    let (mut identity_q, mut gzip_q) = (None, None);
    for value in headers.get_all(header::ACCEPT_ENCODING) {
        for item in value.to_str().unwrap_or_default().split(',') {
            let (name, parameters) = item.split_once(';').unwrap_or((item, ""));
            let weight = parameters.trim().strip_prefix("q=");
            let weight: f32 = weight.map_or(1.0, |text| text.parse().unwrap_or(0.0));
            let name = name.trim();
            for (offer, best) in [("identity", &mut identity_q), ("gzip", &mut gzip_q)] {
                if (name == "*" || name.eq_ignore_ascii_case(offer)) && Some(weight) > *best {
                    *best = Some(weight);
                }
            }
        }
    }
    gzip_q > identity_q && gzip_q > Some(0.0)
}

fn write_start(is_starting: bool, text: &mut MetricsText) {
    text.gauge(
        "mainstay_starting",
        "1 until the member serves clients, for example while it opens its data or waits for a quorum.",
    )
    .value(u8::from(is_starting));
}

fn page(context: &Context, is_starting: bool) -> String {
    let registries = [&context.metrics.registry, &context.storage_metrics.registry];
    let mut text = MetricsText::of(&registries);
    write_start(is_starting, &mut text);
    raft::write(context, &mut text);
    network::write(context, &mut text);
    store::write(context, &mut text);
    memory::write(context, &mut text);
    stores::write(context, &mut text);
    corruption::write(context, &mut text);
    leases::write(context, &mut text);
    always_zero::write(&mut text);
    calls::write(context, &mut text);
    process::write(&mut text);
    runtime::write(&mut text, context);
    tls::write(context, &mut text);
    text.gauge(
        "mainstay_build_info",
        "Version of Mainstay itself, by label.",
    )
    .labelled(&[("version", env!("CARGO_PKG_VERSION"))], 1);
    text.counter(
        "mainstay_log_dropped_lines_total",
        "Log lines that were dropped because the queue was full.",
    )
    .value(context.log_dropped.load(Relaxed));
    text.counter(
        "mainstay_audit_lost_lines_total",
        "Lines of the audit log that a slow or full disk has lost.",
    )
    .value(
        context
            .audit
            .as_ref()
            .map_or(0, |audit| audit.lost_lines.load(Relaxed)),
    );
    let mut refusals = text.counter(
        "mainstay_refused_total",
        "Connections, requests and streams that were refused or ended, by limit.",
    );
    for (limit, count) in context.refusals.all() {
        refusals.labelled(&[("limit", limit)], count);
    }
    text.finish()
}

/// Returns the bound and the cumulative count of each bucket. The bounds start at `first_bound`. Each further
/// bound is twice the previous one.
fn cumulative_buckets(first_bound: f64, counts: &[AtomicU64]) -> Vec<(f64, u64)> {
    let (mut buckets, mut bound, mut total) = (Vec::new(), first_bound, 0);
    for count in counts {
        total += count.load(Relaxed);
        buckets.push((bound, total));
        bound *= 2.0;
    }
    buckets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_is_compressed_for_clients_that_prefer_it() {
        let wants = |accepted: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static(accepted));
            wants_gzip(&headers)
        };
        assert!(!wants_gzip(&HeaderMap::new()));
        for compressed in ["gzip", "GZIP;q=0.5", "deflate, gzip", "identity;q=0.5,gzip"] {
            assert!(wants(compressed), "{compressed}");
        }
        for uncompressed in ["", "*", "gzip;q=0", "identity, gzip", "zstd", "gzip;q=x"] {
            assert!(!wants(uncompressed), "{uncompressed}");
        }
    }
}
