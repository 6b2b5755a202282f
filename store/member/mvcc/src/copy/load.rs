//! Fills a new store with the history of another one, revision by revision.

use std::path::PathBuf;

use bytes::Bytes;
use mainstay_ids::StoreId;
use mainstay_proto::mvccpb::KeyValue;

use crate::{
    db::{Db, directory},
    error::Error,
    format::{
        accounting::Accounting,
        progress::Progress,
        record::Record,
        revision::{EMPTY_STORE, NEVER_COMPACTED, Revision},
        schema::{self, DEFAULT_STORE},
        state::State,
    },
    index::{Index, Latest, tree::Update},
    options::Options,
    shared::checkpoint_schedule::CheckpointSchedule,
    upkeep::checkpoint,
};

/// Rows are passed on in groups of at most this many bytes, or alone if they are larger.
const GROUP_BYTES: usize = 256 << 10;

/// Keys and values, for [`crate::Writer::load`].
pub type LoadedRows = Vec<(Bytes, Bytes)>;

enum Target {
    Database(Db),
    Function(Box<dyn FnMut(LoadedRows) -> Result<(), Error>>),
}

/// Without a checkpoint, the first start would read all records again.
struct Checkpoint {
    database: PathBuf,
    schedule: CheckpointSchedule,
    version_bytes_max: u64,
}

/// One write to load.
#[derive(Debug, Clone, PartialEq)]
pub struct Write {
    pub revision: i64,
    pub sub: u32,
    pub delete: bool,
    /// For a delete only the key is used. `mod_revision` is ignored.
    pub kv: KeyValue,
}

/// Summary of a finished load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoadSummary {
    pub revision: i64,
    pub compact_revision: i64,
    /// Number of existing keys.
    pub keys: u64,
    /// The size of the files of the database. 0 for a loader from [`Loader::for_rows`].
    pub disk_bytes: u64,
}

/// Writes a new store. Like an open store, the loader keeps every key in memory, but no values.
/// The store must not be used before [`Loader::finish`].
pub struct Loader {
    target: Target,
    rows: LoadedRows,
    row_bytes: usize,
    index: Index,
    /// `None` if the store gets no checkpoint of its index.
    checkpoint: Option<Checkpoint>,
    /// Revision of the last write.
    last: Option<Revision>,
    accounting: Accounting,
    compact: i64,
    /// Logical bytes that are freed by the compaction to the revision `compact`.
    freed: u64,
}

impl Loader {
    /// Creates a store in a directory that does not exist yet. `compact` is the compact revision of
    /// the store that is copied, or -1.
    pub fn create(options: &Options, compact: i64) -> Result<Loader, Error> {
        if options.dir.exists() {
            return Err(Error::corrupt(format!(
                "{} already exists",
                options.dir.display()
            )));
        }
        let database = directory::open_current(&options.dir)?;
        let db = Db::open_for_load(&database, options)?;
        Ok(Loader {
            checkpoint: options.checkpoint.then(|| Checkpoint {
                database,
                schedule: CheckpointSchedule::of_store(DEFAULT_STORE),
                version_bytes_max: options.version_bytes_max,
            }),
            ..Loader::new(Target::Database(db), compact)
        })
    }

    /// Like [`Loader::create`], but passes the rows to `take`. After an error of `take`, the load fails with that error.
    pub fn for_rows(
        compact: i64,
        take: impl FnMut(LoadedRows) -> Result<(), Error> + 'static,
    ) -> Loader {
        Loader::new(Target::Function(Box::new(take)), compact)
    }

    /// A loader for another store in the database of a loader from [`Loader::create`]. Finish it before this one.
    pub fn other(&self, id: StoreId, compact: i64) -> Result<Loader, Error> {
        match &self.target {
            Target::Database(db) => Ok(Loader::new(Target::Database(db.of_store(id)), compact)),
            Target::Function(_) => Err(Error::Failed),
        }
    }

