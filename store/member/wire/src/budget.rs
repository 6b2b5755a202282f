//! Limits the memory that clients can use: per connection, and for all connections together.
//!
//! An incomplete or long request counts with its received bytes, its size after decompression, and
//! the size of its decoded operations. A short request that arrives complete is decoded immediately
//! and does not count. Responses count until the client has read them; `unread.rs` closes the
//! connection of a client that does not read.
//!
//! A long request waits for its memory (`request_memory.rs`). Until then it is resident memory, and is refused if that is full.

mod active_requests;
mod backlog;
mod cpu_limiter;
mod fair_lock;
pub mod names;
mod pool;
mod request_memory;
mod stalled_streams;
mod unauthenticated;
mod unread;

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use mainstay_admission::memory::{Account, Backlog, Grant, Kind, Memory};
use mainstay_admission::{FairPool, Gauge, Owner, RefusalCounters};
use mainstay_transport::RemoteAddress;
use parking_lot::Mutex;
use tracing::Span;

pub use active_requests::{ActiveRequest, ActiveRequests};
pub use backlog::{BacklogGate, BlockedSocket};
pub use cpu_limiter::{ConnectionExecutor, CpuLimiter};
pub use pool::LimitExceeded;
pub use request_memory::{RequestGrant, RequestMemory, decoded_bytes};
pub use stalled_streams::UnreadStream;
pub use unread::{UnreadBytes, UnreadResponses};

use crate::limits;
use crate::limits::{CONCURRENT_DECOMPRESSIONS, DEFAULT_MEMORY_BYTES, UPLOAD_BYTES};
use pool::Pool;
use stalled_streams::Streams;
use unauthenticated::{ConnectionHandle, UnauthenticatedConnections};

/// Logs that a limit has refused a request or has closed a connection. `request` is the user, the
/// method and the content of the request, if it was read.
pub fn log_limit(
    limit: &'static str,
    remote: RemoteAddress,
    request: Option<(&dyn Display, &str, &dyn Display)>,
) {
    tracing::warn!(
        limit,
        %remote,
        user = request.map(|(user, _, _)| tracing::field::display(user)),
        method = request.map(|(_, method, _)| method),
        request = request.map(|(_, _, content)| tracing::field::display(content)),
        "a client exceeded a limit"
    );
}

/// The grant of a connection changes in steps of this size, and half a step is a part of the connection itself. So most short
/// calls take no lock that threads share.
const GRANT_STEP: usize = 64 << 10;

/// The memory of the events that the clients of a store have not received yet.
pub type EventBytes = Box<dyn Fn() -> usize + Send + Sync>;

/// The memory that the connections of one store use together. All stores share the pools.
pub struct Budget {
    pub owner: Owner,
    /// See `Tenant::span`.
    pub span: Span,
    pub requests: Account,
    pub responses: Account,
    pub streams: Account,
    pub backlog: Backlog,
    unauthenticated_pool: Arc<Pool>,
    unauthenticated_connections: Arc<UnauthenticatedConnections>,
    /// The responses that the clients of this store have not read yet.
    unread: AtomicUsize,
    /// The part of `unread` that belongs to stalled streams.
    stalled: Gauge,
    event_bytes: EventBytes,
    /// Has [`UPLOAD_BYTES`]. A store with a lower limit takes more of it for each byte.
    uploads: FairPool,
    pub upload_bytes_max: AtomicUsize,
    pub connections: Gauge,
    pub waiting_buffers: Gauge,
    refusals: RefusalCounters,
    /// Limits how many messages are decompressed at the same time, outside the client thread.
    pub decompressions: FairPool,
}

impl Budget {
    pub fn has_unread_responses(&self) -> bool {
        self.unread.load(Relaxed) > self.stalled.get()
    }

    /// With the default limits.
    pub fn new(refusals: RefusalCounters) -> Arc<Budget> {
        Budget::of_host(refusals, &Memory::new(DEFAULT_MEMORY_BYTES), Box::new(|| 0))
    }

    pub fn of_host(
        refusals: RefusalCounters,
        memory: &Memory,
        event_bytes: EventBytes,
    ) -> Arc<Budget> {
        for limit in names::ALL {
            refusals.counter(limit);
        }
        Arc::new(Budget::of_owner(Owner::Host, refusals, memory, event_bytes))
    }

