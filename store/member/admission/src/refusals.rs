//! Counts the connections, requests and streams that were refused because of a limit. The name of the
//! limit is a label of the metric.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

type Counter = Arc<AtomicU64>;

/// Counters of refusals. Clones share them. Refusals are rare, so one lock for all limits is
/// enough.
#[derive(Clone, Default)]
pub struct RefusalCounters(Arc<Mutex<BTreeMap<&'static str, Counter>>>);

impl RefusalCounters {
    /// Counts one refusal. The argument becomes the label `limit` of `mainstay_refused_total`, so
    /// it must come from the code and never from a request.
    pub fn count(&self, limit: &'static str) {
        self.counter(limit).fetch_add(1, Relaxed);
    }

    /// The counter of one limit, for code that cannot hold [`RefusalCounters`]. After this call the
    /// counter is on the metrics page, even while it is 0, so that alerts can compute a rate.
    pub fn counter(&self, limit: &'static str) -> Counter {
        self.0.lock().entry(limit).or_default().clone()
    }

    /// All limits with the number of their refusals, sorted by name.
    pub fn all(&self) -> Vec<(&'static str, u64)> {
        let counters = self.0.lock();
        let entries = counters.iter();
        entries
            .map(|(limit, count)| (*limit, count.load(Relaxed)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_on_the_page_before_it_refuses_anything() {
        let refusals = RefusalCounters::default();
        let counter = refusals.counter("b");
        refusals.clone().count("a");
        assert_eq!(refusals.all(), [("a", 1), ("b", 0)]);
        counter.fetch_add(2, Relaxed);
        refusals.count("b");
        assert_eq!(refusals.all(), [("a", 1), ("b", 3)]);
    }
}
