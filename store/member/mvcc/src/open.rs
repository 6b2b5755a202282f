//! Opens a store: reads the state row and loads the index.

pub(crate) mod check;
pub(crate) mod inspect;
mod replay;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use mainstay_ids::StoreId;

use crate::{
    db::{Db, directory},
    error::Error,
    format::{
        progress::Progress,
        revision::{EMPTY_STORE, Revision},
        schema,
        state::State,
    },
    index::Index,
    options::Options,
    shared::{
        compactor::Compactor,
        database::Background,
        inner::{Inner, Shared},
    },
    store::{Handle, Store},
    upkeep::{
        background,
        checkpoint::{self, Checkpoint, checkpoint_stem, remove_checkpoint},
        removal,
    },
    write::{batch::Writer, long_delete},
};

impl Store {
    /// Opens or creates the default store in `options.dir`. Removes replaced databases and snapshots that
    /// were not installed. The store must not be open elsewhere.
    pub fn open(options: Options) -> Result<(Store, Writer), Error> {
        check::check(&options.dir)?;
        let database = directory::open_current(&options.dir)?;
        open_database(options, database)
    }

    /// Opens another store of this database. It is empty if it has no rows. No other writer of it may be in use.
    ///
    /// A store that `is_loading` gets its rows from [`Writer::load`], until [`Writer::finish_loading`].
    pub fn open_other(&self, id: StoreId, is_loading: bool) -> Result<(Store, Writer), Error> {
        let background = &self.0.registration.background;
        open_store(background, self.inner().db.of_store(id), is_loading)
    }
}

/// Opens one of the databases in the store's directory. It need not be the current database.
pub(crate) fn open_database(options: Options, database: PathBuf) -> Result<(Store, Writer), Error> {
    let db = Db::open(&database, &options)?;
    let background = Background::start(db.clone(), database, options, background::run)?;
    open_store(&background, db, false)
}

fn open_store(
    background: &Arc<Background>,
    db: Db,
    is_loading: bool,
) -> Result<(Store, Writer), Error> {
    let options = &background.database.options;
    let database = checkpoint_stem(&background.database.path, db.prefix.store());
    let state = match db.get(schema::STATE)? {
        Some(row) => State::decode(&row)?,
        None => State::default(),
    };
    long_delete::remove_unfinished(&db, &state)?;
    let progress = removal::progress(&db)?;
    let version_bytes_max = options
        .version_bytes_max
        .saturating_sub(background.database.version_bytes());
    let checkpoint = match options.checkpoint {
        true => read_checkpoint(&database, &db, &state, progress, version_bytes_max)?,
        false => None,
    };
    let checkpoint_revision = checkpoint.as_ref().map(|checkpoint| checkpoint.from);
    if checkpoint.is_none() {
        // If a checkpoint file exists but was not loaded, delete it. From now on, compaction may remove tombstones that this
        // file needs.
        remove_checkpoint(&database)?;
    }
    let checkpoint_keys = checkpoint.as_ref().map_or(0, |it| it.index.size_in_keys());
    let (mut index, record_count, record_bytes) = build_index(
        &db,
        &state,
        checkpoint,
        options.background_threads,
        version_bytes_max,
    )?;
    if checkpoint_revision.is_some() {
        index.drop_removed(progress);
    }
    if state.compact == state.revision {
        index.mark_leftovers();
    }
    let shared = Shared {
        index,
        revision: state.revision,
        newest_indexed: Revision::last_of(state.revision),
        compact: state.compact,
    };
    let logical_bytes = state.accounting.logical_bytes();
    let (inner, registration) = background.register(|doorbell| {
        let mut compactor = Compactor::new(
            doorbell,
            db.prefix.store(),
            progress,
            options.checkpoint.then_some(database),
            checkpoint_revision,
        );
        compactor.is_loading = is_loading.into();
        Inner::new(db, shared, compactor, logical_bytes)
    });
    inner.compactor.checkpoint_schedule.finish(checkpoint_keys);
    inner.compactor.count_records(record_count, record_bytes);
    if state.compact > progress.superseded_through {
        // The previous process ended before it had removed all compacted records.
        inner
            .compactor
            .resume(state.compact, progress.superseded_through);
    }
    let handle = Arc::new(Handle {
        inner,
        registration,
    });
    #[allow(unused_mut)]
    let mut writer = Writer::new(handle.clone(), state);
    #[cfg(feature = "planted-faults")]
    writer.plant_split_applied(options.fault_split_applied);
    Ok((Store(handle), writer))
}

/// Reads the index checkpoint. Returns `None` if it cannot be used. A usable checkpoint is undamaged,
/// belongs to this database, and is not newer than the last flush. Also, all tombstones that were written
/// after the checkpoint must still exist, and all removals before it must be durable.
fn read_checkpoint(
    database: &Path,
    db: &Db,
    state: &State,
    progress: Progress,
    version_bytes_max: u64,
) -> Result<Option<Checkpoint>, Error> {
    match checkpoint::read(database, &db.identity()?, version_bytes_max) {
        Ok(None) => Ok(None),
        Ok(Some(checkpoint))
            if checkpoint.to > state.revision
                || progress.tombstones_below > checkpoint.from + 1
                || progress.is_behind(checkpoint.removed) =>
        {
            tracing::warn!(
                checkpoint = checkpoint.from,
                "ignoring the index checkpoint: it does not match the store"
            );
            Ok(None)
        }
        Ok(Some(checkpoint)) => Ok(Some(checkpoint)),
        Err(error @ (Error::Corrupt { .. } | Error::Io(_))) => {
            tracing::warn!(%error, "ignoring the index checkpoint: it cannot be read");
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Builds the index from the checkpoint and the records after it, or from all records. Also returns
/// the number of records that it has read, and their bytes.
fn build_index(
    db: &Db,
    state: &State,
    checkpoint: Option<Checkpoint>,
    threads: usize,
    version_bytes_max: u64,
) -> Result<(Index, u64, u64), Error> {
    let (mut index, from) = match checkpoint {
        Some(checkpoint) => (checkpoint.index, checkpoint.from),
        None => (Index::default(), EMPTY_STORE - 1),
    };
    let (mut last, mut record_count, mut record_bytes) = (from.max(EMPTY_STORE), 0, 0);
    replay::for_each(db, from + 1, threads, |record| {
        last = record.latest.revision().main;
        record_count += 1;
        record_bytes += (record.key.len() + record.value_bytes) as u64;
        index.add_after(
            &record.key,
            record.latest,
            record.needed_previous(state.compact),
        );
        index.limit_versions(version_bytes_max, state.compact, last);
    })?;
    // In a restored etcd backup, compaction may have removed the last record.
    let compacted_away = last < state.revision && state.revision == state.compact;
    if last != state.revision && !compacted_away {
        return Err(Error::corrupt(format!(
            "the store is at revision {} but its last record has revision {last}",
            state.revision
        )));
    }
    tracing::debug!(
        keys = index.tree.len(),
        from,
        revision = last,
        "index loaded"
    );
    Ok((index, record_count, record_bytes))
}
