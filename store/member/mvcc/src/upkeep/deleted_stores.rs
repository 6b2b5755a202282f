//! Removes the rows of deleted stores. Further stores share the database of the default store, each with its own rows,
//! index and revisions. The caller keeps the list of their ids.

use std::{fs, path::Path, sync::atomic::Ordering};

use mainstay_ids::StoreId;

use crate::{
    db::{Db, directory},
    error::Error,
    format::schema::DEFAULT_STORE,
    shared::{
        database::{Database, Turn},
        inner::Inner,
    },
    store::Store,
    upkeep::checkpoint::{checkpoint_stem, remove_checkpoint},
};

impl Store {
    /// Removes the rows of this store when its last handle is dropped. Does nothing for the default store.
    pub fn delete(&self) {
        let is_other = self.id() != DEFAULT_STORE;
        self.inner().deleted.store(is_other, Ordering::Release);
        if is_other {
            self.inner().compactor.stop();
        }
    }

    /// Removes the rows of the stores that do not exist. A crash or a snapshot can leave such rows. Call it before other
    /// stores are opened.
    pub fn remove_unknown(&self, exists: impl Fn(StoreId) -> bool) -> Result<(), Error> {
        let inner = self.inner();
        for id in inner.db.store_ids()?.into_iter().filter(|id| !exists(*id)) {
            remove(&inner.db.of_store(id), &inner.database().path)?;
        }
        if !inner.db.removed_stores_in_files()?.is_empty() {
            inner.database().add(Turn::FreeDeleted);
        }
        Ok(())
    }
}

fn remove(db: &Db, database: &Path) -> Result<(), Error> {
    let stem = checkpoint_stem(database, db.prefix.store());
    drop(fs::remove_file(stem.with_extension(directory::INDEX_NEW)));
    remove_checkpoint(&stem)?;
    db.remove_rows()
}

pub(crate) fn remove_if_deleted(inner: &Inner) {
    if !inner.deleted.load(Ordering::Acquire) {
        return;
    }
    inner.cached_records().remove_all();
    let removed = remove(&inner.db, &inner.database().path);
    if let Err(error) = removed.and_then(|()| rewrite(&inner.db, inner.database())) {
        tracing::warn!(%error, "cannot remove a deleted store; the next start tries again");
    }
}

/// For stores whose rows a backup has pinned during the first rewrite.
pub(crate) fn free_space(database: &Database) {
    let Some(any) = database.stores().pop().filter(|_| !database.is_retired()) else {
        return;
    };
    let rewrite_all = || {
        let mut ids = any.db.removed_stores_in_files()?.into_iter();
        ids.try_for_each(|id| rewrite(&any.db.of_store(id), database))
    };
    if let Err(error) = rewrite_all() {
        tracing::warn!(%error, "cannot free the space of a deleted store; the next start tries again");
    }
}

fn rewrite(db: &Db, database: &Database) -> Result<(), Error> {
    // Set first, so that a backup that ends at this moment cannot miss it.
    database.has_pinned_garbage.store(true, Ordering::SeqCst);
    if !db.has_snapshots() {
        database.has_pinned_garbage.store(false, Ordering::SeqCst);
    }
    let mut next = Some(Vec::new());
    while let Some(from) = next {
        next = db.rewrite(&from, &[u8::MAX])?;
    }
    Ok(())
}
