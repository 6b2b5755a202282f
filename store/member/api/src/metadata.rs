//! The metadata of a request: its headers, its span and its writes.

use mainstay_logins::credentials::Credentials;
use mainstay_wire::grpc::ActiveSpan;
use opentelemetry::KeyValue;

use crate::outcome::CallWrites;

/// The metadata of a request that its handler needs.
#[derive(Clone, Debug, Default)]
pub struct RequestMetadata {
    /// `hasleader: true`: the client wants an error if this member has lost its leader.
    pub needs_leader: bool,
    /// Not verified yet. `Context::identify` verifies them.
    pub credentials: Credentials,
    pub writes: CallWrites,
    /// The parent of all spans that the handler creates.
    span: Option<ActiveSpan>,
}

impl RequestMetadata {
    pub fn new(
        needs_leader: bool,
        credentials: Credentials,
        writes: CallWrites,
    ) -> RequestMetadata {
        RequestMetadata {
            needs_leader,
            credentials,
            writes,
            span: None,
        }
    }

    /// For writes that do no harm if the client repeats its call.
    pub fn repeatable(self) -> RequestMetadata {
        RequestMetadata {
            writes: CallWrites::default(),
            ..self
        }
    }

    pub fn with_span(self, span: Option<ActiveSpan>) -> RequestMetadata {
        RequestMetadata { span, ..self }
    }

    /// Starts a child span, and returns the metadata with it. The span ends when the last clone is
    /// dropped.
    pub fn in_span(
        self,
        name: &'static str,
        attributes: impl FnOnce() -> Vec<KeyValue>,
    ) -> RequestMetadata {
        let span = self.start_span(name, attributes);
        self.with_span(span)
    }

    /// Starts a child span, if the call is traced.
    pub fn start_span(
        &self,
        name: &'static str,
        attributes: impl FnOnce() -> Vec<KeyValue>,
    ) -> Option<ActiveSpan> {
        let span = self.span.as_ref()?;
        span.start_child(name, attributes())
    }

    /// Adds an event to the span.
    pub fn add_event(&self, name: &'static str) {
        if let Some(span) = &self.span {
            span.add_event(name);
        }
    }
}
