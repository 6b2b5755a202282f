//! The index in memory: every key that has a record, with all its versions but without their values. So a read at any revision
//! knows which records it needs, and a compaction knows which it removes.
//!
//! If memory is short, the index forgets the oldest versions. A read before them then follows the links between the records.
//! Deleted keys stay in the index until compaction removes their tombstone.

pub(crate) mod bounds;
mod history;
mod keys;
mod latest;
pub(crate) mod leaf;
pub(crate) mod run;
pub(crate) mod summary;
pub(crate) mod tree;

use std::ops::ControlFlow;

pub(crate) use latest::Latest;

use self::{
    bounds::Bounds,
    leaf::{Prune, Slot},
    summary::Summary,
    tree::{Span, Tree, Update},
};
use crate::format::{
    progress::Progress,
    revision::{NEVER_COMPACTED, Revision},
};

/// The memory of a key in addition to its text: its state, and the positions of its text and its versions in the leaf.
const KEY_OVERHEAD_BYTES: u64 = (size_of::<Latest>() + 2 * size_of::<u32>()) as u64;
/// This many bytes of versions take as long to save and to load as one key.
const VERSION_BYTES_PER_KEY: u64 = 32;
/// The number of keys and versions that are pruned each time the lock of the index is taken.
const PRUNE_WORK: usize = 1024;
/// While records are replayed, the versions may always have this part of the memory of the keys.
const FORGOTTEN_DIVISOR: u64 = 32;

#[derive(Debug)]
pub(crate) struct Index {
    /// The deleted keys that have outlived a compaction to the newest revision.
    leftovers: u64,
    /// Versions that were superseded up to this main revision may be missing, although their records exist.
    forgotten_through: i64,
    pub tree: Tree,
}

/// What the index knows of a key at a revision.
#[derive(Debug, Clone, Copy)]
pub(crate) enum KeyState {
    Exists(Latest),
    /// The index has only later versions. The links of the oldest one lead to the others.
    Before(Revision),
}

impl Default for Index {
    fn default() -> Index {
        Index::new(Tree::default(), NEVER_COMPACTED)
    }
}

/// Leaves have room for a few more keys and versions, and the allocator rounds sizes up.
pub(crate) fn allocated(used_bytes: u64) -> u64 {
    used_bytes + used_bytes / 4
}

/// Calls `step` with the first key, and then with each key that it returns.
pub(crate) fn in_steps(mut step: impl FnMut(&[u8]) -> Option<Vec<u8>>) {
    let mut next_key = Some(Vec::new());
    while let Some(from) = next_key {
        next_key = step(&from);
    }
}

impl Index {
    pub fn new(tree: Tree, forgotten_through: i64) -> Index {
        Index {
            leftovers: 0,
            forgotten_through,
            tree,
        }
    }

    pub fn get(&self, key: &[u8]) -> Option<&Latest> {
        self.tree.get(key)
    }

    /// The estimated memory in bytes.
    pub fn bytes(&self) -> u64 {
        self.key_bytes() + self.version_bytes()
    }

    /// The part of [`Index::bytes`] for the keys with their newest versions.
    pub fn key_bytes(&self) -> u64 {
        allocated(self.tree.totals().key_bytes + self.tree.len() * KEY_OVERHEAD_BYTES)
    }

    /// The part of [`Index::bytes`] that can be forgotten.
    pub fn version_bytes(&self) -> u64 {
        allocated(self.tree.totals().version_bytes)
    }

    /// The number of keys without older versions whose checkpoint would be as large.
    pub fn size_in_keys(&self) -> u64 {
        self.tree.len() + self.tree.totals().version_bytes / VERSION_BYTES_PER_KEY
    }

    /// Like [`Index::key_bytes`], without the deleted keys that a client cannot remove before its next write.
    pub fn key_bytes_without_leftovers(&self) -> u64 {
        let bytes = self.key_bytes();
        bytes - bytes / self.tree.len().max(1) * self.leftovers.min(self.deleted_keys())
    }

    /// Call this while the newest revision is compacted. A compaction keeps the tombstones of its own revision.
    pub fn mark_leftovers(&mut self) {
        self.leftovers = self.deleted_keys();
    }

    fn deleted_keys(&self) -> u64 {
        self.tree.len() - self.tree.live_count()
    }

    pub fn forgotten_through(&self) -> i64 {
        self.forgotten_through
    }

    /// Whether the index has the versions that are valid at `upto`, and all later ones.
    pub fn knows(&self, upto: Revision) -> bool {
        Revision::last_of(self.forgotten_through) <= upto
    }

