//! Encodes each event once for all watches.

use std::sync::Weak;

use bytes::{BufMut, Bytes, BytesMut};
use mainstay_admission::memory::Grant;
use mainstay_mvcc::Change;
use mainstay_proto::mvccpb::KeyValue;
use parking_lot::Mutex;
use prost::{
    Message,
    encoding::{encode_varint, encoded_len_varint},
};

use crate::matcher::Scopes;

/// Estimated memory of an event in addition to its encoded bytes. It counts towards the size limit of the hub's
/// ring of encoded events.
pub(crate) const EVENT_OVERHEAD: usize = 160;

/// Protobuf tag of `WatchResponse.events`: field 11, length-delimited.
const EVENTS_TAG: u8 = 11 << 3 | 2;
/// Protobuf tags of `Event`: `type` (varint), `kv` and `prev_kv` (length-delimited).
const TYPE_TAG: u8 = 1 << 3;
const KV_TAG: u8 = 2 << 3 | 2;
const PREV_KV_TAG: u8 = 3 << 3 | 2;
/// `Event.type` of a delete. A put is 0, which protobuf does not encode.
const TYPE_DELETE: u8 = 1;

/// All changes of one main revision, in the order of their operations.
#[derive(Debug)]
pub(crate) struct Revision {
    pub main: i64,
    pub events: Vec<Event>,
    pub is_left_out: bool,
    /// Estimated memory in bytes.
    pub bytes: usize,
    /// Counts `bytes` once for all streams that have yet to send the revision.
    pub counted: Mutex<Weak<Grant>>,
}

impl Revision {
    /// Whether one of these watches needs an event of which this has only the key.
    pub(crate) fn lacks_event_for(&self, scopes: &Scopes) -> bool {
        let is_missing =
            |event: &Event| event.without_prev.is_empty() && scopes.contains(&event.key);
        self.events.iter().any(is_missing)
    }

    /// Stands in the ring for a revision that is too large for it (`held.rs`).
    pub(crate) fn left_out(main: i64) -> Revision {
        Revision {
            main,
            events: Vec::new(),
            bytes: size_of::<Revision>(),
            counted: Mutex::default(),
            is_left_out: true,
        }
    }
}

/// One change, encoded with tag and length so that it can be appended to an encoded
/// `WatchResponse`.
#[derive(Debug)]
pub(crate) struct Event {
    pub delete: bool,
    /// A slice of `without_prev`, if that is not empty.
    pub key: Bytes,
    /// The event without the previous record. Empty for [`Event::only_key`].
    without_prev: Bytes,
    with_prev: WithPrev,
    sub: u32,
}

#[derive(Debug)]
enum WithPrev {
    /// The key had no previous record.
    Absent,
    Encoded(Bytes),
    /// The previous record was not read. The store finds it by the sub revision of the event.
    Unread,
}

/// An event that was collected for one watch.
#[derive(Debug, Clone)]
pub(crate) struct Collected {
    /// The next unsent bytes.
    pub encoded: Bytes,
    /// This many bytes follow after `encoded`. They were given back, and must be read again.
    pub missing: u32,
    pub revision: i64,
    pub sub: u32,
    pub prev: Prev,
}

/// Whether an event has the previous record of its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Prev {
    /// The watch does not want it, or there is none.
    Without,
    Included,
    Unread,
}

impl Collected {
    pub(crate) fn unsent_bytes(&self) -> usize {
        self.encoded.len() + self.missing as usize
    }

    /// Frees all but the next `bytes`.
    pub(crate) fn keep_only(&mut self, bytes: usize) {
        if let Some((kept, rest @ [_, ..])) = self.encoded.split_at_checked(bytes) {
            self.missing += rest.len() as u32;
            self.encoded = Bytes::copy_from_slice(kept);
        }
    }
}

/// Groups changes by revision and encodes them.
pub(crate) fn encode(changes: Vec<Change>) -> Vec<Revision> {
    let mut revisions = Vec::new();
    for change in changes {
        push(&mut revisions, change.revision, Event::encode(&change));
    }
    revisions
}

/// Adds an event that follows those in `revisions`.
pub(crate) fn push(revisions: &mut Vec<Revision>, main: i64, event: Event) {
    let bytes = event.bytes();
    match revisions.last_mut() {
        Some(last) if last.main == main => {
            last.events.push(event);
            last.bytes += bytes;
        }
        _ => revisions.push(Revision {
            main,
            events: vec![event],
            bytes,
            counted: Mutex::default(),
            is_left_out: false,
        }),
    }
}

impl Event {
    pub(crate) fn encode(change: &Change) -> Event {
        let without_prev = encode_event(change, None);
        let with_prev = match &change.prev {
            // In etcd, the previous record is the one before the whole revision, even if a txn
            // changes the key twice.
            Some(prev) if prev.mod_revision < change.revision => {
                WithPrev::Encoded(encode_event(change, Some(prev)))
            }
            _ if is_creation(change) => WithPrev::Absent,
            _ => WithPrev::Unread,
        };
        let key = key_within(&without_prev, change);
        Event {
            delete: change.delete,
            key,
            without_prev,
            with_prev,
            sub: u32::try_from(change.sub).unwrap_or(u32::MAX),
        }
    }

    /// Stands in a window for a long event. No watch of its key may collect it: see [`Revision::lacks_event_for`].
    pub(crate) fn only_key(change: &Change) -> Event {
        Event {
            delete: change.delete,
            key: Bytes::copy_from_slice(&change.kv.key),
            without_prev: Bytes::new(),
            with_prev: WithPrev::Absent,
            sub: u32::try_from(change.sub).unwrap_or(u32::MAX),
        }
    }

