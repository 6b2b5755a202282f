//! Writes a long message as JSON field by field, because a `DynamicMessage` can need fifty times its encoded length.

use std::io::{self, Write};

use bytes::Bytes;
use prost::encoding::{DecodeContext, decode_key, decode_varint, skip_field};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, SerializeOptions};

const WHOLE_BYTES_MAX: usize = 16 << 10;
const OPTIONS: SerializeOptions = SerializeOptions::new()
    .use_proto_field_name(true)
    .skip_default_fields(true);

/// The items of each list must follow each other, as they do in all our responses.
pub fn write_object(
    mut message: Bytes,
    kind: MessageDescriptor,
    out: &mut Vec<u8>,
) -> io::Result<()> {
    if message.len() <= WHOLE_BYTES_MAX || kind.fields().any(|field| field.is_map()) {
        return write_whole(message, kind, out);
    }
    let mut previous: Option<FieldDescriptor> = None;
    let mut text = Vec::new();
    out.push(b'{');
    while !message.is_empty() {
        let (number, encoded) = take_field(&mut message)?;
        let Some(field) = kind.get_field(number) else {
            continue;
        };
        if let Kind::Message(inner) = field.kind() {
            begin_value(&field, previous.as_ref(), out)?;
            write_object(content(encoded)?, inner, out)?;
        } else {
            text.clear();
            write_whole(encoded, kind.clone(), &mut text)?;
            let Some(value) = only_value(&field, &text) else {
                continue;
            };
            begin_value(&field, previous.as_ref(), out)?;
            out.extend_from_slice(value);
        }
        previous = Some(field);
    }
    write!(out, "{}}}", previous.as_ref().map_or("", end_of))
}

fn write_whole(message: Bytes, kind: MessageDescriptor, out: &mut Vec<u8>) -> io::Result<()> {
    let mut json = serde_json::Serializer::new(out);
    Ok(DynamicMessage::decode(kind, message)?.serialize_with_options(&mut json, &OPTIONS)?)
}

fn take_field(message: &mut Bytes) -> io::Result<(u32, Bytes)> {
    let mut rest: &[u8] = message;
    let (number, wire_type) = decode_key(&mut rest)?;
    skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
    let length = message.len() - rest.len();
    Ok((number, message.split_to(length)))
}

/// A field without its key and its length.
fn content(mut field: Bytes) -> io::Result<Bytes> {
    decode_key(&mut field)?;
    decode_varint(&mut field)?;
    Ok(field)
}

/// The value in `{"name":value}` or `{"name":[value]}`. `None` for `{}`, which stands for a zero.
fn only_value<'a>(field: &FieldDescriptor, object: &'a [u8]) -> Option<&'a [u8]> {
    let margin = 1 + usize::from(field.is_list());
    let colon = object.iter().position(|byte| *byte == b':')?;
    object.get(colon + margin..object.len() - margin)
}

fn begin_value(
    field: &FieldDescriptor,
    previous: Option<&FieldDescriptor>,
    out: &mut Vec<u8>,
) -> io::Result<()> {
    match previous {
        Some(previous) if previous == field && field.is_list() => return write!(out, ","),
        Some(previous) => write!(out, "{},", end_of(previous))?,
        None => {}
    }
    let bracket = if field.is_list() { "[" } else { "" };
    write!(out, "\"{}\":{bracket}", field.name())
}

fn end_of(field: &FieldDescriptor) -> &'static str {
    if field.is_list() { "]" } else { "" }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::{POOL, PREFIX_BYTES, to_message};
    use super::*;

    #[test]
    fn a_long_message_has_the_same_text_as_if_it_were_converted_whole() {
        let many = |item| vec![item; 5000];
        let kv = json!({"key": "YQ==", "lease": "-1"});
        let range = json!({"header": {}, "kvs": many(kv.clone()), "more": true, "count": "7"});
        let txn = json!({"succeeded": true, "responses": [{"response_put": {}}, {"response_range": range}, {}]});
        for (name, object) in [
            ("RangeResponse", range),
            (
                "TxnResponse",
                json!({"responses": [{"response_txn": txn}, {"response_txn": txn}]}),
            ),
            (
                "WatchResponse",
                json!({"cancel_reason": "a: [\"", "events": many(json!({"type": 1, "kv": kv}))}),
            ),
            (
                "LeaseTimeToLiveResponse",
                json!({"TTL": "5", "keys": ["", "YWJj".repeat(9000), "YQ=="]}),
            ),
            (
                "PutResponse",
                json!({"prev_kv": {"value": "YWJj".repeat(9000), "lease": "1"}}),
            ),
        ] {
            let kind = POOL
                .get_message_by_name(&format!("etcdserverpb.{name}"))
                .unwrap();
            let message = to_message(object.to_string().as_bytes(), kind.clone())
                .unwrap()
                .slice(PREFIX_BYTES..);
            assert!(message.len() > WHOLE_BYTES_MAX);
            let [whole, by_field] = [write_whole, write_object].map(|write| {
                let mut out = Vec::new();
                write(message.clone(), kind.clone(), &mut out).unwrap();
                out
            });
            assert!(whole == by_field, "{name}");
        }
    }
}
