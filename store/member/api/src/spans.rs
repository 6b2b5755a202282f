//! Creates OpenTelemetry spans for calls. Names and attributes are those of etcd 3.7, whose gRPC
//! layer follows version 1.40 of OpenTelemetry's semantic conventions.
//!
//! A call with a W3C `traceparent` continues that trace. The sampler decides which calls are
//! traced. The exporter (`member/telemetry.rs` in `store/server`) sends finished spans in the background,
//! so nothing in this file waits.

mod requests;

use std::net::SocketAddr;

use http::{Extensions, HeaderMap, HeaderName};
use opentelemetry::propagation::{Extractor, TextMapPropagator};
use opentelemetry::trace::{SpanKind, TracerProvider};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{SdkTracer, SdkTracerProvider};

pub use requests::{
    compact, delete_range, lease, lease_grant, put, range, range_stream, txn, watch,
};

use mainstay_wire::grpc::ActiveSpan;

use crate::limits::TRACE_HEADER_BYTES;
use crate::rights::Rpc;

/// The instrumentation scope of all spans.
const SCOPE: &str = "mainstay";

/// The local address of a connection. It is added to requests only if calls are traced.
#[derive(Clone, Copy, Debug)]
pub struct LocalAddress(pub SocketAddr);

/// Creates the spans of a member.
pub struct Spans {
    tracer: SdkTracer,
    propagator: TraceContextPropagator,
}

impl Spans {
    pub fn new(provider: &SdkTracerProvider) -> Spans {
        Spans {
            tracer: provider.tracer(SCOPE),
            propagator: TraceContextPropagator::new(),
        }
    }

    /// Starts the span of a call. Returns `None` if the call is not sampled.
    pub fn start(
        &self,
        rpc: &Rpc,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Option<ActiveSpan> {
        let parent = self
            .propagator
            .extract_with_context(&Context::new(), &TraceHeaders(headers));
        let name = format!("{}/{}", rpc.service, rpc.name);
        let mut attributes = vec![
            KeyValue::new("rpc.system.name", "grpc"),
            KeyValue::new("rpc.method", name.clone()),
        ];
        if let Some(LocalAddress(address)) = extensions.get() {
            let host = address.ip().to_canonical().to_string();
            attributes.push(KeyValue::new("server.address", host));
            attributes.push(KeyValue::new("server.port", i64::from(address.port())));
        }
        ActiveSpan::start(&self.tracer, &parent, name, SpanKind::Server, attributes)
    }
}

/// Gives the propagator access to the headers. Long headers are ignored, because the export queue
/// limits only the number of spans, not their size.
struct TraceHeaders<'a>(&'a HeaderMap);

impl Extractor for TraceHeaders<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        let value = self.0.get(key)?.to_str().ok()?;
        (value.len() <= TRACE_HEADER_BYTES).then_some(value)
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(HeaderName::as_str).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use opentelemetry::Value;
    use opentelemetry::trace::Status as SpanStatus;
    use opentelemetry_sdk::error::OTelSdkResult;
    use opentelemetry_sdk::trace::{Sampler, SpanData, SpanExporter};
    use parking_lot::Mutex;
    use tonic::{Code, Status};

    use super::*;
    use crate::rights;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331";

    #[derive(Clone, Debug, Default)]
    struct ExportedSpans(Arc<Mutex<Vec<SpanData>>>);

    impl SpanExporter for ExportedSpans {
        async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
            self.0.lock().extend(batch);
            Ok(())
        }
    }

    /// Makes a `Put` call with this `traceparent` and returns its spans.
    fn spans(rate: f64, traceparent: Option<&str>, status: &Status) -> Vec<SpanData> {
        let exporter = ExportedSpans::default();
        let sampler = Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(rate)));
        let provider = SdkTracerProvider::builder()
            .with_simple_exporter(exporter.clone())
            .with_sampler(sampler)
            .build();
        let mut headers = HeaderMap::new();
        if let Some(parent) = traceparent {
            headers.insert("traceparent", parent.parse().unwrap());
        }
        let mut extensions = Extensions::new();
        extensions.insert(LocalAddress(([127, 0, 0, 1], 2379).into()));
        let rpc = rights::find("/etcdserverpb.KV/Put").unwrap();
        if let Some(call) = Spans::new(&provider).start(rpc, &headers, &extensions) {
            let inner = call.start_child("put", vec![KeyValue::new("key", "k")]);
            inner.unwrap().add_event("Send raft proposal");
            call.end(status);
        }
        std::mem::take(&mut *exporter.0.lock())
    }

    fn attribute<'a>(span: &'a SpanData, key: &str) -> Option<&'a Value> {
        let mut pairs = span.attributes.iter();
        pairs
            .find(|pair| pair.key.as_str() == key)
            .map(|pair| &pair.value)
    }

    #[test]
    fn long_headers_are_ignored() {
        let mut headers = HeaderMap::new();
        for (bytes, kept) in [(TRACE_HEADER_BYTES, true), (60_000, false)] {
            headers.insert("tracestate", "s".repeat(bytes).parse().unwrap());
            assert_eq!(TraceHeaders(&headers).get("tracestate").is_some(), kept);
        }
    }

    #[test]
    fn a_call_continues_the_trace_of_its_client() {
        let traceparent = format!("{PARENT}-01");
        let spans = spans(0.0, Some(&traceparent), &Status::ok(""));
        let [inner, call] = &spans[..] else {
            panic!("{spans:?}");
        };
        assert_eq!(call.name, "etcdserverpb.KV/Put");
        assert_eq!(call.parent_span_id.to_string(), "b7ad6b7169203331");
        assert_eq!(inner.parent_span_id, call.span_context.span_id());
        assert_eq!(inner.span_context.trace_id(), call.span_context.trace_id());
        let trace_id = call.span_context.trace_id().to_string();
        assert!(traceparent.contains(&trace_id), "{trace_id}");
        assert_eq!(
            attribute(call, "rpc.response.status_code"),
            Some(&"OK".into())
        );
        assert_eq!(attribute(call, "server.port"), Some(&2379.into()));
        assert_eq!(inner.events.len(), 1);
    }

    #[test]
    fn without_a_parent_the_rate_decides_about_sampling() {
        let ok = Status::ok("");
        // With a parent, the rate is ignored. The flags `00` mean that the parent is not sampled.
        assert!(spans(1.0, Some(&format!("{PARENT}-00")), &ok).is_empty());
        assert!(spans(0.0, None, &ok).is_empty());
        assert_eq!(spans(1.0, None, &ok).len(), 2);
        // An invalid parent is ignored.
        assert_eq!(spans(1.0, Some("00-junk"), &ok).len(), 2);
    }

    #[test]
    fn only_server_errors_mark_a_span_as_failed() {
        for (code, is_error) in [(Code::NotFound, false), (Code::Unavailable, true)] {
            let spans = spans(1.0, None, &Status::new(code, "text"));
            let expected = match is_error {
                true => SpanStatus::error("text"),
                false => SpanStatus::Unset,
            };
            assert_eq!(spans[1].status, expected);
        }
    }
}