    fn new(target: Target, compact: i64) -> Loader {
        Loader {
            target,
            rows: Vec::new(),
            row_bytes: 0,
            index: Index::default(),
            checkpoint: None,
            last: None,
            accounting: Accounting::default(),
            compact: compact.max(NEVER_COMPACTED),
            freed: 0,
        }
    }

    /// Adds a write. Writes must arrive in order of their revisions.
    ///
    /// Errors: `Corrupt` if the write is out of order or has impossible revisions.
    pub fn write(&mut self, write: Write) -> Result<(), Error> {
        let revision = Revision::new(write.revision, write.sub);
        let invalid =
            |what: &str| Error::corrupt(format!("the write of revision {revision:?} {what}"));
        if write.revision <= EMPTY_STORE || self.last.is_some_and(|last| last >= revision) {
            return Err(invalid("is out of order"));
        }
        let KeyValue {
            key,
            value,
            create_revision: create,
            version,
            lease,
            ..
        } = write.kv;
        let possible = (0..=write.revision).contains(&create) && version >= 1;
        if !write.delete && !possible {
            return Err(invalid("has an impossible create revision or version"));
        }
        if self.last.is_none_or(|last| last.main < write.revision) {
            self.accounting.begin_mutation();
        }
        self.last = Some(revision);
        let previous = self.index.get(&key).copied();
        let superseded_len = previous
            .filter(|latest| !latest.is_tombstone())
            .map(|latest| latest.value_len);
        let value_len = u32::try_from(value.len()).unwrap_or(u32::MAX);
        match write.delete {
            true => self.accounting.delete(key.len(), superseded_len),
            false => self.accounting.put(key.len(), value_len, superseded_len),
        }
        let zero_if_deleted = |number: i64| if write.delete { 0 } else { number };
        let record = Record {
            revision,
            value: if write.delete { Bytes::new() } else { value },
            create: zero_if_deleted(create),
            version: zero_if_deleted(version),
            lease: zero_if_deleted(lease),
            tombstone: write.delete,
            prev: previous.map(|latest| latest.revision()),
            compactable_bytes: self.accounting.compactable_bytes(),
            key,
        };
        self.update_freed(&record);
        self.add_to_index(&record);
        let mut row = Vec::new();
        record.encode(&mut row);
        self.put(&schema::record_key(revision), row)
    }

    fn add_to_index(&mut self, record: &Record) {
        let latest = Latest::of(record);
        let Some(checkpoint) = &self.checkpoint else {
            // The loader itself needs only the newest versions.
            (self.index.tree).set(&record.key, |_| Update::Replace(latest));
            return;
        };
        self.index.add(&record.key, latest);
        (self.index).limit_versions(checkpoint.version_bytes_max, self.compact, latest.main);
        let bytes = record.key.len() + record.value.len();
        checkpoint.schedule.becomes_due(1, bytes as u64);
    }

    /// Updates `freed` for the record that was just loaded.
    fn update_freed(&mut self, record: &Record) {
        if record.revision.main < self.compact {
            self.freed = self.accounting.compactable_bytes_after();
        } else if record.revision.main == self.compact {
            self.freed = record.compactable_bytes;
        }
    }

    /// The latest revision so far.
    pub fn revision(&self) -> i64 {
        let last = self.last.map_or(EMPTY_STORE, |last| last.main);
        last.max(self.compact)
    }

    /// Makes `revision` the compact revision. It must be above all writes so far, and the next write must have
    /// this revision. A restore calls this when it raises the revision, so that older revisions cannot be read.
    pub fn compact_to(&mut self, revision: i64) {
        self.compact = self.compact.max(revision);
        self.freed = self.accounting.compactable_bytes_after();
    }

    /// Like [`crate::Batch::raise_format`], for a loader from [`Loader::create`].
    pub fn raise_format(&mut self, format: schema::Format) -> Result<(), Error> {
        let Target::Database(db) = &self.target else {
            return Err(Error::Failed);
        };
        let mut changes = db.begin();
        db.raise_format(&mut changes, format)?;
        db.write(changes)
    }

    /// Sets a metadata row.
    pub fn put_meta(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        self.put(&schema::meta_key(key), value.to_vec())
    }

