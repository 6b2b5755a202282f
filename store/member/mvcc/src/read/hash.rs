//! etcd's HashKV: equal on members and clusters that hold the same history.
//!
//! CRC-32C over the text "key" (the name of etcd's bucket), then over every record up to the requested
//! revision: its key in etcd's bucket, and its value as etcd encodes it.
//!
//! A record at or below the compact revision counts only if it is the newest one of a key that exists at
//! the requested revision. A tombstone at the compact revision never counts. So the hash does not depend
//! on how far the removal of compacted records has progressed.

use std::sync::atomic::Ordering::Relaxed;

use crate::{
    db::RecordCursor,
    error::Error,
    format::{
        backend_row,
        revision::{EMPTY_STORE, Revision},
    },
    index::bounds::Bounds,
    read::reader::Reader,
    shared::{compactor::HashKv, inner::Inner},
    store::Store,
};

/// The name of etcd's bucket. The hash begins with it.
const SEED: &[u8] = b"key";
/// The checksum is quicker for many rows at once.
const HASHED_AT_ONCE_BYTES: usize = 32 << 10;
const ATTEMPTS_MAX: u32 = 8;

impl Store {
    /// etcd's HashKV. A `revision` of 0 means the latest revision.
    pub fn hash_kv(&self, revision: i64) -> Result<HashKv, Error> {
        hash_kv(self.inner(), revision)
    }

    /// HashKV of a revision while the store is compacted to `compact_revision`. Only such hashes can
    /// be compared between members. Errors: `Compacted` if the store has another compact revision
    /// and has not kept this hash; `FutureRevision`.
    pub fn hash_kv_at(&self, revision: i64, compact_revision: i64) -> Result<HashKv, Error> {
        hash_kv_at(self.inner(), revision, compact_revision)
    }

    /// The HashKV that the compaction to this revision has computed, if the store still has it.
    pub fn compaction_hash(&self, revision: i64) -> Option<HashKv> {
        self.inner().compactor.hash_of(revision)
    }

    /// A number that grows as long as a HashKV is being computed.
    pub fn hash_progress(&self) -> u64 {
        self.inner().hash_progress.load(Relaxed)
    }

    /// CRC-32C of all rows of the store. Members with the same keys can have different hashes.
    pub fn hash(&self) -> Result<u32, Error> {
        hash(self.inner())
    }
}

fn hash_kv(inner: &Inner, revision: i64) -> Result<HashKv, Error> {
    // Compactions store their hashes. Such a hash is returned even if its revision is compacted by now, as in etcd.
    if let Some(hash) = inner.compactor.hash_of(revision) {
        return Ok(hash);
    }
    compute(inner, revision, None)
}

fn hash_kv_at(inner: &Inner, revision: i64, compact: i64) -> Result<HashKv, Error> {
    match inner.compactor.hash_of(revision) {
        Some(hash) if hash.compact_revision == compact => Ok(hash),
        _ => compute(inner, revision, Some(compact)),
    }
}

/// Begins again if a compaction is committed while it reads the index. Only the last attempt blocks the removal of compacted
/// records instead, because all stores of the database wait for that.
fn compute(inner: &Inner, revision: i64, required_compact: Option<i64>) -> Result<HashKv, Error> {
    let mut attempts = 1;
    let (view, records) = loop {
        let guard = (attempts == ATTEMPTS_MAX).then(|| inner.compactor.block_removal());
        let (current, compact) = {
            let shared = inner.shared.read();
            (shared.revision, shared.compact)
        };
        let hash_revision = if revision == 0 { current } else { revision };
        let records = records_upto(inner, hash_revision);
        let view = read_index(inner, hash_revision, required_compact, (current, compact));
        if guard.is_some() || inner.compact_revision() == compact {
            break (view?, records);
        }
        attempts += 1;
    };
    Ok(HashKv {
        hash: digest(inner, records, view.compact_revision, &view.survivors)?,
        compact_revision: view.compact_revision,
        hash_revision: view.hash_revision,
    })
}

/// What a hash needs from the index.
struct IndexView {
    hash_revision: i64,
    compact_revision: i64,
    survivors: Vec<Revision>,
}

