//! When all unauthenticated connections together use too much memory, this module closes the one
//! that uses most.
//!
//! A new client with a small request is therefore always served, and a client that uses up this
//! memory loses only its own connections.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::task::Context;

use futures::task::AtomicWaker;
use mainstay_transport::RemoteAddress;
use parking_lot::Mutex;

use super::pool::Pool;
use super::{ClientClass, ConnectionState, Reservation, names};
use crate::limits::{
    UNAUTHENTICATED_CONNECTION_BYTES, UNAUTHENTICATED_READ_BYTES, UNREAD_CALL_BYTES,
};

/// With this handle, the budget sees how much memory a connection uses, and can close the
/// connection.
pub struct ConnectionHandle {
    pub remote: RemoteAddress,
    pub pool: Pool,
    /// The part of `pool` for response headers that may not have been written to the socket yet.
    unwritten_header_bytes: AtomicUsize,
    /// Whether the connection is in [`UnauthenticatedConnections`].
    registered: AtomicBool,
    /// An authenticated connection is not closed to free memory.
    authenticated: AtomicBool,
    closing: AtomicBool,
    waker: AtomicWaker,
    /// Bytes that the connection can still read before it must let other tasks run.
    readable_bytes: AtomicUsize,
}

impl ConnectionHandle {
    pub fn new(remote: RemoteAddress) -> ConnectionHandle {
        ConnectionHandle {
            remote,
            pool: Pool::new(
                names::UNAUTHENTICATED_CONNECTION_BYTES,
                UNAUTHENTICATED_CONNECTION_BYTES,
            ),
            unwritten_header_bytes: AtomicUsize::new(0),
            registered: AtomicBool::new(false),
            authenticated: AtomicBool::new(false),
            closing: AtomicBool::new(false),
            waker: AtomicWaker::new(),
            readable_bytes: AtomicUsize::new(usize::MAX),
        }
    }

    /// Marks the connection as closing, and wakes its task. The connection closes the next time it is polled.
    pub fn close(&self) {
        self.closing.store(true, Relaxed);
        self.waker.wake();
    }

    pub fn is_closing(&self) -> bool {
        self.closing.load(Relaxed)
    }

    /// Fails if the connection must close. Otherwise [`ConnectionHandle::close`] will wake this task.
    pub fn check(&self, cx: &Context<'_>) -> io::Result<()> {
        self.waker.register(cx.waker());
        match self.is_closing() {
            true => Err(io::Error::other("the connection exceeds a memory limit")),
            false => Ok(()),
        }
    }
}

/// The connections that have reserved memory. The key is the memory address of their handle.
#[derive(Default)]
pub struct UnauthenticatedConnections(Mutex<HashMap<usize, Arc<ConnectionHandle>>>);

impl UnauthenticatedConnections {
    pub fn register(&self, handle: &Arc<ConnectionHandle>) {
        if !handle.registered.swap(true, Relaxed) {
            let key = Arc::as_ptr(handle).addr();
            self.0.lock().insert(key, handle.clone());
        }
    }

    pub fn unregister(&self, handle: &Arc<ConnectionHandle>) {
        if handle.registered.load(Relaxed) {
            self.0.lock().remove(&Arc::as_ptr(handle).addr());
        }
    }

    /// Closes the connection that uses most memory, and returns its client. Returns `None` if no
    /// other connection uses more than `requester`.
    pub fn close_largest_except(&self, requester: &ConnectionHandle) -> Option<RemoteAddress> {
        let connections = self.0.lock();
        let can_close = |handle: &&Arc<ConnectionHandle>| {
            !handle.is_closing() && !handle.authenticated.load(Relaxed)
        };
        let candidates = connections.values().filter(can_close);
        match candidates.max_by_key(|handle| handle.pool.used()) {
            Some(largest) if largest.pool.used() > requester.pool.used() => {
                largest.close();
                Some(largest.remote)
            }
            _ => None,
        }
    }
}

impl ConnectionState {
    /// Call this once the client has sent valid credentials. While authentication is off, call it
    /// for the first RPC that would need credentials.
    pub fn mark_authenticated(&self) {
        if !self.is_authenticated() {
            self.handle.authenticated.store(true, Relaxed);
        }
    }

