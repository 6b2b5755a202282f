//! The OpenTelemetry span of a call.

use std::sync::Arc;

use opentelemetry::trace::{SpanKind, Status as SpanStatus, TraceContextExt, Tracer};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::trace::SdkTracer;
use tonic::{Code, Status};

/// The names of gRPC codes in the semantic conventions, by number.
const CODES: [&str; 17] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];

/// A span that is not finished. Clones share it. It ends at the latest when the last clone is
/// dropped.
#[derive(Clone, Debug)]
pub struct ActiveSpan(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    tracer: SdkTracer,
    context: Context,
}

impl ActiveSpan {
    /// `None` if the span is not sampled.
    pub fn start(
        tracer: &SdkTracer,
        parent: &Context,
        name: impl Into<std::borrow::Cow<'static, str>>,
        kind: SpanKind,
        attributes: Vec<KeyValue>,
    ) -> Option<ActiveSpan> {
        let builder = tracer
            .span_builder(name)
            .with_kind(kind)
            .with_attributes(attributes);
        let context = parent.with_span(tracer.build_with_context(builder, parent));
        context.span().is_recording().then(|| {
            ActiveSpan(Arc::new(Inner {
                tracer: tracer.clone(),
                context,
            }))
        })
    }

    /// Starts a child span.
    pub fn start_child(&self, name: &'static str, attributes: Vec<KeyValue>) -> Option<ActiveSpan> {
        let Inner { tracer, context } = &*self.0;
        ActiveSpan::start(tracer, context, name, SpanKind::Internal, attributes)
    }

    /// Adds an event.
    pub fn add_event(&self, name: &'static str) {
        self.0.context.span().add_event(name, Vec::new());
    }

    /// Ends the span of a call. Only server errors mark the span as failed.
    pub fn end(&self, status: &Status) {
        let span = self.0.context.span();
        let code = CODES.get(status.code() as usize).copied();
        span.set_attribute(KeyValue::new(
            "rpc.response.status_code",
            code.unwrap_or("UNKNOWN"),
        ));
        if matches!(
            status.code(),
            Code::Unknown
                | Code::DeadlineExceeded
                | Code::Unimplemented
                | Code::Internal
                | Code::Unavailable
                | Code::DataLoss
        ) {
            span.set_status(SpanStatus::error(status.message().to_owned()));
        }
        span.end();
    }
}