    /// The event for one watch. `revision` is the main revision of the event.
    pub(crate) fn collect(&self, revision: i64, want_prev: bool) -> Collected {
        let (encoded, prev) = match &self.with_prev {
            WithPrev::Encoded(bytes) if want_prev => (bytes, Prev::Included),
            WithPrev::Unread if want_prev => (&self.without_prev, Prev::Unread),
            _ => (&self.without_prev, Prev::Without),
        };
        Collected {
            encoded: encoded.clone(),
            missing: 0,
            revision,
            sub: self.sub,
            prev,
        }
    }

    fn bytes(&self) -> usize {
        let with_prev = match &self.with_prev {
            WithPrev::Encoded(bytes) => bytes.len(),
            WithPrev::Absent | WithPrev::Unread => 0,
        };
        EVENT_OVERHEAD + self.without_prev.len().max(self.key.len()) + with_prev
    }
}

fn is_creation(change: &Change) -> bool {
    !change.delete && change.kv.version <= 1
}

fn encode_event(change: &Change, prev: Option<&KeyValue>) -> Bytes {
    let type_len = if change.delete { 2 } else { 0 };
    let len = type_len + field_len(&change.kv) + prev.map_or(0, field_len);
    let mut out = BytesMut::with_capacity(1 + encoded_len_varint(len as u64) + len);
    out.put_u8(EVENTS_TAG);
    encode_varint(len as u64, &mut out);
    if change.delete {
        out.put_slice(&[TYPE_TAG, TYPE_DELETE]);
    }
    put_nested(&mut out, KV_TAG, &change.kv);
    if let Some(prev) = prev {
        put_nested(&mut out, PREV_KV_TAG, prev);
    }
    out.freeze()
}

/// Appends an encoded event that has no previous record, and adds this one to it.
pub(crate) fn append_with_prev(out: &mut Vec<u8>, event: &[u8], prev: &KeyValue) {
    // Skip the tag and the length. Only the last byte of a varint is below 0x80.
    let length_bytes = 1 + event
        .iter()
        .skip(1)
        .take_while(|byte| **byte >= 0x80)
        .count();
    let fields = event.get(1 + length_bytes..).unwrap_or_default();
    out.put_u8(EVENTS_TAG);
    encode_varint((fields.len() + field_len(prev)) as u64, out);
    out.put_slice(fields);
    put_nested(out, PREV_KV_TAG, prev);
}

fn field_len(kv: &KeyValue) -> usize {
    let len = kv.encoded_len();
    1 + encoded_len_varint(len as u64) + len
}

fn put_nested(out: &mut impl BufMut, tag: u8, kv: &KeyValue) {
    out.put_u8(tag);
    encode_varint(kv.encoded_len() as u64, out);
    kv.encode_raw(out);
}

/// Returns the key as a slice of the encoded event, to avoid a copy. The event must end with `kv`, whose
/// first field is the key.
fn key_within(event: &Bytes, change: &Change) -> Bytes {
    let key_len = change.kv.key.len();
    let kv_len = change.kv.encoded_len();
    if key_len == 0 {
        return Bytes::new();
    }
    let key_offset = 1 + encoded_len_varint(key_len as u64);
    let end = event.len() - (kv_len - key_offset - key_len);
    event.slice(end - key_len..end)
}

#[cfg(test)]
mod tests {
    use mainstay_proto::{etcdserverpb::WatchResponse, mvccpb};

    use super::*;

    fn kv(key: &'static [u8], value_len: usize, version: i64) -> KeyValue {
        KeyValue {
            key: Bytes::from_static(key),
            create_revision: 3,
            mod_revision: 9,
            version,
            value: vec![7; value_len].into(),
            lease: 0,
        }
    }

    fn decoded(bytes: &Bytes) -> mvccpb::Event {
        let mut response = WatchResponse::decode(bytes.clone()).expect("a watch response");
        response.events.remove(0)
    }

    #[test]
    fn an_encoded_event_can_be_decoded_by_prost() {
        for (value_len, key) in [(0, &b"k"[..]), (200, b"key"), (20_000, &[b'x'; 300])] {
            let prev = KeyValue {
                mod_revision: 4,
                ..kv(b"k", value_len, 1)
            };
            let change = Change {
                revision: 9,
                sub: 0,
                delete: false,
                kv: KeyValue {
                    key: Bytes::copy_from_slice(key),
                    ..kv(b"", value_len, 2)
                },
                prev: Some(prev.clone()),
            };
            let event = Event::encode(&change);
            assert_eq!(event.key, key);
            let [plain, full] = [false, true].map(|want_prev| event.collect(9, want_prev).encoded);
            let mut completed = Vec::new();
            append_with_prev(&mut completed, &plain, &prev);
            assert_eq!(completed, full);
            let plain = decoded(&plain);
            assert_eq!((plain.kv, plain.prev_kv), (Some(change.kv.clone()), None));
            let full = decoded(&full);
            assert_eq!((full.kv, full.prev_kv), (Some(change.kv), Some(prev)));
        }
    }

    #[test]
    fn an_unknown_previous_record_is_not_reported_as_missing() {
        let tombstone = KeyValue {
            key: "k".into(),
            mod_revision: 9,
            ..KeyValue::default()
        };
        let change = Change {
            revision: 9,
            sub: 0,
            delete: true,
            kv: tombstone.clone(),
            prev: None,
        };
        let event = Event::encode(&change);
        assert_eq!(event.key, "k");
        let plain = decoded(&event.collect(9, false).encoded);
        assert_eq!(plain.r#type, mvccpb::event::EventType::Delete as i32);
        assert_eq!(plain.kv, Some(tombstone));
        assert_eq!(event.collect(9, true).prev, Prev::Unread);
        assert_eq!(event.collect(9, false).prev, Prev::Without);
    }
}