    pub fn of_store(&self, owner: Owner, span: Span, event_bytes: EventBytes) -> Arc<Budget> {
        Arc::new(Budget {
            span,
            unauthenticated_pool: self.unauthenticated_pool.clone(),
            unauthenticated_connections: self.unauthenticated_connections.clone(),
            decompressions: self.decompressions.clone(),
            ..Budget::of_owner(owner, self.refusals.clone(), self.memory(), event_bytes)
        })
    }

    fn of_owner(
        owner: Owner,
        refusals: RefusalCounters,
        memory: &Memory,
        event_bytes: EventBytes,
    ) -> Budget {
        Budget {
            owner,
            span: Span::none(),
            requests: Account::of_kind(memory, owner, Kind::Requests),
            responses: Account::of_kind(memory, owner, Kind::Responses),
            streams: Account::new(memory, owner),
            backlog: Backlog::new(memory, owner),
            uploads: FairPool::new(UPLOAD_BYTES),
            upload_bytes_max: UPLOAD_BYTES.into(),
            unauthenticated_pool: Arc::new(Pool::new(
                names::UNAUTHENTICATED_BYTES,
                memory.shares().unauthenticated(),
            )),
            unauthenticated_connections: Arc::default(),
            unread: AtomicUsize::default(),
            stalled: Gauge::default(),
            event_bytes,
            connections: Gauge::default(),
            waiting_buffers: Gauge::default(),
            refusals,
            decompressions: FairPool::new(CONCURRENT_DECOMPRESSIONS),
        }
    }

    pub fn memory(&self) -> &Memory {
        self.requests.memory()
    }

    /// Whether somebody waits for memory of which the readers of this store hold more than its writers.
    pub fn are_readers_in_the_way(&self) -> bool {
        self.responses.bytes() + (self.event_bytes)() > self.requests.bytes()
            && self.memory().is_needed_from(self.owner)
    }
}

/// Selects the limit that memory counts against. While authentication is off, all requests count as
/// `Authenticated`. This rule does not apply to incomplete headers and unread responses: their class
/// depends on whether the connection is authenticated ([`ConnectionState::is_authenticated`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientClass {
    Unauthenticated,
    Authenticated,
}

/// The memory that one connection uses, and whether its client is authenticated.
pub struct ConnectionState {
    budget: Arc<Budget>,
    /// See [`limits::windows`].
    pub windows: (usize, usize),
    /// The requests that wait must not fill the window of their connection.
    authenticated_pool: Pool,
    /// The resident memory for `authenticated_pool`.
    grant: Mutex<Grant>,
    /// Shared with [`Budget`], which can close the connection through it.
    handle: Arc<ConnectionHandle>,
    pub responses: UnreadResponses,
    streams: Streams,
    pub requests: ActiveRequests,
}

impl ConnectionState {
    /// For a connection without a client address.
    pub fn new(budget: Arc<Budget>) -> Arc<ConnectionState> {
        ConnectionState::of_client(budget, RemoteAddress::Unix)
    }

    pub fn of_client(budget: Arc<Budget>, remote: RemoteAddress) -> Arc<ConnectionState> {
        let windows = limits::windows(budget.memory());
        Arc::new(ConnectionState {
            grant: Mutex::new(budget.requests.grant()),
            budget,
            windows,
            authenticated_pool: Pool::new(names::REQUEST_CONNECTION_BYTES, windows.1 / 2),
            handle: Arc::new(ConnectionHandle::new(remote)),
            streams: Streams::default(),
            responses: UnreadResponses::default(),
            requests: ActiveRequests::default(),
        })
    }

    pub fn budget(&self) -> &Budget {
        &self.budget
    }

    /// Records in the metrics and in the log that the limit with this name has refused something.
    pub fn count_refusal(&self, limit: &'static str) {
        self.budget.refusals.count(limit);
        log_limit(limit, self.handle.remote, None);
    }

