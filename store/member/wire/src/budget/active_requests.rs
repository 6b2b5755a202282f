//! Counts the requests of one HTTP/1 connection, for the time limit in `socket/head_timer.rs`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::ConnectionState;

#[derive(Default)]
pub struct ActiveRequests {
    /// The number of requests whose head was received. The number can wrap around.
    received_count: AtomicUsize,
    active_count: AtomicUsize,
}

impl ActiveRequests {
    pub fn received_count(&self) -> usize {
        self.received_count.load(Relaxed)
    }

    pub fn is_active(&self) -> bool {
        self.active_count.load(Relaxed) > 0
    }
}

/// One request that is being served. Dropping this value marks the request as finished.
pub struct ActiveRequest(Arc<ConnectionState>);

impl ActiveRequest {
    pub fn new(connection: &Arc<ConnectionState>) -> ActiveRequest {
        connection.requests.received_count.fetch_add(1, Relaxed);
        connection.requests.active_count.fetch_add(1, Relaxed);
        ActiveRequest(connection.clone())
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        self.0.requests.active_count.fetch_sub(1, Relaxed);
    }
}
