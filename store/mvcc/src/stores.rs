//! Further stores in the database of the default store. Each has its own rows, index and revisions. The caller keeps the
//! list of their ids.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::atomic::Ordering,
};

use bytes::Bytes;

use crate::{
    DEFAULT_STORE,
    db::{Db, directory},
    error::Error,
    format::{record::Record, schema, state::State},
    open,
    shared::pending::Pending,
    store::{Inner, Store},
    write::batch::Writer,
};

impl Store {
    /// Opens another store of this database. It is empty if it has no rows. No other writer of it may be in use.
    ///
    /// A store that `is_loading` gets its rows from [`Writer::load`], until [`Writer::finish_loading`].
    pub fn open_other(&self, id: u64, is_loading: bool) -> Result<(Store, Writer), Error> {
        let background = &self.0.registration.background;
        open::open_store(background, self.inner().db.of_store(id), is_loading)
    }

    pub fn id(&self) -> u64 {
        self.inner().db.prefix.store()
    }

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
    pub fn remove_unknown(&self, exists: impl Fn(u64) -> bool) -> Result<(), Error> {
        let inner = self.inner();
        for id in inner.db.store_ids()?.into_iter().filter(|id| !exists(*id)) {
            remove(&inner.db.of_store(id), &inner.database().path)?;
        }
        Ok(())
    }
}

/// The path of a store's index checkpoint, without its extension.
pub(crate) fn checkpoint_stem(database: &Path, id: u64) -> PathBuf {
    match id {
        DEFAULT_STORE => database.to_owned(),
        _ => database.join(format!("store-{id}")),
    }
}

fn remove(db: &Db, database: &Path) -> Result<(), Error> {
    let stem = checkpoint_stem(database, db.prefix.store());
    drop(fs::remove_file(stem.with_extension(directory::INDEX_NEW)));
    open::remove_checkpoint(&stem)?;
    db.remove_rows()
}

pub(crate) fn remove_if_deleted(inner: &Inner) {
    if !inner.deleted.load(Ordering::Acquire) {
        return;
    }
    let free_space = || {
        remove(&inner.db, &inner.database().path)?;
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            next = inner.db.rewrite(&from, &[u8::MAX])?;
        }
        Ok::<_, Error>(())
    };
    if let Err(error) = free_space() {
        tracing::warn!(%error, "cannot remove a deleted store; the next start tries again");
    }
}

impl Writer {
    /// Commits rows that a [`crate::Loader`] has made, in their order. `applied` is as in [`crate::Batch::commit`].
    pub fn load(
        &mut self,
        rows: impl Iterator<Item = (Bytes, Bytes)>,
        applied: &[u8],
    ) -> Result<(), Error> {
        self.begin_write()?;
        let (mut changes, mut state) = (self.inner().db.begin(), self.state());
        let mut pending = Pending::default();
        for (key, value) in rows {
            changes.put(&key, &value);
            match key.first() {
                Some(&schema::RECORDS) => {
                    let record = Record::decode(schema::record_revision(&key)?, value)?;
                    let value_len = u32::try_from(record.value.len()).unwrap_or(u32::MAX);
                    // The exact totals come with the state row, which is among the last rows.
                    state.accounting.put(record.key.len(), value_len, None);
                    state.revision = record.revision.main;
                    pending.push(record, None);
                }
                _ if key == schema::STATE => state = State::decode(&value)?,
                _ => {}
            }
        }
        changes.put(schema::STATE, state.encode());
        self.write(changes, applied)?;
        self.inner().publish(&state, pending.writes());
        self.end_load(state);
        Ok(())
    }

    /// Starts the background work that must wait for the last row.
    pub fn finish_loading(&mut self) {
        self.inner().compactor.finish_loading(self.state().compact);
    }
}
