//! What a group of slow watches wants of the history.

use std::{
    hash::{BuildHasher, RandomState},
    sync::LazyLock,
};

use mainstay_mvcc::KeySet;

use crate::{matcher::Scopes, watcher::Watcher};

/// Its key is secret, so no client can choose keys with the fingerprint of other keys.
static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// Stands for a [`KeySet`], which can be much larger than a window that was read for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Fingerprint([u64; 2]);

#[derive(Debug)]
pub(crate) struct Watched {
    pub scopes: Scopes,
    pub keys: KeySet,
    pub fingerprint: Fingerprint,
}

impl Watched {
    pub(crate) fn new<'a>(
        scopes: Scopes,
        watchers: impl Iterator<Item = &'a Watcher> + Clone,
    ) -> Watched {
        let with_puts = watchers.clone().any(Watcher::wants_puts);
        let keys = KeySet::new(watchers.map(|watcher| watcher.scope.to_range()), with_puts);
        Watched {
            scopes,
            fingerprint: Fingerprint([0u8, 1].map(|half| HASHER.hash_one((half, &keys)))),
            keys,
        }
    }
}