    /// Every existing key that has a lease, in the same form as [`crate::Store::leased_keys`].
    pub fn leased_keys(&self) -> Vec<(i64, Bytes)> {
        let mut leased = Vec::new();
        self.index.tree.walk(&[], None, true, |key, latest| {
            if latest.lease != 0 {
                leased.push((latest.lease, Bytes::copy_from_slice(key)));
            }
            std::ops::ControlFlow::Continue(())
        });
        leased
    }

    /// Completes the store and makes it durable. `applied` is its applied position, if it has a directory. Compacted
    /// records up to the revision `removed_through` are already missing from the loaded data; the store
    /// removes the other compacted records after it is opened.
    pub fn finish(mut self, applied: &[u8], removed_through: i64) -> Result<LoadSummary, Error> {
        let state = State {
            revision: self.revision(),
            compact: self.compact,
            accounting: {
                self.accounting.compact(self.freed);
                self.accounting
            },
        };
        let removed_through = removed_through.clamp(NEVER_COMPACTED, self.compact);
        let progress = Progress {
            superseded_through: removed_through,
            tombstones_below: removed_through,
        };
        self.put(schema::PROGRESS, progress.encode())?;
        self.put(schema::STATE, state.encode())?;
        self.pass_on()?;
        if let Target::Database(db) = &self.target {
            let mut changes = db.begin();
            let is_default = db.prefix.store() == DEFAULT_STORE;
            match is_default {
                true => changes.put_shared(schema::APPLIED, applied),
                false => db.raise_format(&mut changes, schema::Format::Stores)?,
            }
            db.write(changes)?;
            if is_default {
                db.flush()?;
            }
            if let Some(Checkpoint {
                database, schedule, ..
            }) = &self.checkpoint
                && schedule.is_useful_at_close(self.index.size_in_keys())
            {
                checkpoint::write_loaded(&self.index, db, database, state.revision)?;
            }
        }
        Ok(LoadSummary {
            revision: state.revision,
            compact_revision: state.compact,
            keys: self.index.tree.live_count(),
            disk_bytes: match &self.target {
                Target::Database(db) => db.table_bytes(),
                Target::Function(_) => 0,
            },
        })
    }

    fn put(&mut self, key: &[u8], value: Vec<u8>) -> Result<(), Error> {
        let bytes = key.len() + value.len();
        if self.row_bytes + bytes > GROUP_BYTES && !self.rows.is_empty() {
            self.pass_on()?;
        }
        self.row_bytes += bytes;
        self.rows.push((Bytes::copy_from_slice(key), value.into()));
        Ok(())
    }

