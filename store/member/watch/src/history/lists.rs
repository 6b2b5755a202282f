//! The changes that the index has listed for the next windows. A search visits all watched keys that have changed since its first
//! revision, so one search must serve many windows.

use std::{collections::VecDeque, sync::Arc};

use mainstay_mvcc::{ChangeList, Store};

use super::window::WINDOW_REVISIONS;
use crate::watched::{Fingerprint, Watched};

/// All lists have at most this part of the cache, and one list about a third of that.
const CACHE_DIVISOR: usize = 3;

#[derive(Default)]
pub(super) struct Lists(VecDeque<(Fingerprint, Arc<ChangeList>)>);

/// Asks the index for as many changes as the cache can keep. See [`Store::first_changes`].
pub(super) fn search(
    store: &Store,
    watched: &Watched,
    revisions: (i64, i64),
    cache_bytes_max: usize,
) -> Option<Arc<ChangeList>> {
    let limit = cache_bytes_max / CACHE_DIVISOR.pow(2) / ChangeList::CHANGE_BYTES;
    let list = store.first_changes(&watched.keys, revisions, limit.max(WINDOW_REVISIONS))?;
    Some(Arc::new(list))
}

impl Lists {
    pub fn bytes(&self) -> usize {
        let changes: usize = self.0.iter().map(|(_, list)| list.change_count()).sum();
        changes * ChangeList::CHANGE_BYTES
    }

    pub fn get(&self, watched: &Watched, from: i64) -> Option<Arc<ChangeList>> {
        let mut lists = self.0.iter();
        let (_, list) = lists.find(|(fingerprint, list)| {
            *fingerprint == watched.fingerprint && list.covers().contains(&from)
        })?;
        Some(list.clone())
    }

    /// A list that is no longer than a window is not worth keeping.
    pub fn add(&mut self, watched: &Watched, list: &Arc<ChangeList>) {
        if list.change_count() > WINDOW_REVISIONS {
            self.0.push_back((watched.fingerprint, list.clone()));
        }
    }

    pub fn trim(&mut self, cache_bytes_max: usize) {
        while self.bytes() > cache_bytes_max / CACHE_DIVISOR {
            self.0.pop_front();
        }
    }
}
