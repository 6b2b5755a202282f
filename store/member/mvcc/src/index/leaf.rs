//! A leaf of the index: up to [`LEAF_KEYS_MAX`] keys with the versions of each.

mod prune;

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
};

pub(crate) use self::prune::Prune;
use super::{
    Latest,
    history::{History, SealedRun},
    keys::{GROW_KEYS, Keys},
    run::{RUN_BYTES, Run, encode_difference},
    summary::Summary,
};
use crate::format::revision::Revision;

/// A leaf with more keys than this is split.
pub(super) const LEAF_KEYS_MAX: usize = 64;
/// A leaf is split if its keys have more bytes than this, unless it has only a few keys.
const LEAF_BYTES_MAX: usize = 64 * 1024;

/// The sums over all leaves of a tree. Each change of a leaf updates them.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Totals {
    /// Includes deleted keys that still have a tombstone.
    pub keys: u64,
    pub key_bytes: u64,
    /// The bytes of all versions but the newest of each key.
    pub version_bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct Leaf {
    keys: Keys,
    latest: Vec<Latest>,
    /// For each key, the differences of the run that ends with its latest version.
    older: Keys,
    /// The earlier runs of keys that have many versions. No list is empty.
    sealed: BTreeMap<Box<[u8]>, VecDeque<SealedRun>>,
}

/// One key of a leaf.
#[derive(Clone, Copy)]
pub(crate) struct Slot<'a> {
    leaf: &'a Leaf,
    at: usize,
    pub latest: &'a Latest,
}

impl<'a> Slot<'a> {
    pub fn key(self) -> &'a [u8] {
        self.leaf.key(self.at)
    }

    /// The version that is valid at `upto`. It may be a tombstone.
    pub fn at_revision(self, upto: Revision) -> Option<Latest> {
        match self.latest.revision() <= upto {
            true => Some(*self.latest),
            false => self.history().at(upto),
        }
    }

    pub fn history(self) -> History<'a> {
        History {
            sealed: self.leaf.sealed.get(self.key()),
            open: Run {
                newest: *self.latest,
                older: self.leaf.older.key(self.at),
            },
        }
    }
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

    pub fn summary(&self) -> Summary {
        let histories = self.slots(0..self.len()).map(Slot::history);
        histories
            .map(Summary::of_key)
            .fold(Summary::EMPTY, Summary::merge)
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

    pub fn slot(&self, at: usize) -> Option<Slot<'_>> {
        let latest = self.get(at)?;
        Some(Slot {
            leaf: self,
            at,
            latest,
        })
    }

    pub fn slots(&self, positions: Range<usize>) -> impl Iterator<Item = Slot<'_>> {
        positions.filter_map(|at| self.slot(at))
    }

    /// Position of the key, or the position to insert it at.
    pub fn find(&self, key: &[u8]) -> Result<usize, usize> {
        self.keys.find(key)
    }

    /// The positions of the keys in `from..end`.
    pub fn positions(&self, from: &[u8], end: Option<&[u8]>) -> Range<usize> {
        let position = |key: &[u8]| self.find(key).unwrap_or_else(|at| at);
        let first = if from.is_empty() { 0 } else { position(from) };
        first..end.map_or(self.len(), position)
    }

    /// Adds a key with the versions of one run.
    pub fn insert(&mut self, at: usize, key: &[u8], run: Run<'_>, totals: &mut Totals) {
        if self.latest.len() == self.latest.capacity() {
            self.latest.reserve_exact(GROW_KEYS);
        }
        self.keys.insert(at, key);
        self.latest.insert(at, run.newest);
        self.older.insert(at, run.older);
        totals.keys += 1;
        totals.key_bytes += key.len() as u64;
        totals.version_bytes += run.older.len() as u64;
    }

    /// Adds a version that is newer than all others of the key.
    pub fn add_version(&mut self, at: usize, newest: Latest, totals: &mut Totals) {
        if self.older.key(at).len() >= RUN_BYTES {
            return self.add_run(at, Run { newest, older: &[] }, totals);
        }
        let before = std::mem::replace(&mut self.latest[at], newest);
        let mut difference = Vec::with_capacity(size_of::<Latest>());
        encode_difference(&newest, &before, &mut difference);
        self.older.replace_start(at, 0, &difference);
        totals.version_bytes += difference.len() as u64;
    }

    /// Adds versions that are newer than all others of the key.
    pub fn add_run(&mut self, at: usize, run: Run<'_>, totals: &mut Totals) {
        let sealed = SealedRun {
            newest: std::mem::replace(&mut self.latest[at], run.newest),
            older: self.older.key(at).into(),
        };
        self.older.replace_start(at, sealed.older.len(), run.older);
        totals.version_bytes += (size_of::<SealedRun>() + run.older.len()) as u64;
        let runs = self.sealed.entry(self.keys.key(at).into()).or_default();
        runs.push_back(sealed);
    }

    /// Makes this the only version of the key.
    pub fn replace_versions(&mut self, at: usize, only: Latest, totals: &mut Totals) {
        let older_bytes = self.older.key(at).len();
        let sealed = self.sealed.remove(self.keys.key(at));
        let sealed_bytes: u64 = sealed.iter().flatten().map(SealedRun::bytes).sum();
        totals.version_bytes -= sealed_bytes + older_bytes as u64;
        self.older.replace_start(at, older_bytes, &[]);
        self.latest[at] = only;
    }

    /// Counts that this many records of the key were removed, but not its newest one.
    pub fn count_removed(&mut self, at: usize, records: usize) {
        let latest = &mut self.latest[at];
        let records = u32::try_from(records).unwrap_or(u32::MAX);
        latest.record_count = latest.record_count.saturating_sub(records).max(1);
    }

    /// Moves the key at position `at` and all later keys into a new leaf.
    pub fn split(&mut self, at: usize) -> Leaf {
        let right = Leaf {
            sealed: self.sealed.split_off(self.keys.key(at)),
            keys: self.keys.split_off(at),
            latest: self.latest.split_off(at),
            older: self.older.split_off(at),
        };
        self.latest.shrink_to(self.latest.len() + GROW_KEYS);
        right
    }

    pub fn append(&mut self, mut right: Leaf) {
        self.keys.append(&right.keys);
        self.latest.extend_from_slice(&right.latest);
        self.older.append(&right.older);
        self.sealed.append(&mut right.sealed);
    }

    /// Allocated memory in bytes.
    #[cfg(test)]
    pub fn allocated(&self) -> usize {
        let of_runs = |runs: &VecDeque<SealedRun>| {
            let older: usize = runs.iter().map(|run| run.older.len()).sum();
            older + runs.capacity() * size_of::<SealedRun>()
        };
        self.keys.allocated()
            + self.latest.capacity() * size_of::<Latest>()
            + self.older.allocated()
            + self.sealed.values().map(of_runs).sum::<usize>()
    }
}
