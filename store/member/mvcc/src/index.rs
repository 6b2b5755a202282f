//! The index in memory: every key that has a record, with its newest state and the starting point
//! for reads at older revisions.
//!
//! Deleted keys stay in the index until compaction removes their tombstone, because a read at a
//! revision before the deletion starts from the tombstone.

pub(crate) mod bounds;
mod keys;
pub(crate) mod leaf;
pub(crate) mod tree;
pub(crate) mod version_list;
pub(crate) mod versions;

use std::ops::ControlFlow;

pub(crate) use leaf::Latest;

use tree::Tree;
use version_list::Version;
use versions::{ReadStart, Versions};

use crate::{
    format::{record::Record, revision::Revision},
    index::bounds::Bounds,
};

/// The memory of a key in addition to its text: its state and its position in the leaf.
const KEY_OVERHEAD_BYTES: u64 = (size_of::<Latest>() + size_of::<u32>()) as u64;

#[derive(Debug, Default)]
pub(crate) struct Index {
    /// The sum of the lengths of the keys in `tree`.
    key_bytes: u64,
    /// The deleted keys that have outlived a compaction to the newest revision.
    leftovers: u64,
    pub tree: Tree,
    pub versions: Versions,
}

impl Index {
    /// `key_bytes` is the sum of the lengths of the keys in `tree`.
    pub fn new(tree: Tree, versions: Versions, key_bytes: u64) -> Index {
        Index {
            key_bytes,
            leftovers: 0,
            tree,
            versions,
        }
    }

    pub fn get(&self, key: &[u8]) -> Option<&Latest> {
        self.tree.get(key)
    }

    /// The estimated memory in bytes, without the lists of versions.
    pub fn bytes(&self) -> u64 {
        let used = self.key_bytes + self.tree.len() * KEY_OVERHEAD_BYTES;
        // Leaves have room for a few more keys, and the allocator rounds sizes up.
        used + used / 4
    }

    /// Like [`Index::bytes`], without the deleted keys that a client cannot remove before its next write.
    pub fn bytes_without_leftovers(&self) -> u64 {
        let bytes = self.bytes();
        bytes - bytes / self.tree.len().max(1) * self.leftovers.min(self.deleted_keys())
    }

    /// Call this while the newest revision is compacted. A compaction keeps the tombstones of its own revision.
    pub fn mark_leftovers(&mut self) {
        self.leftovers = self.deleted_keys();
    }

    fn deleted_keys(&self) -> u64 {
        self.tree.len() - self.tree.live_count()
    }

    /// Adds a record of a key. Does nothing if the index already has this record or a newer one, so
    /// records can be replayed over a checkpoint that already contains some of them.
    pub fn add(&mut self, key: &[u8], latest: Latest) {
        let mut record_count = None;
        let before = self.tree.set(key, |before| match before {
            Some(known) if known.revision() >= latest.revision() => *known,
            before => {
                let count = before
                    .map_or(0, |known| known.record_count)
                    .saturating_add(1);
                record_count = Some(count);
                let deleted = before.filter(|_| latest.is_tombstone());
                Latest {
                    record_count: count,
                    value_len: deleted.map_or(latest.value_len, |known| known.value_len),
                    ..latest
                }
            }
        });
        if before.is_none() {
            self.key_bytes += key.len() as u64;
        }
        if let Some(record_count) = record_count {
            let version = Version {
                revision: latest.revision(),
                tombstone: latest.is_tombstone(),
            };
            self.versions.add(key, record_count, version);
        }
    }

    /// Marks the existing keys in `from..end` as deleted, in key order. Stops after `limit` keys. Each
    /// tombstone gets `next_revision` as its revision, and then the sub revision of `next_revision` grows by 1.
    /// Returns the last deleted key if the limit was reached.
    pub fn add_tombstones(
        &mut self,
        (from, end): (&[u8], Option<&[u8]>),
        limit: usize,
        next_revision: &mut Revision,
    ) -> Option<Vec<u8>> {
        let versions = &mut self.versions;
        self.tree.delete_range(from, end, limit, |key, known| {
            let revision = *next_revision;
            next_revision.sub = next_revision.sub.saturating_add(1);
            let record_count = known.record_count.saturating_add(1);
            let version = Version {
                revision,
                tombstone: true,
            };
            versions.add(key, record_count, version);
            Latest {
                main: revision.main,
                sub: revision.sub,
                value_len: known.value_len,
                record_count,
                ..Latest::default()
            }
        })
    }

    /// Call this when a compaction removes a record that is not the newest one of its key.
    pub fn forget_version(&mut self, key: &[u8], revision: Revision) {
        if self.tree.get(key).is_some() {
            self.tree.set(key, |known| {
                let known = known.copied().unwrap_or_default();
                Latest {
                    record_count: known.record_count.saturating_sub(1),
                    ..known
                }
            });
            self.versions.forget(key, revision);
        }
    }

    /// Call this when a compaction removes a tombstone. The key is removed too, unless it was
    /// written again later.
    pub fn forget_tombstone(&mut self, key: &[u8], revision: Revision) {
        match self.tree.get(key) {
            Some(latest) if latest.is_tombstone() && latest.revision() == revision => {
                self.tree.remove(key);
                self.key_bytes -= key.len() as u64;
                self.leftovers = self.leftovers.saturating_sub(1);
                self.versions.forget(key, revision);
            }
            _ => self.forget_version(key, revision),
        }
    }

    /// The record at which a read of `key` at `upto` starts. The newest record of the key must be after `upto`.
    pub fn start(&self, key: &[u8], latest: &Latest, upto: Revision) -> ReadStart {
        match self.versions.start(key, latest.revision(), upto.main) {
            ReadStart::Exact(version) if version.revision > upto => {
                ReadStart::Follow(version.revision)
            }
            start => start,
        }
    }

    pub fn count(&self, bounds: &Bounds<'_>) -> u64 {
        match bounds {
            Bounds::Empty => 0,
            Bounds::One(key) => u64::from(self.get(key).is_some_and(|l| !l.is_tombstone())),
            Bounds::Span { from, end } => self.tree.count(from, *end),
        }
    }

    pub fn walk(
        &self,
        bounds: &Bounds<'_>,
        live_only: bool,
        mut visit: impl FnMut(&[u8], &Latest) -> ControlFlow<()>,
    ) {
        match bounds {
            Bounds::Empty => {}
            Bounds::One(key) => {
                if let Some(latest) = self.get(key)
                    && !(live_only && latest.is_tombstone())
                {
                    let _ = visit(key, latest);
                }
            }
            Bounds::Span { from, end } => self.tree.walk(from, *end, live_only, visit),
        }
    }
}

impl Latest {
    pub fn of(record: &Record) -> Latest {
        Latest {
            main: record.revision.main,
            sub: record.revision.sub,
            create: record.create,
            version: if record.tombstone { 0 } else { record.version },
            lease: record.lease,
            value_len: u32::try_from(record.value.len()).unwrap_or(u32::MAX),
            record_count: 0,
        }
    }
}
