//! The log as readers see it. Changes are visible as soon as they are queued, before they are on disk.

use std::collections::VecDeque;

use crate::tail::Tail;
use crate::{Entry, EntryId, Error};

/// The range of entries, their terms, and the newest entries in memory.
#[derive(Default)]
pub(crate) struct VisibleLog {
    /// The purge point: the last entry that was purged.
    purged: Option<EntryId>,
    /// The log has the entries `first..next`.
    first: u64,
    next: u64,
    /// The first entry of each term, ascending.
    terms: VecDeque<EntryId>,
    pub tail: Tail,
}

impl VisibleLog {
    pub fn purged(&self) -> Option<EntryId> {
        self.purged
    }

    /// The first index and the index after the last one.
    pub fn range(&self) -> std::ops::Range<u64> {
        self.first..self.next
    }

    pub fn last(&self) -> Option<EntryId> {
        if self.first == self.next {
            return self.purged;
        }
        Some(EntryId {
            term: self.terms.back()?.term,
            index: self.next - 1,
        })
    }

    /// The index that the next entry must have; `None` if any index is allowed.
    pub fn expected(&self) -> Option<u64> {
        if self.first < self.next {
            return Some(self.next);
        }
        self.purged.map(|id| id.index.saturating_add(1))
    }

    /// Adds the id of an entry, which must follow the last one.
    pub fn put(&mut self, id: EntryId) -> Result<(), Error> {
        let expected = self.expected().unwrap_or(id.index);
        let next = id.index.checked_add(1).filter(|_| id.index == expected);
        let Some(next) = next else {
            return Err(Error::Gap {
                expected,
                got: id.index,
            });
        };
        if self.first == self.next {
            self.first = id.index;
            self.terms.clear();
        }
        self.next = next;
        if self
            .terms
            .back()
            .is_none_or(|term_start| term_start.term != id.term)
        {
            self.terms.push_back(id);
        }
        Ok(())
    }

    /// Adds an entry during replay. Entries between the purge point and the first entry may be missing: a later purge
    /// removed them together with their segments, and the replay has not reached the record of that purge yet.
    pub fn replay(&mut self, id: EntryId) -> Result<(), Error> {
        if self.first == self.next && self.expected().is_some_and(|next| id.index > next) {
            let purged = self.purged.take();
            let result = self.put(id);
            self.purged = purged;
            return result;
        }
        self.put(id)
    }

    /// Adds entries and keeps them in memory. [`VisibleLog::check`] must have accepted them.
    pub fn append(&mut self, entries: &[Entry]) -> Result<(), Error> {
        for entry in entries {
            self.put(entry.id)?;
            self.tail.push(entry.clone());
        }
        Ok(())
    }

    /// Checks whether `entries` can be appended.
    pub fn check(&self, entries: &[Entry]) -> Result<(), Error> {
        let mut next_index = self.expected();
        for entry in entries {
            let index = entry.id.index;
            let expected = next_index.unwrap_or(index);
            next_index = index.checked_add(1).filter(|_| index == expected);
            if next_index.is_none() {
                return Err(Error::Gap {
                    expected,
                    got: index,
                });
            }
        }
        Ok(())
    }

    /// Removes the entries after `index`; `None` removes all. False if there is nothing to remove.
    pub fn truncate_after(&mut self, index: Option<u64>) -> Result<bool, Error> {
        let next = match (index, self.purged) {
            (Some(index), Some(purged)) if index < purged.index => {
                return Err(Error::Purged {
                    index,
                    purged: purged.index,
                });
            }
            (Some(index), _) => index.saturating_add(1).max(self.first),
            (None, _) => self.first,
        };
        if next >= self.next {
            return Ok(false);
        }
        self.next = next;
        while self
            .terms
            .back()
            .is_some_and(|term_start| term_start.index >= next)
        {
            self.terms.pop_back();
        }
        self.tail.truncate(next);
        Ok(true)
    }

    /// Removes the entries up to and including `upto`, which may be after the last entry.
    /// False if they are already purged.
    pub fn purge(&mut self, upto: EntryId) -> bool {
        if self.purged.is_some_and(|purged| purged.index >= upto.index) {
            return false;
        }
        self.purged = Some(upto);
        let first = upto.index.saturating_add(1);
        self.tail.purge(first);
        if first >= self.next {
            (self.first, self.next) = (first, first);
            self.terms.clear();
            return true;
        }
        self.first = self.first.max(first);
        while self
            .terms
            .get(1)
            .is_some_and(|term_start| term_start.index <= self.first)
        {
            self.terms.pop_front();
        }
        true
    }

    /// The id of the entry at `index`, which may be the purge point.
    pub fn id_of(&self, index: u64) -> Option<EntryId> {
        if let Some(purged) = self.purged.filter(|purged| purged.index == index) {
            return Some(purged);
        }
        if !self.range().contains(&index) {
            return None;
        }
        let position = self
            .terms
            .partition_point(|term_start| term_start.index <= index)
            .checked_sub(1)?;
        Some(EntryId {
            term: self.terms.get(position)?.term,
            index,
        })
    }
}
