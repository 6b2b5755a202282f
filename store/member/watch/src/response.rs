//! Encodes the responses of a watch stream.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use mainstay_admission::memory::{Grant, SHORT_BYTES};
use mainstay_proto::etcdserverpb::{ResponseHeader, WatchResponse};
use prost::Message;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::{HeaderIds, Options, event::Collected, keeper::Keeper};

/// An encoded `WatchResponse`, or a part of a long one.
#[derive(Debug)]
pub struct Frame {
    pub bytes: Bytes,
    /// The bytes of the response that follow in later frames.
    pub rest: usize,
}

impl From<Bytes> for Frame {
    fn from(bytes: Bytes) -> Frame {
        Frame { bytes, rest: 0 }
    }
}

/// A stream copies this much of the shared events at a time.
const FRAME_BYTES: usize = 16 << 10;

/// Maximum size of the fields of a response that come before its events: header, watch id and
/// `fragment`.
const HEAD_BYTES_MAX: usize = 64;

/// The watch id for "no watch", as in etcd.
pub(crate) const NO_WATCH: i64 = -1;

/// Events of one watch. Their bytes are shared with other watches; the response is built when it is
/// sent.
#[derive(Debug)]
pub(crate) struct WatchEvents {
    pub watch_id: i64,
    pub revision: i64,
    pub events: Vec<Collected>,
    /// Number of events that were sent in earlier frames.
    pub sent: usize,
    /// Whether the watch accepts fragments.
    pub fragment: bool,
    pub sequel: Sequel,
    /// Set if a part of the events may have to be read again.
    pub keeper: Option<Keeper>,
}

/// What follows after some events, although it is not read yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sequel {
    /// This many bytes of the same response.
    Bytes(usize),
    /// A further fragment of the same revision.
    Fragment,
}

impl WatchEvents {
    pub(crate) fn new(
        watch_id: i64,
        revision: i64,
        events: Vec<Collected>,
        fragment: bool,
    ) -> WatchEvents {
        WatchEvents {
            watch_id,
            revision,
            events,
            sent: 0,
            fragment,
            sequel: Sequel::Bytes(0),
            keeper: None,
        }
    }

    pub(crate) fn unsent(&mut self) -> &mut [Collected] {
        self.events.get_mut(self.sent..).unwrap_or_default()
    }
}

/// A response without events; the ids in its header are added later.
pub(crate) fn empty_response(watch_id: i64, revision: i64) -> WatchResponse {
    let header = Some(ResponseHeader {
        revision,
        ..ResponseHeader::default()
    });
    WatchResponse {
        header,
        watch_id,
        ..WatchResponse::default()
    }
}

/// Builds frames.
#[derive(Debug)]
pub(crate) struct Encoder {
    buffer: BytesMut,
    buffer_bytes: usize,
    fragment_bytes_max: usize,
    /// The unsent bytes of the response that has begun.
    rest: usize,
    /// Locked by a frame without a grant, until the connection has sent it.
    turn: Arc<Mutex<()>>,
}

/// What pays for a long frame until the connection has sent it.
pub(crate) enum Cover<'a> {
    /// A grant beside this one.
    Grant(&'a Grant),
    /// The memory of the stream itself, which is enough for one short frame at a time.
    Turn(OwnedMutexGuard<()>),
}

impl Encoder {
    pub(crate) fn new(options: &Options) -> Encoder {
        Encoder {
            buffer: BytesMut::new(),
            buffer_bytes: options.buffer_bytes,
            fragment_bytes_max: options.fragment_bytes_max,
            rest: 0,
            turn: Arc::default(),
        }
    }

    pub(crate) fn turn(&self) -> Arc<Mutex<()>> {
        self.turn.clone()
    }

    pub(crate) fn encode_response(&mut self, ids: HeaderIds, mut response: WatchResponse) -> Frame {
        set_ids(&mut response, ids);
        self.reserve(response.encoded_len());
        response.encode_raw(&mut self.buffer);
        self.buffer.split().freeze().into()
    }

    /// Returns the next frame, and the number of events that end in it.
    pub(crate) fn encode_events(
        &mut self,
        ids: HeaderIds,
        batch: &mut WatchEvents,
        cover: Cover<'_>,
    ) -> (Frame, usize) {
        let head = (self.rest == 0).then(|| self.begin_response(ids, batch));
        let mut bytes = self.rest.min(match cover {
            Cover::Grant(_) => FRAME_BYTES,
            Cover::Turn(_) => SHORT_BYTES,
        });
        self.reserve(HEAD_BYTES_MAX + bytes);
        if let Some(head) = head {
            head.encode_raw(&mut self.buffer);
        }
        let before = batch.sent;
        while bytes > 0
            && let Some(event) = batch.events.get_mut(batch.sent)
            && !event.encoded.is_empty()
        {
            let part = bytes.min(event.encoded.len());
            self.buffer.put((&mut event.encoded).take(part));
            bytes -= part;
            if event.encoded.is_empty() {
                // An empty slice would keep the whole event in memory.
                event.encoded = Bytes::new();
            }
            self.rest -= part;
            batch.sent += usize::from(event.unsent_bytes() == 0);
        }
        (self.take_frame(cover), batch.sent - before)
    }

    /// If the watch accepts fragments, the response has as many events as fit into a fragment, but at least one. Otherwise it
    /// has all remaining events.
    fn begin_response(&mut self, ids: HeaderIds, batch: &WatchEvents) -> WatchResponse {
        let mut response = empty_response(batch.watch_id, batch.revision);
        set_ids(&mut response, ids);
        let remaining = batch.events.get(batch.sent..).unwrap_or(&[]);
        let mut count = remaining.len();
        if batch.fragment {
            // The field `fragment` needs two more bytes.
            count = count_fitting(
                remaining,
                response.encoded_len() + 2,
                self.fragment_bytes_max,
            );
            response.fragment = count < remaining.len();
        }
        self.rest = remaining
            .iter()
            .take(count)
            .map(Collected::unsent_bytes)
            .sum();
        match batch.sequel {
            Sequel::Bytes(bytes) => self.rest += bytes,
            Sequel::Fragment => response.fragment = true,
        }
        response
    }

