//! Writes a message as JSON while its pieces arrive. So the gateway needs no whole message in memory, and no long
//! `DynamicMessage`, which can need fifty times its encoded length.

use std::io::{self, Write};

use base64::{engine::general_purpose::STANDARD, write::EncoderWriter};
use bytes::{Buf, Bytes};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, SerializeOptions};

const WHOLE_BYTES_MAX: usize = 16 << 10;
const OPTIONS: SerializeOptions = SerializeOptions::new()
    .use_proto_field_name(true)
    .skip_default_fields(true);

/// Converts one message. The items of each list must follow each other, as they do in all our responses.
pub struct Writer {
    /// The values that have begun, with the innermost last. Each has the number of its bytes that are left.
    open: Vec<(Value, usize)>,
    /// The end of the last piece, which was too short to convert.
    held: Vec<u8>,
}

enum Value {
    Whole(MessageDescriptor),
    /// With the field that was written last.
    Fields(MessageDescriptor, Option<FieldDescriptor>),
    Bytes,
}

impl Value {
    fn of_message(kind: MessageDescriptor, length: usize) -> Value {
        match length <= WHOLE_BYTES_MAX || kind.fields().any(|field| field.is_map()) {
            true => Value::Whole(kind),
            false => Value::Fields(kind, None),
        }
    }
}

impl Writer {
    pub fn new(kind: MessageDescriptor, length: usize) -> Writer {
        Writer {
            open: vec![(Value::of_message(kind, length), length)],
            held: Vec::new(),
        }
    }

    pub fn has_ended(&self) -> bool {
        self.open.is_empty()
    }

    /// A piece can end anywhere.
    pub fn write(&mut self, piece: Bytes, out: &mut Vec<u8>) -> io::Result<()> {
        let mut input = match self.held.is_empty() {
            true => piece,
            false => [&self.held, &piece[..]].concat().into(),
        };
        while self.advance(&mut input, out)? {}
        self.held = input.to_vec();
        Ok(())
    }

    /// Returns false if it needs more input.
    fn advance(&mut self, input: &mut Bytes, out: &mut Vec<u8>) -> io::Result<bool> {
        let Some((value, rest)) = self.open.last_mut() else {
            return Ok(false);
        };
        match value {
            Value::Whole(_) if input.len() < *rest => return Ok(false),
            Value::Whole(kind) => write_whole(input.split_to(*rest), kind.clone(), out)?,
            Value::Bytes if input.len() < *rest => {
                // base64 needs no padding after a multiple of three bytes.
                let length = input.len() / 3 * 3;
                write_base64(&input.split_to(length), out)?;
                *rest -= length;
                return Ok(false);
            }
            Value::Bytes => {
                write_base64(&input.split_to(*rest), out)?;
                out.push(b'"');
            }
            Value::Fields(_, previous) if *rest == 0 => {
                write!(out, "{}}}", previous.as_ref().map_or("{", end_of))?;
            }
            Value::Fields(kind, previous) => {
                let Some((number, head, length)) = field_head(input) else {
                    return Ok(false);
                };
                let field = kind.get_field(number);
                let inner = match field.as_ref().map(FieldDescriptor::kind) {
                    Some(Kind::Message(inner)) => Some(Value::of_message(inner, length)),
                    Some(Kind::Bytes) if length > WHOLE_BYTES_MAX => Some(Value::Bytes),
                    _ if input.len() < head + length => return Ok(false),
                    _ => None,
                };
                *rest = rest
                    .checked_sub(head + length)
                    .ok_or(io::ErrorKind::InvalidData)?;
                match (field, inner) {
                    (Some(field), Some(inner)) => {
                        input.advance(head);
                        begin_value(field, previous, out)?;
                        out.extend(matches!(inner, Value::Bytes).then_some(b'"'));
                        self.open.push((inner, length));
                    }
                    (Some(field), None) => {
                        write_short(field, input.split_to(head + length), previous, out)?;
                    }
                    (None, _) => input.advance(head + length),
                }
                return Ok(true);
            }
        }
        self.open.pop();
        Ok(true)
    }
}

fn write_base64(bytes: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    let mut encoder = EncoderWriter::new(out, &STANDARD);
    encoder.write_all(bytes)?;
    encoder.finish().map(drop)
}

fn write_whole(message: Bytes, kind: MessageDescriptor, out: &mut Vec<u8>) -> io::Result<()> {
    let mut json = serde_json::Serializer::new(out);
    Ok(DynamicMessage::decode(kind, message)?.serialize_with_options(&mut json, &OPTIONS)?)
}

fn write_short(
    field: FieldDescriptor,
    encoded: Bytes,
    previous: &mut Option<FieldDescriptor>,
    out: &mut Vec<u8>,
) -> io::Result<()> {
    let mut text = Vec::new();
    write_whole(encoded, field.parent_message().clone(), &mut text)?;
    if let Some(value) = only_value(&field, &text) {
        begin_value(field, previous, out)?;
        out.extend_from_slice(value);
    }
    Ok(())
}

/// The number of the next field, and the lengths of its head and its content. A numeric value is a part of the head.
/// `None` if the head is not complete.
fn field_head(input: &[u8]) -> Option<(u32, usize, usize)> {
    let mut rest = input;
    let (number, wire_type) = decode_key(&mut rest).ok()?;
    let length = match wire_type {
        WireType::LengthDelimited => decode_varint(&mut rest),
        _ => skip_field(wire_type, number, &mut rest, DecodeContext::default()).map(|()| 0),
    };
    Some((number, input.len() - rest.len(), length.ok()? as usize))
}

/// The value in `{"name":value}` or `{"name":[value]}`. `None` for `{}`, which stands for a zero.
fn only_value<'a>(field: &FieldDescriptor, object: &'a [u8]) -> Option<&'a [u8]> {
    let margin = 1 + usize::from(field.is_list());
    let colon = object.iter().position(|byte| *byte == b':')?;
    object.get(colon + margin..object.len() - margin)
}

fn begin_value(
    field: FieldDescriptor,
    previous: &mut Option<FieldDescriptor>,
    out: &mut Vec<u8>,
) -> io::Result<()> {
    match previous {
        Some(previous) if *previous == field && field.is_list() => return write!(out, ","),
        Some(previous) => write!(out, "{},", end_of(previous))?,
        None => out.push(b'{'),
    }
    let bracket = if field.is_list() { "[" } else { "" };
    write!(out, "\"{}\":{bracket}", previous.insert(field).name())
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
    fn a_message_in_pieces_has_the_same_text_as_if_it_were_converted_whole() {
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
                json!({"prev_kv": {"value": "YWJj".repeat(9000) + "YQ==", "lease": "1"}}),
            ),
        ] {
            let kind = POOL
                .get_message_by_name(&format!("etcdserverpb.{name}"))
                .unwrap();
            let message = to_message(object.to_string().as_bytes(), kind.clone())
                .unwrap()
                .slice(PREFIX_BYTES..);
            assert!(message.len() > WHOLE_BYTES_MAX);
            let mut whole = Vec::new();
            write_whole(message.clone(), kind.clone(), &mut whole).unwrap();
            for piece_bytes in [1, 1001, 20_000, message.len()] {
                let (mut writer, mut out) = (Writer::new(kind.clone(), message.len()), Vec::new());
                for piece in message.chunks(piece_bytes) {
                    assert!(!writer.has_ended());
                    writer.write(message.slice_ref(piece), &mut out).unwrap();
                    assert!(writer.held.len() <= WHOLE_BYTES_MAX + 8);
                }
                assert!(writer.has_ended() && out == whole, "{name}, {piece_bytes}");
            }
        }
    }
}
