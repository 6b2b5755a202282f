//! Limits the number and size of requests whose log entry this member has not applied yet.

use std::sync::atomic::{AtomicUsize, Ordering};

use crate::requests::write_error::Refusal;

/// Maximum waiting requests. More are refused ("too many requests"). etcd allows 5,000 entries
/// between commit and apply.
pub const WAITING_REQUESTS_MAX: usize = 20_000;
/// Maximum bytes of waiting requests.
pub const WAITING_BYTES_MAX: usize = 256 << 20;

/// The number of waiting requests, and their bytes.
#[derive(Default)]
pub struct RequestLimits {
    pub requests: AtomicUsize,
    bytes: AtomicUsize,
}

/// Counts one request against the limits until this permit is dropped.
pub struct RequestPermit<'a> {
    limits: &'a RequestLimits,
    bytes: usize,
}

impl RequestLimits {
    pub fn acquire(&self, bytes: usize) -> Result<RequestPermit<'_>, Refusal> {
        let permit = RequestPermit {
            limits: self,
            bytes,
        };
        let requests = self.requests.fetch_add(1, Ordering::Relaxed);
        let total = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if requests >= WAITING_REQUESTS_MAX || total.saturating_add(bytes) > WAITING_BYTES_MAX {
            return Err(Refusal::TooManyRequests);
        }
        Ok(permit)
    }
}

impl Drop for RequestPermit<'_> {
    fn drop(&mut self) {
        let limits = self.limits;
        limits.requests.fetch_sub(1, Ordering::Relaxed);
        limits.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_limited_in_number_and_bytes() {
        let limits = RequestLimits::default();
        let mut permits: Vec<_> = (0..WAITING_REQUESTS_MAX)
            .map(|_| limits.acquire(1).unwrap())
            .collect();
        let result = limits.acquire(1);
        assert!(matches!(result, Err(Refusal::TooManyRequests)));
        permits.pop();
        permits.push(limits.acquire(1).unwrap());
        drop(permits);
        let permit = limits.acquire(WAITING_BYTES_MAX).unwrap();
        assert!(limits.acquire(1).is_err());
        drop(permit);
        assert!(limits.acquire(1).is_ok());
        assert_eq!(limits.requests.load(Ordering::Relaxed), 0);
        assert_eq!(limits.bytes.load(Ordering::Relaxed), 0);
    }
}
