//! Decides whether RocksDB's lowest level is worth the slow compression.
//!
//! In a small database, each merge reaches that level. If its keys change all the time, as the leases of Kubernetes do,
//! zstd would mostly work on records that the next compactions remove.

use std::sync::atomic::Ordering::Relaxed;

use crate::{
    error::Error,
    format::{schema, state::State},
    shared::{database::Database, inner::Inner},
};

/// A larger database has upper levels for its young records. This also limits the space that the fast method costs.
const LOGICAL_BYTES_MAX: u64 = 256 << 20;
/// Records are short-lived if those that wait for a compaction have this size, and this part of the store.
const HISTORY_BYTES_MIN: u64 = 16 << 20;
const HISTORY_DIVISOR: u64 = 5;

/// The history of the default store decides. The background work of any store notices when the database has grown.
pub(crate) fn adapt(inner: &Inner) -> Result<(), Error> {
    let Some(row) = inner
        .db
        .of_store(schema::DEFAULT_STORE)
        .get(schema::STATE)?
    else {
        return Ok(());
    };
    let State {
        compact,
        accounting,
        ..
    } = State::decode(&row)?;
    let history_min =
        HISTORY_BYTES_MIN.max(accounting.logical_bytes().unsigned_abs() / HISTORY_DIVISOR);
    let is_fast =
        compact > 0 && accounting.history_bytes() >= history_min && is_small(inner.database());
    choose(inner, is_fast);
    Ok(())
}

/// Applies to all stores of the database.
pub(crate) fn choose(inner: &Inner, is_fast: bool) {
    if inner.database().compresses_fast.swap(is_fast, Relaxed) != is_fast
        && let Err(error) = inner.db.compress_fast(is_fast)
    {
        // RocksDB uses the options even if it cannot write them to its file, which no start reads.
        tracing::warn!(%error, "cannot save the options of the store; check the free space of the disk");
    }
}

/// The size of the files says nothing here, because they can grow many times with the fast method. A store that is being
/// restored can reach any size.
fn is_small(database: &Database) -> bool {
    let stores = database.stores();
    let bytes: u64 = stores.iter().map(|store| store.logical_bytes()).sum();
    bytes <= LOGICAL_BYTES_MAX
        && !stores
            .iter()
            .any(|store| store.compactor.is_loading.load(Relaxed))
}
