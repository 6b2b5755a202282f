//! Keeps the older versions in the indexes within their memory. A store that is rarely compacted can have any number of them.

use parking_lot::RwLockWriteGuard;

use crate::{index::in_steps, shared::inner::Inner, store::Store};

impl Store {
    /// The memory of the older versions in the indexes of all stores of the database.
    pub fn all_version_bytes(&self) -> u64 {
        self.inner().database().version_bytes()
    }

    /// Call this often. While the older versions of all stores of the database need more than `bytes_max`, the store with the
    /// most forgets some. Their records can still be read, but more slowly.
    pub fn limit_versions(&self, bytes_max: u64) {
        let database = self.inner().database();
        if database.version_bytes() <= bytes_max {
            return;
        }
        let stores = database.stores().into_iter();
        if let Some(largest) = stores.max_by_key(|store| store.version_bytes()) {
            largest.compactor.request_forgetting();
        }
    }
}

/// Only the background thread calls this, so that neither a removal nor a checkpoint runs meanwhile.
pub(super) fn forget_half(inner: &Inner) {
    let mut shared = inner.shared.write();
    let (compact, revision) = (shared.compact, shared.revision);
    shared.index.begin_to_forget(compact, revision);
    in_steps(|from| {
        RwLockWriteGuard::bump(&mut shared);
        shared.index.forget(from)
    });
    tracing::info!(
        through_revision = shared.index.forgotten_through(),
        "the index has no memory for its oldest versions, so reads of them are slower; compact more often"
    );
}
