//! What connections hold because their clients have not read it: the queues of the transport, TLS, and the socket.
//!
//! This memory is in use before anybody knows that the client stalls. So it is counted without a question, and while it is
//! full, no stream produces more. The wire layer then closes the connections that do not move.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::Memory;
use crate::Owner;

/// A stream goes on if there is room for this much.
const STEP_BYTES: usize = 32 << 10;
/// An additional store may hold this many times what stays free.
const STORE_FACTOR: usize = 3;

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

    pub fn is_full(&self) -> bool {
        let inner = &*self.memory.0;
        let of_all = inner.resident.backlog.load(Relaxed);
        let free = inner.backlog_max.load(Relaxed).saturating_sub(of_all);
        let has_its_share = self.owner != Owner::Host && self.bytes() > STORE_FACTOR * free;
        let has_room = || self.memory.has_room(|held| held.backlog += STEP_BYTES);
        of_all > 0 && (free < STEP_BYTES || has_its_share || !has_room())
    }
}
