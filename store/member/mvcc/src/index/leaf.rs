//! A leaf of the index: up to [`LEAF_KEYS_MAX`] keys with the newest state of each.

use super::keys::{GROW_KEYS, Keys};
use crate::format::revision::Revision;

/// A leaf with more keys than this is split.
pub(super) const LEAF_KEYS_MAX: usize = 64;
/// A leaf is split if its keys have more bytes than this, unless it has only a few keys.
const LEAF_BYTES_MAX: usize = 64 * 1024;

/// The newest record of a key, without its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Latest {
    pub main: i64,
    pub create: i64,
    /// 0 marks a tombstone.
    pub version: i64,
    pub lease: i64,
    pub sub: u32,
    /// For a tombstone in the index, the length of the deleted value, if it is known.
    pub value_len: u32,
    /// Approximate number of records of this key that are not removed yet. Decides whether the key
    /// gets a list of versions.
    pub record_count: u32,
}

impl Latest {
    pub fn revision(&self) -> Revision {
        Revision::new(self.main, self.sub)
    }

    pub fn is_tombstone(&self) -> bool {
        self.version == 0
    }
}

#[derive(Debug, Default)]
pub(super) struct Leaf {
    keys: Keys,
    latest: Vec<Latest>,
}

impl Leaf {
    pub fn len(&self) -> usize {
        self.latest.len()
    }

    pub fn is_too_large(&self) -> bool {
        self.len() > LEAF_KEYS_MAX || (self.len() > 3 && self.keys.total_bytes() > LEAF_BYTES_MAX)
    }

    pub fn live_count(&self) -> u64 {
        self.latest.iter().filter(|l| !l.is_tombstone()).count() as u64
    }

    pub fn key(&self, at: usize) -> &[u8] {
        self.keys.key(at)
    }

    pub fn last_key(&self) -> &[u8] {
        self.keys.key(self.len().saturating_sub(1))
    }

    pub fn get(&self, at: usize) -> Option<&Latest> {
        self.latest.get(at)
    }

    pub fn get_mut(&mut self, at: usize) -> Option<&mut Latest> {
        self.latest.get_mut(at)
    }

    /// Replaces the state of a key with the result of `update`.
    pub fn change(&mut self, at: usize, update: impl FnOnce(&[u8], &Latest) -> Latest) {
        if let Some(latest) = self.latest.get_mut(at) {
            *latest = update(self.keys.key(at), latest);
        }
    }

    /// Position of the key, or the position to insert it at.
    pub fn find(&self, key: &[u8]) -> Result<usize, usize> {
        self.keys.find(key)
    }

    pub fn insert(&mut self, at: usize, key: &[u8], latest: Latest) {
        if self.latest.len() == self.latest.capacity() {
            self.latest.reserve_exact(GROW_KEYS);
        }
        self.keys.insert(at, key);
        self.latest.insert(at, latest);
    }

    pub fn remove(&mut self, at: usize) -> Latest {
        self.keys.remove(at);
        self.latest.remove(at)
    }

    /// Moves the key at position `at` and all later keys into a new leaf.
    pub fn split(&mut self, at: usize) -> Leaf {
        let right = Leaf {
            keys: self.keys.split_off(at),
            latest: self.latest.split_off(at),
        };
        self.latest.shrink_to(self.latest.len() + GROW_KEYS);
        right
    }

    pub fn append(&mut self, right: &Leaf) {
        self.keys.append(&right.keys);
        self.latest.extend_from_slice(&right.latest);
    }

    /// Adds a key that is greater than all others, in a bulk load.
    pub fn push(&mut self, key: &[u8], latest: Latest) {
        self.insert(self.len(), key, latest);
    }

    /// Allocated memory in bytes.
    #[cfg(test)]
    pub fn allocated(&self) -> usize {
        self.keys.allocated() + self.latest.capacity() * size_of::<Latest>()
    }
}
