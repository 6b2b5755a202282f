//! Encodes the responses of a watch stream.

use bytes::{Bytes, BytesMut};
use mainstay_proto::etcdserverpb::{ResponseHeader, WatchResponse};
use prost::Message;

use crate::{
    HeaderIds, Options,
    event::Collected,
    room::SHORT_BYTES,
    stats::{PendingBytes, PendingBytesGuard},
    unread_prev::{ResponseBody, UnreadEvents},
};

/// One complete encoded `WatchResponse`.
pub type Frame = Bytes;

/// Maximum size of the fields of a response that come before its events: header, watch id and
/// `fragment`.
pub(crate) const HEAD_BYTES_MAX: usize = 64;

/// The watch id for "no watch", as in etcd.
pub(crate) const NO_WATCH: i64 = -1;

/// A response that waits to be sent.
#[derive(Debug)]
pub(crate) enum Outgoing {
    Response(WatchResponse),
    Events(WatchEvents),
    Unread(UnreadEvents),
}

impl Outgoing {
    /// The watch and the number of its events that are not sent yet.
    pub(crate) fn unsent_events(&self) -> Option<(i64, usize)> {
        match self {
            Outgoing::Events(batch) => Some((batch.watch_id, batch.events.len() - batch.sent)),
            Outgoing::Unread(UnreadEvents { batch, sent }) => {
                Some((batch.watch_id, batch.events.len() - sent))
            }
            Outgoing::Response(_) => None,
        }
    }
}

/// Events of one watch. Their bytes are shared with other watches; the response is built when it is
/// sent.
#[derive(Debug)]
pub(crate) struct WatchEvents {
    pub watch_id: i64,
    pub revision: i64,
    pub events: Vec<Collected>,
    /// Number of events that were sent in earlier fragments.
    pub sent: usize,
    pub fragment: bool,
}

impl WatchEvents {
    pub(crate) fn is_short(&self) -> bool {
        let mut sizes = self
            .events
            .iter()
            .skip(self.sent)
            .map(|event| event.encoded.len());
        sizes.try_fold(SHORT_BYTES, usize::checked_sub).is_some()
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
    pending_bytes: PendingBytes,
    room: PendingBytes,
    buffer: BytesMut,
    buffer_bytes: usize,
    fragment_bytes_max: usize,
}

impl Encoder {
    pub(crate) fn new(
        options: &Options,
        pending_bytes: PendingBytes,
        room: PendingBytes,
    ) -> Encoder {
        Encoder {
            pending_bytes,
            room,
            buffer: BytesMut::new(),
            buffer_bytes: options.buffer_bytes,
            fragment_bytes_max: options.fragment_bytes_max,
        }
    }

    pub(crate) fn encode_response(&mut self, ids: HeaderIds, mut response: WatchResponse) -> Frame {
        set_ids(&mut response, ids);
        self.build_frame(&response, &[])
    }

    /// Returns the next frame and its number of events. If the watch accepts fragments, the frame has as
    /// many events as fit into a fragment, but at least one. Otherwise it has all remaining events.
    pub(crate) fn encode_events(
        &mut self,
        ids: HeaderIds,
        batch: &mut WatchEvents,
    ) -> (Frame, usize) {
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
        let frame = self.build_frame(&response, remaining.get(..count).unwrap_or(remaining));
        batch.sent += count;
        (frame, count)
    }

    /// Writes the other fields in front of events that are already encoded, without copying these.
    pub(crate) fn encode_body(
        &self,
        ids: HeaderIds,
        batch: &WatchEvents,
        mut body: ResponseBody,
    ) -> Frame {
        let mut response = empty_response(batch.watch_id, batch.revision);
        set_ids(&mut response, ids);
        response.fragment = body.fragment;
        let head = response.encode_to_vec();
        let start = HEAD_BYTES_MAX.saturating_sub(head.len());
        body.bytes.splice(start..HEAD_BYTES_MAX, head);
        self.counted(Bytes::from(body.bytes).slice(start..))
    }

    fn build_frame(&mut self, response: &WatchResponse, events: &[Collected]) -> Frame {
        let sizes = events.iter().map(|event| event.encoded.len());
        let len = response.encoded_len() + sizes.sum::<usize>();
        if self.buffer.capacity() < len {
            self.buffer = BytesMut::with_capacity(len.max(self.buffer_bytes));
        }
        response.encode_raw(&mut self.buffer);
        for event in events {
            self.buffer.extend_from_slice(&event.encoded);
        }
        // An empty rest of the buffer would keep a large frame in memory.
        let frame = match len > self.buffer_bytes {
            true => std::mem::take(&mut self.buffer).freeze(),
            false => self.buffer.split().freeze(),
        };
        self.counted(frame)
    }

    fn counted(&self, frame: Bytes) -> Frame {
        let len = frame.len();
        match len > self.buffer_bytes {
            true => Bytes::from_owner(CountedFrame {
                frame,
                _counted: [self.pending_bytes.reserve(len), self.room.reserve(len)],
            }),
            false => frame,
        }
    }
}

/// A large frame. Its bytes count as pending until the connection has sent it.
struct CountedFrame {
    frame: Bytes,
    _counted: [PendingBytesGuard; 2],
}

impl AsRef<[u8]> for CountedFrame {
    fn as_ref(&self) -> &[u8] {
        &self.frame
    }
}

fn set_ids(response: &mut WatchResponse, ids: HeaderIds) {
    if let Some(header) = &mut response.header {
        header.cluster_id = ids.cluster_id;
        header.member_id = ids.member_id;
        header.raft_term = ids.raft_term;
    }
}

/// Number of events that fit into a response that already has `size` bytes and must stay below `limit`.
/// The first event is counted even if it does not fit.
fn count_fitting(events: &[Collected], mut size: usize, limit: usize) -> usize {
    for (count, event) in events.iter().enumerate() {
        size += event.encoded.len();
        if size >= limit {
            return count.max(1);
        }
    }
    events.len()
}

#[cfg(test)]
mod tests {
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
                unread_sub: None,
            }
        };
        let events = sizes.iter().map(event).collect();
        WatchEvents {
            watch_id: 3,
            revision: 8,
            events,
            sent: 0,
            fragment,
        }
    }

    fn frames(encoder: &mut Encoder, mut batch: WatchEvents) -> Vec<(WatchResponse, usize)> {
        let ids = HeaderIds {
            cluster_id: 1,
            member_id: 2,
            raft_term: 4,
        };
        let mut frames = Vec::new();
        while batch.sent < batch.events.len() {
            let (frame, _) = encoder.encode_events(ids, &mut batch);
            frames.push((
                WatchResponse::decode(frame.clone()).expect("a valid frame"),
                frame.len(),
            ));
        }
        frames
    }

    fn encoder() -> Encoder {
        let options = Options {
            fragment_bytes_max: 1000,
            ..Options::new(std::sync::Arc::new(HeaderIds::default), Default::default())
        };
        Encoder::new(&options, PendingBytes::default(), PendingBytes::default())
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
