//! Formats log events as lines.
//!
//! The JSON format of `tracing-subscriber` is not used: it has other keys than etcd's log, and does not limit the length
//! of texts.

use chrono::{SecondsFormat, Utc};
use serde::Serializer as _;
use serde_json::Value;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::layer::Context;

use super::truncated;
use super::writer::Writer;

/// Formats events and passes the lines to the writer.
pub struct Layer {
    pub writer: Writer,
    pub json: bool,
}

impl<S: Subscriber> tracing_subscriber::Layer<S> for Layer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let time = Utc::now().to_rfc3339_opts(SecondsFormat::Micros, true);
        let (level, caller) = (level(event.metadata()), caller(event.metadata()));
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
            _ => self.add(field, value),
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

    use super::super::truncated::FIELD_BYTES;
    use super::*;

    fn logged(json: bool, write: impl FnOnce()) -> String {
        let (lines, received) = mpsc::sync_channel(4);
        let layer = Layer {
            writer: Writer::to(lines),
            json,
        };
        let subscriber = tracing_subscriber::registry().with(layer);
        tracing::subscriber::with_default(subscriber, write);
        received.try_recv().unwrap()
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