    /// What this connection uses, and what all use.
    #[cfg(test)]
    fn used(&self, class: ClientClass) -> [usize; 2] {
        match class {
            ClientClass::Unauthenticated => [
                self.handle.pool.used(),
                self.budget.unauthenticated_pool.used(),
            ],
            ClientClass::Authenticated => {
                [self.authenticated_pool.used(), self.budget.requests.bytes()]
            }
        }
    }

    /// Reserves bytes in the pool of this connection and in the budget, or in neither.
    fn reserve_authenticated(&self, bytes: usize) -> Result<(), LimitExceeded> {
        let own = &self.authenticated_pool;
        if !own.reserve(bytes) {
            self.count_refusal(own.name);
            return Err(own.limit_error());
        }
        if self.fit_grant() {
            return Ok(());
        }
        own.release(bytes);
        Err(self.refuse_for_memory())
    }

    fn release_authenticated(&self, bytes: usize) {
        self.authenticated_pool.release(bytes);
        self.fit_grant();
    }

    fn fit_grant(&self) -> bool {
        let mut grant = self.grant.lock();
        let bytes = self
            .authenticated_pool
            .used()
            .saturating_sub(GRANT_STEP / 2);
        let wanted = bytes.next_multiple_of(GRANT_STEP);
        wanted == grant.bytes() || grant.try_set_aside(wanted)
    }

    fn refuse_for_memory(&self) -> LimitExceeded {
        self.count_refusal(names::REQUEST_BYTES);
        LimitExceeded {
            limit: names::REQUEST_BYTES,
            limit_bytes: self.budget.memory().plan().clients_max,
        }
    }

    /// Reserves bytes in the pool of this connection and in the pool of all connections, or in
    /// neither.
    ///
    /// If the pool of all unauthenticated connections is full, this function looks for the connection
    /// that uses the largest part of the pool. If that connection uses more than `self`, it is closed, and
    /// the bytes are reserved. Otherwise nothing is closed, and the call fails.
    fn reserve_unauthenticated(&self, bytes: usize) -> Result<(), LimitExceeded> {
        self.budget
            .unauthenticated_connections
            .register(&self.handle);
        let (connection_pool, shared_pool) = (&self.handle.pool, &self.budget.unauthenticated_pool);
        if !connection_pool.reserve(bytes) {
            self.count_refusal(connection_pool.name);
            return Err(connection_pool.limit_error());
        }
        if shared_pool.reserve(bytes) {
            return Ok(());
        }
        let connections = &self.budget.unauthenticated_connections;
        if let Some(closed) = connections.close_largest_except(&self.handle) {
            self.budget.refusals.count(shared_pool.name);
            log_limit(shared_pool.name, closed, None);
            shared_pool.reserve_over_limit(bytes);
            return Ok(());
        }
        self.count_refusal(shared_pool.name);
        connection_pool.release(bytes);
        Err(shared_pool.limit_error())
    }

    fn release_unauthenticated(&self, bytes: usize) {
        self.handle.pool.release(bytes);
        self.budget.unauthenticated_pool.release(bytes);
    }
}

impl Drop for ConnectionState {
    fn drop(&mut self) {
        self.budget
            .unauthenticated_connections
            .unregister(&self.handle);
        self.release_headers();
    }
}

/// The memory reserved for one request. Dropping it releases the memory.
pub struct Reservation {
    connection: Arc<ConnectionState>,
    class: ClientClass,
    bytes: usize,
}

impl Reservation {
    /// Starts with 0 bytes.
    pub fn new(connection: Arc<ConnectionState>, class: ClientClass) -> Reservation {
        Reservation {
            connection,
            class,
            bytes: 0,
        }
    }

    pub fn connection(&self) -> &Arc<ConnectionState> {
        &self.connection
    }

