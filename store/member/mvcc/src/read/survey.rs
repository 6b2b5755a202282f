//! Tells how much each key uses, from the index alone.

use std::ops::ControlFlow;

use crate::{
    db::after_prefix,
    format::record::logical_bytes,
    index::{Latest, bounds::Bounds},
    store::Store,
};

/// Number of keys that are visited each time the index lock is taken.
const CHUNK_KEYS: usize = 512;

/// What one key uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyUsage {
    pub exists: bool,
    /// The bytes that the quota counts for its value; 0 if the key is deleted.
    pub bytes: u64,
    /// The approximate number of its older values and deletions that no compaction has removed yet.
    pub history_records: u64,
    /// Their bytes, if each older value is as large as the last one.
    pub history_bytes: u64,
}

impl KeyUsage {
    fn of(key: &[u8], latest: &Latest) -> KeyUsage {
        let (exists, bytes) = (
            !latest.is_tombstone(),
            logical_bytes(key.len(), latest.value_len.into()),
        );
        let older = u64::from(latest.record_count.saturating_sub(1));
        KeyUsage {
            exists,
            bytes: u64::from(exists) * bytes,
            history_records: older + u64::from(!exists),
            history_bytes: older * bytes + u64::from(!exists) * logical_bytes(key.len(), 0),
        }
    }
}

impl Store {
    /// The key that has the most bytes together with its value, and those bytes.
    pub fn largest_key(&self) -> (Vec<u8>, u64) {
        let mut largest = (Vec::new(), 0);
        self.survey(&[], |key, usage| {
            let bytes = usage.bytes.saturating_sub(logical_bytes(0, 0));
            if bytes > largest.1 {
                largest = (key.to_vec(), bytes);
            }
        });
        largest
    }

    /// Visits the keys that begin with `prefix` in order, including deleted keys that still have records. Writes
    /// continue meanwhile. They wait for `visit`, so it must be fast.
    pub fn survey(&self, prefix: &[u8], mut visit: impl FnMut(&[u8], KeyUsage)) {
        let end = after_prefix(prefix);
        let mut next = Some(prefix.to_vec());
        while let Some(from) = next.take() {
            let bounds = Bounds::Span {
                from: &from,
                end: end.as_deref(),
            };
            let mut visited = 0;
            let shared = self.inner().shared.read();
            shared.index.walk(&bounds, false, |key, latest| {
                if visited == CHUNK_KEYS {
                    next = Some(key.to_vec());
                    return ControlFlow::Break(());
                }
                visited += 1;
                visit(key, KeyUsage::of(key, latest));
                ControlFlow::Continue(())
            });
        }
    }
}