    fn reserve(&mut self, bytes: usize) {
        if self.buffer.capacity() < bytes {
            let least = if bytes > SHORT_BYTES {
                0
            } else {
                self.buffer_bytes
            };
            self.buffer = BytesMut::with_capacity(bytes.max(least));
        }
    }

    fn take_frame(&mut self, cover: Cover<'_>) -> Frame {
        // An empty rest of the buffer would keep a large frame in memory.
        let is_long = self.buffer.len() >= self.buffer_bytes.min(SHORT_BYTES);
        let bytes = match is_long || matches!(cover, Cover::Turn(_)) {
            true => Bytes::from_owner(CountedFrame {
                _cover: match cover {
                    Cover::Grant(grant) => (Some(grant.sibling(self.buffer.len())), None),
                    Cover::Turn(turn) => (None, Some(turn)),
                },
                frame: std::mem::take(&mut self.buffer),
            }),
            false => self.buffer.split().freeze(),
        };
        Frame {
            bytes,
            rest: self.rest,
        }
    }
}

/// A long frame, until the connection has sent it.
struct CountedFrame {
    frame: BytesMut,
    _cover: (Option<Grant>, Option<OwnedMutexGuard<()>>),
}

impl AsRef<[u8]> for CountedFrame {
    fn as_ref(&self) -> &[u8] {
        &self.frame
    }
}

fn set_ids(response: &mut WatchResponse, ids: HeaderIds) {
    if let Some(header) = &mut response.header {
        header.cluster_id = ids.cluster_id.0;
        header.member_id = ids.member_id.0;
        header.raft_term = ids.raft_term;
    }
}

/// Number of events that fit into a response that already has `size` bytes and must stay below `limit`.
/// The first event is counted even if it does not fit.
fn count_fitting(events: &[Collected], mut size: usize, limit: usize) -> usize {
    for (count, event) in events.iter().enumerate() {
        size += event.unsent_bytes();
        if size >= limit {
            return count.max(1);
        }
    }
    events.len()
}

#[cfg(test)]
mod tests {
    use mainstay_admission::{Owner, memory::Account};
    use mainstay_ids::{ClusterId, MemberId};

    use super::*;

    fn batch(sizes: &[usize], fragment: bool) -> WatchEvents {
        let event = |size: &usize| {
            // An event that has only a value of this size.
            let value = vec![1; *size].into();
            let kv = Some(mainstay_proto::mvccpb::KeyValue {
                value,
                ..Default::default()
            });
            let event = mainstay_proto::mvccpb::Event {
                kv,
                ..Default::default()
            };
            let response = WatchResponse {
                events: vec![event],
                ..WatchResponse::default()
            };
            Collected {
                encoded: response.encode_to_vec().into(),
                revision: 8,
                missing: 0,
                sub: 0,
                prev: crate::event::Prev::Without,
            }
        };
        let events = sizes.iter().map(event).collect();
        WatchEvents::new(3, 8, events, fragment)
    }

    fn frames(encoder: &mut Encoder, mut batch: WatchEvents) -> Vec<(WatchResponse, usize)> {
        let ids = HeaderIds {
            cluster_id: ClusterId(1),
            member_id: MemberId(2),
            raft_term: 4,
        };
        let mut frames = Vec::new();
        let grant = Account::new(
            &mainstay_admission::memory::Memory::unlimited(),
            Owner::Host,
        )
        .grant();
        while batch.sent < batch.events.len() {
            let (frame, _) = encoder.encode_events(ids, &mut batch, Cover::Grant(&grant));
            frames.push((
                WatchResponse::decode(frame.bytes.clone()).expect("a valid frame"),
                frame.bytes.len(),
            ));
        }
        frames
    }

    fn encoder() -> Encoder {
        let options = Options {
            fragment_bytes_max: 1000,
            ..Options::new(
                std::sync::Arc::new(HeaderIds::default),
                Default::default(),
                mainstay_admission::memory::Memory::unlimited(),
            )
        };
        Encoder::new(&options)
    }

    #[test]
    fn fragments_stay_below_the_limit_and_all_but_the_last_are_marked() {
        let mut encoder = encoder();
        let sizes = [300, 300, 300, 300, 5000, 10];
        let sent = frames(&mut encoder, batch(&sizes, true));
        let counts: Vec<_> = sent.iter().map(|(r, _)| r.events.len()).collect();
        assert_eq!(counts, [3, 1, 1, 1]);
        let marks: Vec<_> = sent.iter().map(|(r, _)| r.fragment).collect();
        assert_eq!(marks, [true, true, true, false]);
        assert!(
            sent.iter()
                .all(|(r, len)| *len < 1000 || r.events.len() == 1)
        );
        let header = sent[0].0.header.as_ref().expect("a header");
        assert_eq!((header.cluster_id, header.member_id), (1, 2));
        assert_eq!(
            (header.revision, header.raft_term, sent[0].0.watch_id),
            (8, 4, 3)
        );
    }

    #[test]
    fn without_fragments_a_response_has_no_limit() {
        let sent = frames(&mut encoder(), batch(&[900, 900, 900], false));
        assert_eq!(sent.len(), 1);
        assert_eq!(sent[0].0.events.len(), 3);
        assert!(!sent[0].0.fragment);
    }
}
