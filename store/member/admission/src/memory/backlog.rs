//! What connections hold because their clients have not read it: the queues of the transport, TLS, and the socket.
//!
//! This memory is in use before anybody knows that the client stalls. So it is counted without a question, and while it is
//! full, no stream produces more. The wire layer then closes the connections that do not move.
//!
//! A socket can hold much without being full, and only the next measurement shows that. So between two measurements, the
//! streams may together put no more into their sockets than the backlog could hold.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::Memory;
use crate::Owner;

/// The unsent bytes that a socket can hold: `UNSENT_BYTES` in `transport`, and one more packet.
pub const SOCKET_BYTES: usize = (64 + 16) << 10;

/// A stream goes on if there is room for this much.
const STEP_BYTES: usize = 32 << 10;
/// An additional store may hold this many times what stays free.
const STORE_FACTOR: usize = 3;

/// What may have stayed in sockets since the last measurement.
#[derive(Default)]
pub(super) struct Unmeasured {
    measurements: AtomicUsize,
    bytes: AtomicUsize,
}

impl Unmeasured {
    pub fn begin_again(&self) {
        self.bytes.store(0, Relaxed);
        self.measurements.fetch_add(1, Relaxed);
    }
}

/// The part of [`Unmeasured`] that one stream has added.
#[derive(Default)]
pub struct Sent {
    measurements: usize,
    bytes: usize,
}

/// The backlog of the connections of one store.
pub struct Backlog {
    memory: Memory,
    owner: Owner,
    bytes: AtomicUsize,
}

impl Backlog {
    pub fn new(memory: &Memory, owner: Owner) -> Backlog {
        Backlog {
            memory: memory.clone(),
            owner,
            bytes: AtomicUsize::default(),
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    pub fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Relaxed);
        self.memory.0.resident.backlog.fetch_add(bytes, Relaxed);
    }

    pub fn remove(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Relaxed);
        self.memory.0.resident.backlog.fetch_sub(bytes, Relaxed);
    }

    /// Whether a stream may produce another long part.
    pub fn allows_more(&self, sent: &Sent) -> bool {
        let inner = &*self.memory.0;
        let is_counted = sent.bytes == SOCKET_BYTES
            && sent.measurements == inner.unmeasured.measurements.load(Relaxed);
        let has_room = inner.unmeasured.bytes.load(Relaxed) < inner.backlog_max.load(Relaxed);
        (is_counted || has_room) && !self.is_full()
    }

    pub fn record_sent(&self, sent: &mut Sent, bytes: usize) {
        let all = &self.memory.0.unmeasured;
        let measurements = all.measurements.load(Relaxed);
        let before = if sent.measurements == measurements {
            sent.bytes
        } else {
            0
        };
        let bytes = SOCKET_BYTES.min(before + bytes);
        if bytes > before {
            all.bytes.fetch_add(bytes - before, Relaxed);
        }
        *sent = Sent {
            measurements,
            bytes,
        };
    }

    pub fn is_full(&self) -> bool {
        let inner = &*self.memory.0;
        let of_all = inner.resident.backlog.load(Relaxed);
        let free = inner.backlog_max.load(Relaxed).saturating_sub(of_all);
        let has_its_share = self.owner != Owner::Host && self.bytes() > STORE_FACTOR * free;
        let has_room = || self.memory.has_room(|held| held.backlog += STEP_BYTES);
        // One stream can always go on.
        of_all > 0 && (free < STEP_BYTES || has_its_share || !has_room())
    }
}
