//! Formats log events as lines.
//!
//! The JSON format of `tracing-subscriber` is not used: it has other keys than etcd's log, and does not limit the length
//! of texts.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use jiff::Timestamp;
use serde::Serializer as _;
use serde_json::Value;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;

use super::rate_limit::{RateLimit, kind_of};
use super::writer::Writer;
use super::{awaited, truncated};

/// Formats the events that the rate limit admits, and passes the lines to the writer.
#[derive(Clone)]
pub struct Layer {
    writer: Arc<Writer>,
    json: bool,
    rate_limit: Arc<Mutex<RateLimit>>,
}

/// Only the spans with this name add their fields to the lines.
const STORE_SPAN: &str = "store";

impl<S: Subscriber + for<'a> LookupSpan<'a>> tracing_subscriber::Layer<S> for Layer {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        if let Some(span) = context.span(id).filter(|span| span.name() == STORE_SPAN) {
            let mut fields = Fields::default();
            attributes.record(&mut fields);
            span.extensions_mut().insert(fields);
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let (place, kind, now) = (event.metadata(), kind_of(event), Instant::now());
        if !super::is_ignored(place.target())
            && self
                .rate_limit()
                .admit(place, kind, now, || message_of(event))
        {
            let mut fields = Fields::default();
            event.record(&mut fields);
            let mut spans = context.event_scope(event).into_iter().flatten();
            let of_store =
                spans.find_map(|span| Some(span.extensions().get::<Fields>()?.rest.clone()));
            fields.rest.extend(
                of_store
                    .into_iter()
                    .flatten()
                    .filter(|(name, _)| place.fields().field(name).is_none()),
            );
            self.write(place, fields);
        }
    }
}

impl Layer {
    pub fn new(writer: Writer, json: bool) -> Layer {
        Layer {
            writer: Arc::new(writer),
            json,
            rate_limit: Arc::default(),
        }
    }

    /// Writes one line for each kind of which lines were left out since the last call.
    pub fn report_left_out(&self) {
        let reports = self.rate_limit().take_left_out(Instant::now());
        for report in reports {
            let mut rest = vec![
                ("lines", report.lines.into()),
                ("of", awaited::disarm(report.message).into()),
            ];
            if !report.kind.is_empty() {
                rest.push(("kind", awaited::disarm(report.kind).into()));
            }
            let message = "lines were left out of the log".to_owned();
            self.write(report.place, Fields { message, rest });
        }
    }

    fn rate_limit(&self) -> MutexGuard<'_, RateLimit> {
        self.rate_limit
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self, place: &Metadata<'_>, fields: Fields) {
        let time = format!("{:.6}", Timestamp::now());
        let (level, caller) = (level(place), caller(place));
        let line = if self.json {
            let head = [
                ("level", level.into()),
                ("ts", time.into()),
                ("caller", caller.into()),
                ("msg", fields.message.into()),
            ];
            object(head.into_iter().chain(fields.rest))
        } else {
            let (level, rest) = (level.to_uppercase(), object(fields.rest));
            let message = fields.message.replace(char::is_control, " ");
            format!("{time}\t{level}\t{caller}\t{message}\t{rest}")
        };
        self.writer.write(line + "\n");
    }
}

/// Formats only the message of an event.
fn message_of(event: &Event<'_>) -> String {
    let mut message = String::new();
    event.record(&mut |field: &Field, value: &dyn std::fmt::Debug| {
        if field.name() == "message" {
            message = truncated::debug(value);
        }
    });
    message
}

/// The message and the other fields of an event.
#[derive(Default)]
struct Fields {
    message: String,
    rest: Vec<(&'static str, Value)>,
}

impl Fields {
    fn add(&mut self, field: &Field, value: impl Into<Value>) {
        self.rest.push((field.name(), value.into()));
    }

    fn add_text(&mut self, field: &Field, value: String) {
        match field.name() {
            "message" => self.message = value,
            _ => self.add(field, awaited::disarm(value)),
        }
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        self.add_text(field, truncated::debug(value));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add_text(field, truncated::text(value));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, value);
    }
}

