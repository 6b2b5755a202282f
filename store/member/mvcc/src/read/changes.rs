//! Finds the changes of some keys in the index, so that a watcher reads no record of another key.

use std::ops::{ControlFlow, RangeInclusive};

use crate::{
    error::Error,
    format::revision::Revision,
    index::{Index, Latest, bounds::Bounds, leaf::Slot, summary::Summary},
    read::{history::Change, key_set::KeySet},
    store::Store,
};

/// The keys and versions that are visited each time the index lock is taken. One key can add as many as the search may find.
const WORK_PER_LOCK: usize = 4096;

/// With a `Revision` as a field, this would need half as much again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    main: i64,
    sub: u32,
    /// The length of key and value.
    bytes: u32,
}

/// All changes that a [`KeySet`] wants of some revisions, in order.
#[derive(Debug)]
pub struct ChangeList {
    from: i64,
    to: i64,
    places: Vec<Place>,
}

impl ChangeList {
    /// The memory of one change in a list.
    pub const CHANGE_BYTES: usize = size_of::<Place>();

    /// The revisions that the list covers. There is at least one.
    pub fn covers(&self) -> RangeInclusive<i64> {
        self.from..=self.to
    }

    pub fn change_count(&self) -> usize {
        self.places.len()
    }

    /// The length of all keys and values.
    pub fn record_bytes(&self) -> usize {
        self.places.iter().map(|place| place.bytes as usize).sum()
    }

    /// The revisions that have a change.
    pub fn revisions(&self) -> impl Iterator<Item = i64> {
        let revisions = self.places.chunk_by(|a, b| a.main == b.main);
        revisions.filter_map(|places| Some(places.first()?.main))
    }
}

/// What a search does when it finds too many changes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Excess {
    GiveUp,
    DropLatest,
}

struct Search<'a> {
    keys: &'a KeySet,
    /// Its end moves down when changes are dropped.
    list: ChangeList,
    limit: usize,
    excess: Excess,
    /// The versions in the revisions of the list, wanted or not.
    seen: usize,
    work: usize,
}

impl Store {
    /// Whether the index has the changes from this revision on.
    pub fn knows_changes(&self, from: i64) -> bool {
        knows_changes(&self.inner().shared.read().index, from)
    }

    /// All changes of these keys in `from..=to`. `None` if there are more than `limit`, wanted or not, or if the index cannot tell.
    /// The work grows only with `limit` and with the number of ranges.
    pub fn few_changes(
        &self,
        keys: &KeySet,
        (from, to): (i64, i64),
        limit: usize,
    ) -> Option<ChangeList> {
        self.search(keys, (from, to), limit, Excess::GiveUp)
    }

    /// The changes of these keys in the first revisions of `from..=to`, about `limit` of them. `None` if only
    /// [`Store::visit_history`] can tell, or if that would read no other record.
    pub fn first_changes(
        &self,
        keys: &KeySet,
        (from, to): (i64, i64),
        limit: usize,
    ) -> Option<ChangeList> {
        let is_unchanged = |others: KeySet| self.few_changes(&others, (from, to), 0).is_some();
        match keys.others().is_some_and(is_unchanged) {
            true => None,
            false => self.search(keys, (from, to), limit, Excess::DropLatest),
        }
    }

    fn search(
        &self,
        keys: &KeySet,
        (from, to): (i64, i64),
        limit: usize,
        excess: Excess,
    ) -> Option<ChangeList> {
        let inner = self.inner();
        let (to, places) = (to.min(inner.revision()), Vec::new());
        let mut search = Search {
            keys,
            list: ChangeList { from, to, places },
            limit,
            excess,
            seen: 0,
            work: 0,
        };
        let mut shared = inner.shared.read();
        for bounds in keys.bounds() {
            let mut next_key = None;
            loop {
                if search.work >= WORK_PER_LOCK {
                    parking_lot::RwLockReadGuard::bump(&mut shared);
                    search.work = 0;
                }
                next_key = search.step(&shared.index, &bounds.continued(next_key.as_deref()));
                if search.has_failed() {
                    return None;
                }
                if next_key.is_none() {
                    break;
                }
            }
        }
        // Versions may have gone whenever the lock was released.
        let is_valid = knows_changes(&shared.index, from) && from >= shared.compact;
        drop(shared);
        search.list.places.sort_unstable();
        search.list.places.shrink_to_fit();
        (is_valid && !search.has_failed() && inner.ensure_index().is_ok()).then_some(search.list)
    }

