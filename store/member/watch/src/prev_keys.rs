//! The keys for which some watch wants previous records. The applier reads the previous records of
//! only these keys.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use mainstay_mvcc::KeyFilter;

use crate::{matcher::Matcher, sync::parking_lot::RwLock, watcher::Watcher};

#[derive(Default)]
pub(crate) struct PrevKeys {
    /// Number of watches with `prev_kv`.
    watches: AtomicUsize,
    /// Their number for each key or range.
    scopes: Arc<RwLock<Matcher<usize>>>,
}

impl PrevKeys {
    pub(crate) fn add(&self, watcher: &Watcher) {
        if watcher.prev_kv {
            *self.scopes.write().entry(&watcher.scope) += 1;
            self.watches.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn remove(&self, watcher: &Watcher) {
        if !watcher.prev_kv {
            return;
        }
        self.watches.fetch_sub(1, Ordering::Relaxed);
        let mut scopes = self.scopes.write();
        match scopes.get_mut(&watcher.scope) {
            Some(count) if *count > 1 => *count -= 1,
            _ => scopes.remove(&watcher.scope),
        }
    }

    /// `None` if no watch wants previous records.
    pub(crate) fn filter(&self) -> Option<KeyFilter> {
        if self.watches.load(Ordering::Relaxed) == 0 {
            return None;
        }
        let scopes = self.scopes.clone();
        Some(Arc::new(move |key| scopes.read().contains(key)))
    }
}
