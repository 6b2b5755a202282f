//! What an inner node knows about the keys below a child. With it, a read passes by the keys that do not concern it.

use super::{Latest, history::History};
use crate::format::revision::Revision;

/// The revisions are main revisions. They are bounds: a removal may leave them wider than necessary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Summary {
    /// The number of existing keys.
    pub live: u64,
    /// No version is older.
    pub oldest: i64,
    /// No version is newer.
    pub newest: i64,
    /// No key was created or deleted later.
    keys_changed: i64,
    /// A compaction to an earlier revision removes nothing.
    pub removable_from: i64,
}

impl Summary {
    pub const EMPTY: Summary = Summary {
        live: 0,
        oldest: i64::MAX,
        newest: i64::MIN,
        keys_changed: i64::MIN,
        removable_from: i64::MAX,
    };

    pub(super) fn of_key(history: History<'_>) -> Summary {
        let (latest, (oldest, next)) = (history.open.newest, history.oldest());
        Summary {
            live: u64::from(!latest.is_tombstone()),
            oldest: oldest.main,
            newest: latest.main,
            keys_changed: latest.existence_since().max(oldest.main),
            removable_from: match oldest.is_tombstone() {
                true => oldest.main,
                false => next.map_or(i64::MAX, |next| next.main),
            },
        }
    }

    pub(super) fn merge(self, other: Summary) -> Summary {
        Summary {
            live: self.live + other.live,
            oldest: self.oldest.min(other.oldest),
            newest: self.newest.max(other.newest),
            keys_changed: self.keys_changed.max(other.keys_changed),
            removable_from: self.removable_from.min(other.removable_from),
        }
    }

    /// Counts a new version of a key whose newest version was `before`.
    pub(super) fn add(&mut self, before: Option<&Latest>, added: &Latest) {
        let was_live = before.is_some_and(|before| !before.is_tombstone());
        let is_live = !added.is_tombstone();
        self.live = self.live + u64::from(is_live) - u64::from(was_live);
        self.oldest = self.oldest.min(added.main);
        self.newest = self.newest.max(added.main);
        // A replay has no records for a key that was deleted, created again and compacted, so `create` counts too.
        let changed = match was_live == is_live {
            true => added.existence_since(),
            false => added.main,
        };
        self.keys_changed = self.keys_changed.max(changed);
        if before.is_some() || !is_live {
            self.removable_from = self.removable_from.min(added.main);
        }
    }

    /// Whether the keys that exist now are those that existed at `upto`.
    pub fn has_same_keys_at(&self, upto: Revision) -> bool {
        Revision::last_of(self.keys_changed) <= upto
    }

    /// False if no key existed at `upto`.
    pub fn may_have_keys_at(&self, upto: Revision) -> bool {
        self.oldest <= upto.main && (self.live > 0 || !self.has_same_keys_at(upto))
    }
}