    /// Like [`Store::visit_history`], for the changes of the list from the revision `from` on.
    pub fn visit_changes(
        &self,
        list: &ChangeList,
        from: i64,
        mut visit: impl FnMut(Change) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        let inner = self.inner();
        let (cached, mut records) = (inner.cached_records(), inner.db.record_reader());
        let first = list.places.partition_point(|place| place.main < from);
        for place in list.places.iter().skip(first) {
            let revision = Revision::new(place.main, place.sub);
            let found = match cached.get(revision)? {
                None => records.read(revision)?,
                found => found,
            };
            let flow = match found {
                Some(record) => visit(Change::of(record, None)),
                // A txn can supersede a record in the compact revision itself.
                None if place.main <= inner.compact_revision() => ControlFlow::Continue(()),
                None => return Err(Error::corrupt(format!("record {revision:?} is missing"))),
            };
            if flow.is_break() {
                break;
            }
        }
        match from < inner.compact_revision() {
            true => Err(Error::Compacted),
            false => Ok(()),
        }
    }
}

fn knows_changes(index: &Index, from: i64) -> bool {
    from > index.forgotten_through()
}

impl Search<'_> {
    fn has_failed(&self) -> bool {
        self.list.to < self.list.from
    }

    /// Visits the first keys of the bounds. Returns the key at which the next step continues.
    fn step(&mut self, index: &Index, bounds: &Bounds<'_>) -> Option<Vec<u8>> {
        let (from, to, mut next_key) = (self.list.from, self.list.to, None);
        let with_puts = self.keys.with_puts;
        let enter = |summary: &Summary| {
            let is_changed = match with_puts {
                true => summary.newest >= from,
                false => !summary.has_same_keys_at(Revision::last_of(from - 1)),
            };
            is_changed && summary.oldest <= to
        };
        index.walk_where(bounds, enter, |slot| {
            if self.work >= WORK_PER_LOCK || self.has_failed() {
                next_key = Some(slot.key().to_vec());
                return ControlFlow::Break(());
            }
            self.work += 1;
            if slot.latest.main >= from {
                self.add_key(slot);
            }
            ControlFlow::Continue(())
        });
        self.work += 1;
        next_key
    }

    fn add_key(&mut self, slot: Slot<'_>) {
        let (from, key_bytes) = (self.list.from, slot.key().len() as u32);
        for run in slot.history().runs_after(Revision::last_of(from - 1)) {
            for version in run.versions().take_while(|version| version.main >= from) {
                self.add(&version, key_bytes);
            }
            if run.newest.main > self.list.to {
                break;
            }
        }
    }

    fn add(&mut self, version: &Latest, key_bytes: u32) {
        self.work += 1;
        if version.main > self.list.to {
            return;
        }
        self.seen += 1;
        let (places, is_put) = (&mut self.list.places, !version.is_tombstone());
        if self.keys.with_puts || !is_put {
            places.push(Place {
                main: version.main,
                sub: version.sub,
                bytes: key_bytes.saturating_add(u32::from(is_put) * version.value_len),
            });
        }
        match self.excess {
            Excess::GiveUp if self.seen > self.limit => self.list.to = self.list.from - 1,
            // Half as many more make the selection rare.
            Excess::DropLatest if places.len() > self.limit + self.limit / 2 => {
                let to = places.select_nth_unstable(self.limit).1.main - 1;
                places.retain(|place| place.main <= to);
                self.list.to = to;
            }
            _ => {}
        }
    }
}