    fn pass_on(&mut self) -> Result<(), Error> {
        let rows = std::mem::take(&mut self.rows);
        self.row_bytes = 0;
        match &mut self.target {
            Target::Function(take) => take(rows),
            Target::Database(db) => {
                let mut changes = db.begin();
                rows.iter().for_each(|(key, value)| changes.put(key, value));
                db.write(changes)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Store;

    fn write(revision: i64, sub: u32, version: i64) -> Write {
        Write {
            revision,
            sub,
            delete: false,
            kv: KeyValue {
                key: "k".into(),
                create_revision: 2,
                version,
                ..KeyValue::default()
            },
        }
    }

    #[test]
    fn impossible_writes_are_refused_and_the_others_are_loaded() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options::new(dir.path().join("new"));
        let mut loader = Loader::create(&options, -1).unwrap();
        loader.write(write(2, 0, 1)).unwrap();
        for invalid in [
            write(2, 0, 2),
            write(1, 7, 1),
            write(3, 0, 0),
            write(-1, 0, 1),
        ] {
            let result = loader.write(invalid.clone());
            assert!(matches!(result, Err(Error::Corrupt { .. })), "{invalid:?}");
        }
        let mut created_in_the_future = write(3, 0, 2);
        created_in_the_future.kv.create_revision = 4;
        assert!(loader.write(created_in_the_future).is_err());
        loader.write(write(3, 0, 2)).unwrap();
        let summary = loader.finish(b"applied", -1).unwrap();
        assert_eq!((summary.revision, summary.keys), (3, 1));
        assert!(
            Loader::create(&options, -1).is_err(),
            "an existing directory must be refused"
        );
        let (store, _writer) = Store::open(options).unwrap();
        assert_eq!(store.applied().unwrap().as_deref(), Some(&b"applied"[..]));
        assert_eq!(store.history(2, 3, usize::MAX, true).unwrap().len(), 2);
    }

    #[test]
    fn similar_values_are_loaded_as_compactly_as_a_running_store_keeps_them() {
        const VALUES: i64 = 500;
        for shared_bytes in [3_000, 20_000] {
            let dir = tempfile::tempdir().unwrap();
            let mut loader = Loader::create(&Options::new(dir.path().join("new")), -1).unwrap();
            let noise = (0..shared_bytes).map(|at: u32| crc32c::crc32c(&(at * at).to_le_bytes()));
            let shared = Bytes::from_iter(noise.map(|number| number as u8));
            for revision in 2..2 + VALUES {
                let mut write = write(revision, 0, revision - 1);
                write.kv.value = shared.clone();
                loader.write(write).unwrap();
            }
            let bytes = loader.finish(b"", -1).unwrap().disk_bytes;
            let logical = u64::from(shared_bytes) * VALUES.unsigned_abs();
            assert!(0 < bytes && bytes < logical / 10, "{bytes} of {logical}");
        }
    }

    /// The keys at some revisions, the hash, and the same after a compaction.
    fn contents(options: &Options, newest: i64) -> Vec<String> {
        let (store, mut writer) = Store::open(options.clone()).unwrap();
        let keys = |revision| {
            let pinned = store.pin(revision).unwrap();
            let count = pinned.count(b"\0", b"\0").unwrap();
            format!("{count} {:?}", store.hash_kv(revision).unwrap())
        };
        let mut lines = Vec::from([2, 777, newest / 2, newest].map(keys));
        let mut batch = writer.begin();
        batch.compact(newest / 2).unwrap();
        batch.commit(Bytes::new()).unwrap();
        store.wait_compacted(newest / 2).unwrap();
        lines.extend([newest / 2 + 1, newest].map(keys));
        let rows = store.inner().db.rows(&[schema::RECORDS]).count();
        lines.push(format!("{rows} records"));
        lines
    }

    #[test]
    fn a_large_load_leaves_a_checkpoint_that_equals_the_index_of_its_records() {
        const NEWEST: i64 = 15_000;
        for version_bytes_max in [u64::MAX, 0] {
            let dir = tempfile::tempdir().unwrap();
            let [with, without] = [true, false].map(|checkpoint| {
                let options = Options {
                    checkpoint,
                    version_bytes_max,
                    ..Options::new(dir.path().join(checkpoint.to_string()))
                };
                let mut loader = Loader::create(&options, -1).unwrap();
                for revision in 2..=NEWEST {
                    let mut write = write(revision, 0, 1);
                    write.kv.key = (revision % 1009).to_string().into();
                    write.delete = revision > 1100 && revision % 7 == 0;
                    loader.write(write).unwrap();
                }
                loader.finish(b"", -1).unwrap();
                let database = directory::open_current(&options.dir).unwrap();
                let file = database.with_extension(directory::INDEX);
                assert_eq!(file.exists(), checkpoint);
                let contents = contents(&options, NEWEST);
                assert_eq!(file.exists(), checkpoint, "the checkpoint was not used");
                contents
            });
            assert_eq!(with, without);
        }
    }

    #[test]
    fn a_store_whose_last_record_was_compacted_away_keeps_its_revision() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options::new(dir.path().join("new"));
        let mut loader = Loader::create(&options, 9).unwrap();
        loader.write(write(2, 0, 1)).unwrap();
        assert_eq!(loader.finish(b"", 9).unwrap().revision, 9);
        let (store, _writer) = Store::open(options).unwrap();
        assert_eq!((store.revision(), store.compact_revision()), (9, 9));
    }
}