/// A JSON object with the fields in this order.
fn object(fields: impl IntoIterator<Item = (&'static str, Value)>) -> String {
    let mut text = Vec::with_capacity(512);
    // Writing to a vector does not fail, and JSON is UTF-8.
    let _ = serde_json::Serializer::new(&mut text).collect_map(fields);
    String::from_utf8(text).unwrap_or_default()
}

fn level(metadata: &Metadata<'_>) -> &'static str {
    match *metadata.level() {
        Level::ERROR if metadata.target() == awaited::FATAL => "fatal",
        Level::ERROR => "error",
        Level::WARN => "warn",
        Level::INFO => "info",
        _ => "debug",
    }
}

/// Directory, file and line of the log call, in the short form of zap, etcd's logging library.
fn caller(metadata: &Metadata<'_>) -> String {
    let file = metadata.file().unwrap_or_default();
    let mut from_the_end = file.rmatch_indices('/').map(|(at, _)| at + 1);
    let start = from_the_end.nth(1).unwrap_or(0);
    let short = file.get(start..).unwrap_or(file);
    format!("{short}:{}", metadata.line().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tracing_subscriber::layer::SubscriberExt;

    use super::super::rate_limit::BURST_LINES;
    use super::super::truncated::FIELD_BYTES;
    use super::*;

    fn logged(json: bool, write: impl FnOnce()) -> String {
        let (lines, received) = mpsc::sync_channel(10_000);
        let layer = Layer::new(Writer::to(lines), json);
        let subscriber = tracing_subscriber::registry().with(layer.clone());
        tracing::subscriber::with_default(subscriber, write);
        layer.report_left_out();
        received.try_iter().collect()
    }

    #[test]
    fn a_flood_is_counted_and_hides_no_other_kind() {
        let refuse = |limit: &str| tracing::warn!(limit, "refused");
        let log = logged(true, || {
            (0..5000).for_each(|_| refuse("flood"));
            refuse("rare");
            tracing::warn!(limit = "flood", "another place");
        });
        let written = log.matches(r#""msg":"refused","limit":"flood""#).count();
        assert!((BURST_LINES as usize..1000).contains(&written), "{written}");
        let report = format!(
            r#""lines":{},"of":"refused","kind":"flood"}}"#,
            5000 - written
        );
        for text in [r#""limit":"rare""#, "another place", &report] {
            assert_eq!(log.matches(text).count(), 1, "{text}: {log}");
        }
    }

    #[test]
    fn a_client_cannot_write_a_text_that_programs_wait_for() {
        let texts = [
            "the member has been permanently removed from the cluster",
            "ignored streaming request; ID mismatch",
            r#""level":"fatal""#,
            r#""error":"cluster ID mismatch""#,
        ];
        for (text, json) in texts.iter().flat_map(|text| [(text, true), (text, false)]) {
            let log = logged(json, || {
                for _ in 0..2 * BURST_LINES {
                    tracing::warn!(reason = text, user = %text, "refused");
                }
            });
            assert!(!log.contains(text), "{log}");
        }
    }

    #[test]
    fn json_lines_have_the_keys_of_zap() {
        let line = logged(
            true,
            || tracing::warn!(a = 1, b = "x\"y", c = ?Some(2), "what\nis"),
        );
        let (head, tail) = line.split_once(",\"caller\":\"").unwrap();
        let zeros = head.replace(|c: char| c.is_ascii_digit(), "0");
        let time = "0000-00-00T00:00:00.000000Z";
        assert_eq!(zeros, format!("{{\"level\":\"warn\",\"ts\":\"{time}\""));
        let (caller, rest) = tail.split_once('"').unwrap();
        assert!(caller.starts_with("logging/line.rs:"), "{line}");
        assert_eq!(
            rest,
            ",\"msg\":\"what\\nis\",\"a\":1,\"b\":\"x\\\"y\",\"c\":\"Some(2)\"}\n"
        );
    }

    #[test]
    fn long_values_are_shortened_and_show_their_length() {
        let name = "\u{1}".repeat(2 << 20);
        for json in [true, false] {
            let line = logged(json, || {
                tracing::warn!(user = name, list = ?[name.as_str(); 2], "refused {name}");
            });
            // Each of the three texts is cut to `FIELD_BYTES`. Escaping then makes it at most six times longer:
            // a control character has six bytes in JSON. With `{:?}` it becomes `\u{1}` before the text is cut.
            assert!(line.len() < 3 * 6 * FIELD_BYTES, "{}", line.len());
            assert!(line.contains("… (2097152 bytes)\""), "{line}");
            assert!(line.ends_with("}\n") && line.lines().count() == 1);
        }
    }

    #[test]
    fn line_breaks_are_replaced_in_console_lines() {
        let line = logged(false, || tracing::info!(n = true, "a\nb"));
        assert!(
            line.contains("\tINFO\t") && line.ends_with("\ta b\t{\"n\":true}\n"),
            "{line}"
        );
    }
}
