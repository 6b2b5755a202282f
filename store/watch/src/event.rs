//! Encodes each event once for all watches.

use bytes::{BufMut, Bytes, BytesMut};
use mainstay_mvcc::Change;
use mainstay_proto::mvccpb::KeyValue;
use prost::{
    Message,
    encoding::{encode_varint, encoded_len_varint},
};

/// Estimated memory of an event in addition to its encoded bytes. It counts towards the size limit of the hub's
/// ring of encoded events.
const EVENT_OVERHEAD: usize = 160;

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
    /// Estimated memory in bytes.
    pub bytes: usize,
}

/// One change, encoded with tag and length so that it can be appended to an encoded
/// `WatchResponse`.
#[derive(Debug)]
pub(crate) struct Event {
    pub delete: bool,
    /// A slice of `without_prev`.
    pub key: Bytes,
    /// The event without the previous record.
    without_prev: Bytes,
    with_prev: WithPrev,
}

#[derive(Debug)]
enum WithPrev {
    /// The key had no previous record, or that record is compacted.
    Absent,
    Encoded(Bytes),
    /// The previous record was not read when the change was applied. The history of the store has
    /// it.
    Unknown,
}

/// Groups changes by revision and encodes them. `prev_known` says whether the previous records were read.
/// It decides what `None` in [`Change::prev`] means:
/// - If they were read, the key had no previous record.
/// - If they were not read, the previous record is unknown, unless the change created the key.
pub(crate) fn encode(mut changes: Vec<Change>, prev_known: bool) -> Vec<Revision> {
    use_prev_before_revision(&mut changes);
    let mut revisions: Vec<Revision> = Vec::new();
    for change in changes {
        let main = change.revision;
        let event = Event::encode(&change, prev_known);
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
            }),
        }
    }
    revisions
}

/// In etcd, the previous record of an event is the record of the key before the whole revision. If a
/// txn changes a key twice, the second change gets the same previous record as the first.
fn use_prev_before_revision(changes: &mut [Change]) {
    for at in 1..changes.len() {
        let (earlier, rest) = changes.split_at_mut(at);
        let Some(change) = rest.first_mut() else {
            return;
        };
        let is_same_revision = |prev: &KeyValue| prev.mod_revision == change.revision;
        if change.prev.as_ref().is_some_and(is_same_revision) {
            change.prev = earlier
                .iter()
                .find(|first| first.revision == change.revision && first.kv.key == change.kv.key)
                .and_then(|first| first.prev.clone());
        }
    }
}

impl Revision {
    /// Whether the previous record of at least one event is [`WithPrev::Unknown`].
    pub(crate) fn lacks_prev(&self) -> bool {
        self.events
            .iter()
            .any(|event| matches!(event.with_prev, WithPrev::Unknown))
    }
}

impl Event {
    fn encode(change: &Change, prev_known: bool) -> Event {
        let without_prev = encode_event(change, None);
        let with_prev = match &change.prev {
            Some(prev) => WithPrev::Encoded(encode_event(change, Some(prev))),
            None if prev_known || is_creation(change) => WithPrev::Absent,
            None => WithPrev::Unknown,
        };
        let key = key_within(&without_prev, change);
        Event {
            delete: change.delete,
            key,
            without_prev,
            with_prev,
        }
    }

    /// The encoded event for a watch. `None` if the watch needs the previous record and that record
    /// is [`WithPrev::Unknown`].
    pub(crate) fn encoded(&self, want_prev: bool) -> Option<&Bytes> {
        match &self.with_prev {
            _ if !want_prev => Some(&self.without_prev),
            WithPrev::Absent => Some(&self.without_prev),
            WithPrev::Encoded(bytes) => Some(bytes),
            WithPrev::Unknown => None,
        }
    }

    fn bytes(&self) -> usize {
        let with_prev = match &self.with_prev {
            WithPrev::Encoded(bytes) => bytes.len(),
            WithPrev::Absent | WithPrev::Unknown => 0,
        };
        EVENT_OVERHEAD + self.without_prev.len() + with_prev
    }
}

fn is_creation(change: &Change) -> bool {
    !change.delete && change.kv.version <= 1
}

fn encode_event(change: &Change, prev: Option<&KeyValue>) -> Bytes {
    let field_len = |kv: &KeyValue| {
        let len = kv.encoded_len();
        1 + encoded_len_varint(len as u64) + len
    };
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

fn put_nested(out: &mut BytesMut, tag: u8, kv: &KeyValue) {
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
            let prev = kv(b"k", value_len, 1);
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
            let event = Event::encode(&change, false);
            assert_eq!(event.key, key);
            let plain = decoded(event.encoded(false).expect("without prev"));
            assert_eq!((plain.kv, plain.prev_kv), (Some(change.kv.clone()), None));
            let full = decoded(event.encoded(true).expect("with prev"));
            assert_eq!((full.kv, full.prev_kv), (Some(change.kv), Some(prev)));
        }
    }

    #[test]
    fn both_changes_of_a_key_in_one_revision_have_the_same_previous_record() {
        let old = KeyValue {
            mod_revision: 4,
            ..kv(b"k", 1, 1)
        };
        let put = |sub, version, prev| Change {
            revision: 9,
            sub,
            delete: false,
            kv: kv(b"k", 2, version),
            prev,
        };
        let changes = vec![
            put(0, 2, Some(old.clone())),
            put(1, 3, Some(kv(b"k", 2, 2))),
        ];
        let revisions = encode(changes, true);
        for event in &revisions[0].events {
            let prev_kv = decoded(event.encoded(true).expect("known")).prev_kv;
            assert_eq!(prev_kv, Some(old.clone()));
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
        let event = Event::encode(&change, false);
        assert_eq!(event.key, "k");
        let plain = decoded(event.encoded(false).expect("without prev"));
        assert_eq!(plain.r#type, mvccpb::event::EventType::Delete as i32);
        assert_eq!(plain.kv, Some(tombstone));
        assert!(event.encoded(true).is_none());
        assert!(Event::encode(&change, true).encoded(true).is_some());
    }
}