    /// Adds a record of a key. Does nothing if the index already has this record or a newer one, so
    /// records can be replayed over a checkpoint that already contains some of them.
    pub fn add(&mut self, key: &[u8], latest: Latest) {
        self.add_after(key, latest, None);
    }

    /// Like [`Index::add`], for a record whose previous record `needed` must exist. If the index lacks that one, the store is
    /// damaged. Reads before this record then follow the links, and so report the damage.
    pub fn add_after(&mut self, key: &[u8], latest: Latest, needed: Option<Revision>) {
        self.tree.set(key, |before| {
            let known = before.map(Latest::revision);
            if known >= Some(latest.revision()) {
                Update::Keep
            } else if needed.is_some() && needed != known {
                self.forgotten_through = self.forgotten_through.max(latest.main);
                Update::Replace(latest.after(before))
            } else {
                Update::Add(latest.after(before))
            }
        });
    }

    /// Takes out some versions that `goal` removes, and adds their revisions to `removed`. Begins at the key `from`, and returns
    /// the key at which the next call continues.
    pub fn remove(
        &mut self,
        goal: Progress,
        from: &[u8],
        removed: &mut Vec<Revision>,
    ) -> Option<Vec<u8>> {
        let keys_before = self.tree.len();
        let step = Prune {
            goal,
            removed: Some(removed),
            keeps_followed_tombstones: false,
            work_left: PRUNE_WORK,
        };
        let next_key = self.tree.prune(from, step);
        self.leftovers = self.leftovers.saturating_sub(keys_before - self.tree.len());
        next_key
    }

    /// For an index from a checkpoint: takes out the versions whose records were removed after it. A tombstone that a later record
    /// follows stays for the next compaction. If the index had forgotten it, its record still exists.
    pub fn drop_removed(&mut self, progress: Progress) {
        in_steps(|from| {
            let step = Prune {
                goal: progress,
                removed: Some(&mut Vec::new()),
                keeps_followed_tombstones: true,
                work_left: PRUNE_WORK,
            };
            self.tree.prune(from, step)
        });
    }

    /// Gives up the older half of the revisions between `compact` and `newest` that it still knows. [`Index::forget`] then frees
    /// their versions.
    pub fn begin_to_forget(&mut self, compact: i64, newest: i64) {
        let known_from = self.forgotten_through.max(compact);
        let middle = newest - (newest - known_from) / 2;
        self.forgotten_through = self.forgotten_through.max(middle.min(newest));
    }

    /// For an index that is being built, up to the main revision `newest`. Forgets versions if they exceed `bytes_max`.
    pub fn limit_versions(&mut self, bytes_max: u64, compact: i64, newest: i64) {
        // Each pass frees about half. The minimum keeps a store without memory for versions from a pass for each record.
        if self.version_bytes() > bytes_max.max(self.key_bytes() / FORGOTTEN_DIVISOR) {
            self.begin_to_forget(compact.min(newest), newest);
            in_steps(|from| self.forget(from));
        }
    }

    /// Like [`Index::remove`], for the versions that [`Index::begin_to_forget`] has given up.
    pub fn forget(&mut self, from: &[u8]) -> Option<Vec<u8>> {
        let step = Prune {
            goal: Progress {
                superseded_through: self.forgotten_through,
                tombstones_below: NEVER_COMPACTED,
            },
            removed: None,
            keeps_followed_tombstones: false,
            work_left: PRUNE_WORK,
        };
        self.tree.prune(from, step)
    }

    /// `None` if the key did not exist at `upto`.
    pub fn state(&self, slot: Slot<'_>, upto: Revision) -> Option<KeyState> {
        match slot.at_revision(upto) {
            Some(version) => (!version.is_tombstone()).then_some(KeyState::Exists(version)),
            None if self.knows(upto) => None,
            None => Some(KeyState::Before(slot.history().oldest().0.revision())),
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

    /// See [`Tree::walk_where`].
    pub fn walk_where(
        &self,
        bounds: &Bounds<'_>,
        enter: impl Fn(&Summary) -> bool,
        visit: impl FnMut(Slot<'_>) -> ControlFlow<()>,
    ) {
        match *bounds {
            Bounds::Empty => {}
            Bounds::One(key) => {
                let _ = self.tree.slot(key).map(visit);
            }
            Bounds::Span { from, end } => self.tree.walk_where(Span { from, end }, &enter, visit),
        }
    }
}
