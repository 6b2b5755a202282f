//! A limit in bytes that several requests share.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tonic::Status;

use crate::error::WireError;

#[derive(Debug)]
pub struct Pool {
    /// The name of the limit in metrics and errors.
    pub name: &'static str,
    limit_bytes: usize,
    used: AtomicUsize,
}

impl Pool {
    pub fn new(name: &'static str, limit_bytes: usize) -> Pool {
        let used = AtomicUsize::new(0);
        Pool {
            name,
            limit_bytes,
            used,
        }
    }

    pub fn reserve(&self, bytes: usize) -> bool {
        // Do not add first and subtract again on failure: in between, other threads would see a full pool.
        let add = |used: usize| {
            used.checked_add(bytes)
                .filter(|sum| *sum <= self.limit_bytes)
        };
        self.used.fetch_update(Relaxed, Relaxed, add).is_ok()
    }

    /// Reserves bytes although the pool is full. The caller must first start to close the connection
    /// that uses the most memory. Until that connection is closed, the pool is over its limit.
    pub fn reserve_over_limit(&self, bytes: usize) {
        self.used.fetch_add(bytes, Relaxed);
    }

    pub fn release(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Relaxed);
    }

    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    pub fn limit_error(&self) -> LimitExceeded {
        LimitExceeded {
            limit: self.name,
            limit_bytes: self.limit_bytes,
        }
    }
}

/// A request does not fit into a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "mainstay: requests use too much memory ({limit}: {limit_bytes} bytes); send fewer requests at the same time"
)]
pub struct LimitExceeded {
    /// The name of the limit.
    pub limit: &'static str,
    pub(super) limit_bytes: usize,
}

impl From<LimitExceeded> for Status {
    fn from(exceeded: LimitExceeded) -> Status {
        WireError::RequestMemoryExceeded.with_text(exceeded.to_string())
    }
}
