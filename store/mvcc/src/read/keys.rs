//! What the index knows about single keys, and whether their values are in the cache.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::{
    format::{revision::Revision, schema},
    index::{Latest, bounds::Bounds},
    store::Store,
};

/// The latest state of an existing key, without its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyMeta {
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    /// 0 if the key has no lease.
    pub lease: i64,
}

impl Latest {
    pub fn key_meta(&self) -> Option<KeyMeta> {
        (!self.is_tombstone()).then_some(KeyMeta {
            create_revision: self.create,
            mod_revision: self.main,
            version: self.version,
            lease: self.lease,
        })
    }
}

impl Store {
    pub fn key_meta(&self, key: &[u8]) -> Option<KeyMeta> {
        let reader = self.reader();
        let read_revision = reader.read_revision(0).ok()?;
        let hits = reader.gather(&Bounds::One(key), &read_revision, 1).ok()?;
        hits.first().and_then(|hit| hit.latest.key_meta())
    }

    /// Whether the latest value of a key can be read without the disk; true if the key does not exist.
    pub fn is_cached(&self, key: &[u8]) -> bool {
        let row = self.row_of_value(key);
        row.is_none_or(|row| self.inner().db.is_cached(&schema::record_key(row)))
    }

    /// Reads the latest value of a key into the cache. Ignores errors, because the later read that needs
    /// the value will report them.
    pub fn read_ahead(&self, key: &[u8]) {
        if let Some(row) = self.row_of_value(key) {
            drop(self.inner().db.record(row));
        }
    }

    fn row_of_value(&self, key: &[u8]) -> Option<Revision> {
        let latest = self.reader().latest(key)?;
        (!latest.is_tombstone()).then(|| latest.revision())
    }

    /// Every existing key that has a lease; the lessor loads these keys when the member starts.
    pub fn leased_keys(&self) -> Vec<(i64, Bytes)> {
        let mut leased = Vec::new();
        let shared = self.inner().shared.read();
        shared.index.tree.walk(&[], None, true, |key, latest| {
            if latest.lease != 0 {
                leased.push((latest.lease, Bytes::copy_from_slice(key)));
            }
            ControlFlow::Continue(())
        });
        leased
    }
}