fn read_index(
    inner: &Inner,
    hash_revision: i64,
    required_compact: Option<i64>,
    (current, compact_revision): (i64, i64),
) -> Result<IndexView, Error> {
    let has_other_compact = required_compact.is_some_and(|required| required != compact_revision);
    if has_other_compact || (hash_revision > 0 && hash_revision < compact_revision) {
        return Err(Error::Compacted);
    }
    if hash_revision > current {
        return Err(Error::FutureRevision);
    }
    let survivors = match find_survivors(inner, hash_revision, compact_revision)? {
        // If no key exists at the revision, etcd hashes everything that the compaction has left.
        None if compact_revision > 0 => find_survivors(inner, compact_revision, compact_revision)?,
        found => found,
    };
    Ok(IndexView {
        hash_revision,
        compact_revision,
        survivors: survivors.unwrap_or_default(),
    })
}

/// Later removals do not change the result.
fn records_upto(inner: &Inner, main: i64) -> RecordCursor<'_> {
    // No record has the main revision 0.
    inner
        .db
        .scan(Revision::default(), Revision::last_of(main.max(0)))
}

/// The hash of a compaction to the revision `main`, computed before any record is removed.
/// `previous_compact` is the compact revision before this compaction.
pub(crate) fn of_compaction(
    inner: &Inner,
    main: i64,
    previous_compact: i64,
) -> Result<HashKv, Error> {
    let survivors = find_survivors(inner, main, previous_compact)?.unwrap_or_default();
    let hash = digest(
        inner,
        records_upto(inner, main),
        previous_compact,
        &survivors,
    )?;
    Ok(HashKv {
        hash,
        compact_revision: previous_compact,
        hash_revision: main,
    })
}

/// A record at or below the revision `compact` counts only if it is in `survivors`.
fn digest(
    inner: &Inner,
    mut records: RecordCursor<'_>,
    compact: i64,
    survivors: &[Revision],
) -> Result<u32, Error> {
    let mut crc = crc32c::crc32c(SEED);
    let mut survivors = survivors.iter().peekable();
    let mut rows = Vec::new();
    while let Some(record) = records.next_record()? {
        inner.hash_progress.fetch_add(1, Relaxed);
        if record.revision.main <= compact {
            while survivors.next_if(|r| **r < record.revision).is_some() {}
            if survivors.peek() != Some(&&record.revision) {
                continue;
            }
        }
        if record.tombstone && record.revision.main == compact {
            continue;
        }
        backend_row::put_key(&record, &mut rows);
        backend_row::put_value(&record, &mut rows);
        if rows.len() >= HASHED_AT_ONCE_BYTES {
            crc = crc32c::crc32c_append(crc, &rows);
            rows.clear();
        }
    }
    Ok(crc32c::crc32c_append(crc, &rows))
}

/// Finds the newest record of each key that exists at the revision `main`. Returns the sorted revisions of these
/// records, but only those at or below `compact`. Returns `None` if no key exists at `main`, or nothing is compacted.
fn find_survivors(inner: &Inner, main: i64, compact: i64) -> Result<Option<Vec<Revision>>, Error> {
    let (mut revisions, mut has_keys) = (Vec::new(), false);
    inner.ensure_index()?;
    if main < EMPTY_STORE || compact <= 0 {
        return Ok(None);
    }
    let all = Bounds::Span {
        from: &[],
        end: None,
    };
    Reader::new(inner, None).scan(&all, Revision::last_of(main), usize::MAX, |hit| {
        has_keys = true;
        inner.hash_progress.fetch_add(1, Relaxed);
        if hit.latest.main <= compact {
            revisions.push(hit.latest.revision());
        }
        Ok(std::ops::ControlFlow::Continue(()))
    })?;
    revisions.sort_unstable();
    Ok(has_keys.then_some(revisions))
}

/// Hashes all rows of the store, metadata included.
fn hash(inner: &Inner) -> Result<u32, Error> {
    let (mut crc, unhashed) = (0, crate::format::schema::meta_key(crate::UNHASHED_META));
    for row in inner.db.rows(&[]) {
        let (key, value) = row?;
        if key.starts_with(&unhashed) {
            continue;
        }
        crc = crc32c::crc32c_append(crc, &key);
        crc = crc32c::crc32c_append(crc, &value);
    }
    Ok(crc)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use crate::{Options, Store};

    #[test]
    fn a_hash_and_the_removal_do_not_wait_for_each_other() {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
        for key in ["a", "b", "a", "c", "b"] {
            writer.put_one(key);
        }
        let removal = store.inner().compactor.removal_lock.write();
        let mut batch = writer.begin();
        batch.compact(5).unwrap();
        batch.commit(Bytes::new()).unwrap();
        let before_removal = store.hash_kv(0).unwrap();
        drop(removal);
        store.wait_compacted(5).unwrap();
        assert_eq!(store.hash_kv(0).unwrap(), before_removal);
    }
}