    pub fn class(&self) -> ClientClass {
        self.class
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reserves `bytes` more.
    pub fn grow(&mut self, bytes: usize) -> Result<(), LimitExceeded> {
        match self.class {
            ClientClass::Unauthenticated => self.connection.reserve_unauthenticated(bytes)?,
            ClientClass::Authenticated => self.connection.reserve_authenticated(bytes)?,
        }
        self.bytes += bytes;
        Ok(())
    }

    /// Changes the reservation to `bytes` in total.
    pub fn set(&mut self, bytes: usize) -> Result<(), LimitExceeded> {
        match bytes.checked_sub(self.bytes) {
            Some(0) => Ok(()),
            Some(more) => self.grow(more),
            None => {
                self.shrink(self.bytes - bytes);
                Ok(())
            }
        }
    }

    /// Moves the reservation to the pool of authenticated clients.
    pub fn mark_authenticated(&mut self) -> Result<(), LimitExceeded> {
        let bytes = self.bytes;
        self.shrink(bytes);
        self.class = ClientClass::Authenticated;
        self.grow(bytes)
    }

    fn shrink(&mut self, bytes: usize) {
        match self.class {
            ClientClass::Unauthenticated => self.connection.release_unauthenticated(bytes),
            ClientClass::Authenticated => self.connection.release_authenticated(bytes),
        }
        self.bytes -= bytes;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.shrink(self.bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use mainstay_ids::StoreId;

    use super::*;
    use crate::limits::UNAUTHENTICATED_CONNECTION_BYTES;

    fn used(connection: &ConnectionState, class: ClientClass) -> [usize; 2] {
        connection.used(class)
    }

    #[test]
    fn dropping_a_reservation_releases_its_memory() {
        let refusals = RefusalCounters::default();
        let connection = ConnectionState::new(Budget::new(refusals.clone()));
        let mut reservation = Reservation::new(connection.clone(), ClientClass::Unauthenticated);
        reservation.grow(1000).unwrap();
        reservation.set(600).unwrap();
        assert_eq!(used(&connection, ClientClass::Unauthenticated), [600, 600]);
        reservation.mark_authenticated().unwrap();
        assert_eq!(used(&connection, ClientClass::Unauthenticated), [0, 0]);
        assert_eq!(used(&connection, ClientClass::Authenticated), [600, 0]);
        reservation.set(100_000).unwrap();
        assert_eq!(
            used(&connection, ClientClass::Authenticated),
            [100_000, 2 * GRANT_STEP]
        );
        drop(reservation);
        assert_eq!(used(&connection, ClientClass::Authenticated), [0, 0]);
    }

    #[test]
    fn a_store_that_fills_its_share_leaves_memory_for_others() {
        let host = Budget::new(RefusalCounters::default());
        let reserve = |budget: &Arc<Budget>| {
            let connection = ConnectionState::new(budget.clone());
            let mut reservation = Reservation::new(connection, ClientClass::Authenticated);
            reservation.grow(1 << 20).ok().map(|()| reservation)
        };
        let [a, b] =
            [1, 2].map(|id| host.of_store(Owner::Store(StoreId(id)), Span::none(), Box::new(|| 0)));
        let held = Vec::from_iter(std::iter::from_fn(|| reserve(&a)));
        assert!((1..host.memory().limit() / 4).contains(&(held.len() << 20)));
        assert!(reserve(&b).is_some() && reserve(&host).is_some());
    }

    #[test]
    fn a_single_connection_and_all_connections_have_limits() {
        let refusals = RefusalCounters::default();
        let budget = Budget::new(refusals.clone());
        let mut reservations = Vec::new();
        let exceeded = loop {
            let connection = ConnectionState::new(budget.clone());
            let mut reservation = Reservation::new(connection, ClientClass::Unauthenticated);
            if let Err(exceeded) = reservation.grow(UNAUTHENTICATED_CONNECTION_BYTES) {
                break exceeded;
            }
            assert!(reservation.grow(1).is_err());
            reservations.push(reservation);
        };
        assert_eq!(exceeded.limit, names::UNAUTHENTICATED_BYTES);
        assert_eq!(
            reservations.len(),
            budget.memory().shares().unauthenticated() / UNAUTHENTICATED_CONNECTION_BYTES
        );
        let refusal_count = |name| refusals.counter(name).load(Relaxed);
        assert_eq!(refusal_count(names::UNAUTHENTICATED_BYTES), 1);
        assert_eq!(
            refusal_count(names::UNAUTHENTICATED_CONNECTION_BYTES),
            reservations.len() as u64
        );
        // Unauthenticated clients cannot use up the memory of authenticated ones.
        let mut authenticated =
            Reservation::new(ConnectionState::new(budget), ClientClass::Authenticated);
        assert!(authenticated.grow(1).is_ok());
    }
}
