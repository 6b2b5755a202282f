//! What connections hold because their clients have not read it: the queues of the transport, TLS, and the socket.
//!
//! This memory is in use before anybody knows that the client stalls. So it is counted without a question, and limited in three ways:
//!
//! - A socket can hold much without being full, and only a measurement shows that. So between two measurements, streams may
//!   together send only an allowance, not counting what a stream sends beyond the size of its socket.
//! - While the backlog is full, a stream with unread bytes waits for its own client, and the allowance is a trickle. No stream
//!   waits for the clients of others to read.
//! - If the trickle is not enough, a new client finds no room, or the backlog has twice its size, the wire layer closes the connections that do not move.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::{Memory, Plan, Shares};
use crate::Owner;

/// The unsent bytes that a socket can hold: `UNSENT_BYTES` in `transport`, and one more packet.
pub const SOCKET_BYTES: usize = (64 + 16) << 10;

/// The backlog is full if it has no room for this much.
const STEP_BYTES: usize = 32 << 10;
/// An additional store may hold this many times what stays free.
const STORE_FACTOR: usize = 3;
/// For so many measurements after a shortage, the memory of stalled readers is needed.
const SHORTAGE_MEASUREMENTS: usize = 8;

/// What a connection holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Unsent {
    /// Parts of streams, and full sockets.
    Streamed,
    /// Whole responses. They cannot be held back once their calls have begun, so they must not hold streams back.
    Responses,
}

/// What may have stayed in sockets since the last measurement.
pub(super) struct Unmeasured {
    measurements: AtomicUsize,
    bytes: AtomicUsize,
    allowance: AtomicUsize,
    /// The shortage lasts until `measurements` reaches this number.
    shortage_end: AtomicUsize,
}

impl Default for Unmeasured {
    fn default() -> Unmeasured {
        Unmeasured {
            measurements: AtomicUsize::default(),
            bytes: AtomicUsize::default(),
            allowance: usize::MAX.into(),
            shortage_end: AtomicUsize::default(),
        }
    }
}

impl Unmeasured {
    /// Somebody has had to wait for memory that stalled readers may hold.
    pub fn record_shortage(&self) {
        let end = self.measurements.load(Relaxed) + SHORTAGE_MEASUREMENTS;
        self.shortage_end.store(end, Relaxed);
    }

    /// `sockets` is what the measurement has found beyond the backlog.
    pub fn begin_again(&self, plan: &Plan, shares: Shares, sockets: usize) {
        let allowance = plan.backlog_max.saturating_sub(sockets);
        self.allowance
            .store(allowance.max(shares.trickle()), Relaxed);
        self.bytes.store(0, Relaxed);
        self.measurements.fetch_add(1, Relaxed);
    }
}

impl Memory {
    /// Whether unread responses without a grant have filled their room. Then the next ones need a grant.
    pub fn is_full_of_responses(&self) -> bool {
        self.0.resident.responses.load(Relaxed) > self.0.backlog_max.load(Relaxed)
    }
}

/// The part of the allowance that one stream has used.
#[derive(Default)]
pub struct Sent {
    measurements: usize,
    bytes: usize,
}

/// The backlog of the connections of one store.
pub struct Backlog {
    memory: Memory,
    owner: Owner,
    streamed: AtomicUsize,
    responses: AtomicUsize,
}

impl Backlog {
    pub fn new(memory: &Memory, owner: Owner) -> Backlog {
        Backlog {
            memory: memory.clone(),
            owner,
            streamed: AtomicUsize::default(),
            responses: AtomicUsize::default(),
        }
    }

    pub fn bytes(&self) -> usize {
        self.streamed.load(Relaxed) + self.responses.load(Relaxed)
    }

    /// Of this store, and of all.
    fn sums(&self, kind: Unsent) -> [&AtomicUsize; 2] {
        let resident = &self.memory.0.resident;
        match kind {
            Unsent::Streamed => [&self.streamed, &resident.backlog],
            Unsent::Responses => [&self.responses, &resident.responses],
        }
    }

    pub fn add(&self, kind: Unsent, bytes: usize) {
        for sum in self.sums(kind) {
            sum.fetch_add(bytes, Relaxed);
        }
    }

    pub fn remove(&self, kind: Unsent, bytes: usize) {
        for sum in self.sums(kind) {
            sum.fetch_sub(bytes, Relaxed);
        }
    }

    /// Whether a stream may produce another long part. `has_unread` says whether its client is behind.
    pub fn allows_more(&self, sent: &Sent, has_unread: bool) -> bool {
        let all = &self.memory.0.unmeasured;
        let (is_full, measurements) = (
            self.is_full(Unsent::Streamed),
            all.measurements.load(Relaxed),
        );
        let allowance = match (is_full, has_unread) {
            (true, true) => return false,
            (true, false) => self.memory.shares().trickle(),
            (false, _) => all.allowance.load(Relaxed),
        };
        let is_counted = sent.bytes == SOCKET_BYTES && sent.measurements == measurements;
        let is_allowed = is_counted || all.bytes.load(Relaxed) < allowance;
        if is_full && !is_allowed {
            all.record_shortage();
        }
        is_allowed
    }

    /// Whether the stalled readers of this store must give their memory up.
    pub fn is_needed(&self) -> bool {
        let inner = &*self.memory.0;
        let of_all = inner.resident.backlog.load(Relaxed) + inner.resident.responses.load(Relaxed);
        let all = &inner.unmeasured;
        let is_short = all.measurements.load(Relaxed) < all.shortage_end.load(Relaxed);
        of_all > 2 * inner.backlog_max.load(Relaxed) || (is_short && self.is_full(Unsent::Streamed))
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

    pub fn is_full(&self, kind: Unsent) -> bool {
        let [own, of_all] = self.sums(kind).map(|sum| sum.load(Relaxed));
        let free = self
            .memory
            .0
            .backlog_max
            .load(Relaxed)
            .saturating_sub(of_all);
        let has_its_share = self.owner != Owner::Host && own > STORE_FACTOR * free;
        let has_room =
            || kind == Unsent::Responses || self.memory.has_room(|held| held.backlog += STEP_BYTES);
        of_all > 0 && (free < STEP_BYTES || has_its_share || !has_room())
    }
}
