//! Counts how much a store holds of something that it does not share.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Clones share the count.
#[derive(Clone, Default)]
pub struct Gauge(Arc<AtomicUsize>);

/// Counts in its gauge until it is dropped.
pub struct Held(Arc<AtomicUsize>, usize);

impl Gauge {
    /// `None` if the gauge has reached the limit. So the first item is never refused, however large it is.
    pub fn hold(&self, amount: usize, limit: usize) -> Option<Held> {
        let held = Held(self.0.clone(), amount);
        (self.0.fetch_add(amount, Relaxed) < limit).then_some(held)
    }

    pub fn get(&self) -> usize {
        self.0.load(Relaxed)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Relaxed);
    }
}