    pub fn is_authenticated(&self) -> bool {
        self.handle.authenticated.load(Relaxed)
    }

    /// How many bytes the connection can read now. At 0, it must let other tasks run first. `None`
    /// means no limit.
    pub fn readable_bytes(&self) -> Option<usize> {
        (!self.is_authenticated()).then(|| self.handle.readable_bytes.load(Relaxed))
    }

    /// Call this after reading `bytes`, which must not exceed [`ConnectionState::readable_bytes`].
    pub fn count_read(&self, bytes: usize) {
        self.handle.readable_bytes.fetch_sub(bytes, Relaxed);
    }

    /// Resets [`ConnectionState::readable_bytes`]. Call this after other tasks had the chance to run.
    pub fn allow_reading(&self) {
        self.handle
            .readable_bytes
            .store(UNAUTHENTICATED_READ_BYTES, Relaxed);
    }

    /// Counts the memory of a response to an unauthenticated client, and closes the connection if a limit is exceeded.
    /// The headers count until something is written to the connection. The body, if there is one, counts
    /// until the returned reservation is dropped. Drop the reservation when the client has read the body.
    pub fn count_response(
        self: &Arc<Self>,
        header_bytes: usize,
        body_bytes: Option<usize>,
    ) -> Option<Reservation> {
        let mut body_reservation =
            body_bytes.map(|_| Reservation::new(self.clone(), ClientClass::Unauthenticated));
        let bytes = UNREAD_CALL_BYTES + header_bytes;
        let result = self.reserve_unauthenticated(bytes).and_then(|()| {
            self.handle.unwritten_header_bytes.fetch_add(bytes, Relaxed);
            match (&mut body_reservation, body_bytes) {
                (Some(reservation), Some(bytes)) => reservation.grow(UNREAD_CALL_BYTES + bytes),
                _ => Ok(()),
            }
        });
        if result.is_err() {
            self.handle.close();
        }
        body_reservation
    }

    /// Releases the memory of response headers. Call this when something was written to the
    /// connection.
    pub fn release_headers(&self) {
        if self.handle.unwritten_header_bytes.load(Relaxed) > 0 {
            let bytes = self.handle.unwritten_header_bytes.swap(0, Relaxed);
            self.release_unauthenticated(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use mainstay_admission::RefusalCounters;

    use super::*;
    use crate::budget::Budget;

    const UNAUTHENTICATED_BYTES: usize = 32 << 20;

    #[test]
    fn a_new_connection_closes_the_one_that_uses_most_memory() {
        let budget = Budget::new(RefusalCounters::default());
        let limit = UNAUTHENTICATED_CONNECTION_BYTES;
        let mut reservations = Vec::new();
        for _ in 0..UNAUTHENTICATED_BYTES / limit {
            let connection = ConnectionState::new(budget.clone());
            let mut reservation = Reservation::new(connection, ClientClass::Unauthenticated);
            reservation.grow(limit).unwrap();
            reservations.push(reservation);
        }
        let connection = ConnectionState::new(budget.clone());
        let mut newcomer = Reservation::new(connection, ClientClass::Unauthenticated);
        newcomer.grow(1000).unwrap();
        reservations.retain(|reservation| !reservation.connection().handle.is_closing());
        assert_eq!(reservations.len(), UNAUTHENTICATED_BYTES / limit - 1);
        drop((reservations, newcomer));
        assert_eq!(budget.unauthenticated_pool.used(), 0);
        assert!(budget.unauthenticated_connections.0.lock().is_empty());
    }

    #[test]
    fn an_unauthenticated_client_that_does_not_read_is_disconnected() {
        let budget = Budget::new(RefusalCounters::default());
        let (reader, non_reader) = (
            ConnectionState::new(budget.clone()),
            ConnectionState::new(budget.clone()),
        );
        for _ in 0..UNAUTHENTICATED_CONNECTION_BYTES / UNREAD_CALL_BYTES {
            reader.count_response(100, None);
            reader.release_headers();
            non_reader.count_response(100, None);
        }
        assert!(!reader.handle.is_closing());
        assert!(non_reader.handle.is_closing());
        drop((reader, non_reader));
        assert_eq!(budget.unauthenticated_pool.used(), 0);
    }
}
