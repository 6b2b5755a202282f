//! RocksDB as this crate uses it: one column family, no WAL, records decoded as they are read.

mod copy;
pub(crate) mod directory;
pub(crate) mod links;
mod record_cursor;
mod record_reader;
mod rows;
mod space;
mod tuning;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use mainstay_ids::StoreId;
use mainstay_rocksdb::{
    DB, Direction, FlushOptions, IngestExternalFileOptions, IteratorMode, Options as RocksOptions,
    ReadOptions, ReadTier, SstFileWriter, WriteBatch, WriteOptions,
};

pub(crate) use self::{
    record_cursor::{RecordCursor, scan_options},
    record_reader::{RecordReader, is_near},
    rows::{Prefix, RowChanges},
    space::RowCounts,
};
use crate::{
    error::Error,
    format::{
        record::Record,
        revision::Revision,
        schema::{self, record_key},
    },
    options::Options,
};

/// Read-ahead when a whole database is read, in bytes.
const READAHEAD_BYTES: usize = 2 * 1024 * 1024;
/// Name of a table file that is still being written, in the directory of the database.
const TABLE_NEW: &str = "table.new";

/// Key and value. The key is without the prefix of its store.
pub(crate) type Row = (Bytes, Bytes);

/// The rows of one store. Keys are those of `format/schema.rs`.
#[derive(Clone)]
pub(crate) struct Db {
    rocks: Arc<DB>,
    settings: Arc<Settings>,
    pub prefix: Prefix,
}

struct Settings {
    /// The options of the database, also used for the table files that [`Db::begin_table`] creates.
    options: RocksOptions,
    write_options: WriteOptions,
    /// The default options. They are kept because RocksDB would otherwise create them for each read.
    read_options: ReadOptions,
    /// With these options RocksDB reads only from memory, and returns an error instead of reading a
    /// file.
    memory_only: ReadOptions,
    /// With these options RocksDB adds no block to its cache.
    uncached: ReadOptions,
}

impl Db {
    pub fn open(dir: &Path, options: &Options) -> Result<Db, Error> {
        Db::open_with(dir, tuning::rocks_options(options)?)
    }

    /// Like [`Db::open`], for a new database that is filled and then closed.
    pub fn open_for_load(dir: &Path, options: &Options) -> Result<Db, Error> {
        Db::open_with(dir, tuning::for_load(options)?)
    }

    fn open_with(dir: &Path, options: RocksOptions) -> Result<Db, Error> {
        let rocks = DB::open(&options, dir)?;
        let mut write_options = WriteOptions::default();
        write_options.disable_wal(true);
        // Records arrive in ascending order, so each insert can start where the last one ended.
        write_options.set_memtable_insert_hint_per_batch(true);
        let db = Db::new(rocks, options, write_options);
        match db.get(schema::FORMAT)? {
            Some(format) if matches!(*format, [schema::FIRST_FORMAT..=schema::NEWEST_FORMAT]) => {}
            Some(format) => {
                return Err(Error::corrupt(format!(
                    "unknown format of the store: {format:?}"
                )));
            }
            None => {
                let mut batch = WriteBatch::default();
                batch.put(schema::FORMAT, [schema::FIRST_FORMAT]);
                db.write(batch)?;
                // This puts a table into the lowest level. If that level were empty, RocksDB would merge the first flushed
                // table as soon as a list releases its snapshot, at a hundred times the cost of the list.
                db.flush()?;
                db.rewrite(&[], &[u8::MAX])?;
            }
        }
        Ok(db)
    }

    /// Opens a database read-only. It must not be open in another process.
    pub fn open_read_only(dir: &Path) -> Result<Db, Error> {
        let mut options = RocksOptions::default();
        // By default an iterator skips the old versions of a row that was often overwritten. It would
        // then also skip some blocks, but [`Db::verify_checksums`] has to read all blocks.
        options.set_max_sequential_skip_in_iterations(u64::MAX);
        let rocks = DB::open_for_read_only(&options, dir, false)?;
        Ok(Db::new(rocks, options, WriteOptions::default()))
    }

    fn new(rocks: DB, options: RocksOptions, write_options: WriteOptions) -> Db {
        let mut memory_only = ReadOptions::default();
        memory_only.set_read_tier(ReadTier::BlockCache);
        let mut uncached = ReadOptions::default();
        uncached.fill_cache(false);
        let settings = Settings {
            options,
            write_options,
            read_options: ReadOptions::default(),
            memory_only,
            uncached,
        };
        Db {
            rocks: Arc::new(rocks),
            settings: Arc::new(settings),
            prefix: Prefix::default(),
        }
    }

    pub fn of_store(&self, id: StoreId) -> Db {
        Db {
            prefix: Prefix::of(id),
            ..self.clone()
        }
    }

    /// Rebuilds RocksDB's `MANIFEST` from the table files in a directory, then opens it read-only.
    /// RocksDB moves damaged files into a subdirectory.
    pub fn repair_read_only(dir: &Path) -> Result<Db, Error> {
        DB::repair(&RocksOptions::default(), dir)?;
        Db::open_read_only(dir)
    }

    /// Reads every block, of any store, with keys in `from..end`, or in `from..`; RocksDB verifies their checksums.
    pub fn verify_checksums(&self, from: &[u8], end: Option<&[u8]>) -> Result<(), Error> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        options.set_readahead_size(READAHEAD_BYTES);
        if let Some(end) = end {
            options.set_iterate_upper_bound(end);
        }
        let mut rows = self.rocks.raw_iterator_opt(options);
        rows.seek(from);
        while rows.valid() {
            rows.next();
        }
        Ok(rows.status()?)
    }

    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.get_shared(&self.prefix.add(key))
    }

    /// Reads a row that all stores share.
    pub fn get_shared(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.look_up(key, &self.settings.read_options)
    }

    /// Whether the database has this format, or a later one.
    pub fn has_format(&self, format: schema::Format) -> Result<bool, Error> {
        let row = self.get_shared(schema::FORMAT)?;
        Ok(row.is_some_and(|row| row.first() >= Some(&(format as u8))))
    }

    pub fn raise_format(
        &self,
        changes: &mut RowChanges,
        format: schema::Format,
    ) -> Result<(), Error> {
        if !self.has_format(format)? {
            changes.put_shared(schema::FORMAT, &[format as u8]);
        }
        Ok(())
    }

    fn look_up(&self, key: &[u8], options: &ReadOptions) -> Result<Option<Bytes>, Error> {
        let bytes = self.rocks.get_pinned_opt(key, options)?;
        Ok(bytes.map(|bytes| Bytes::copy_from_slice(&bytes)))
    }

    /// Whether a row can be read without waiting for the disk.
    pub fn is_cached(&self, key: &[u8]) -> bool {
        let key = self.prefix.add(key);
        self.rocks
            .get_pinned_opt(key, &self.settings.memory_only)
            .is_ok()
    }

    /// Like [`Db::get_shared`], but reads only flushed data, not the memtables.
    pub fn get_flushed(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::Persisted);
        self.look_up(key, &options)
    }

    pub fn record(&self, revision: Revision) -> Result<Option<Record>, Error> {
        match self.get(&record_key(revision))? {
            Some(bytes) => Record::decode(revision, bytes).map(Some),
            None => Ok(None),
        }
    }

    /// Like [`Db::record`], for background work that must not evict blocks that others read often.
    pub fn record_uncached(&self, revision: Revision) -> Result<Option<Record>, Error> {
        let key = record_key(revision);
        let row = self.look_up(&self.prefix.add(&key), &self.settings.uncached)?;
        row.map(|row| Record::decode(revision, row)).transpose()
    }

    /// The last record with a main revision of at most `main`.
    pub fn last_record(&self, main: i64) -> Result<Option<Record>, Error> {
        let last = record_key(Revision::last_of(main));
        let last = self.prefix.add(&last);
        let mode = IteratorMode::From(&last, Direction::Reverse);
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(self.prefix.add(&[schema::RECORDS]));
        match self.rocks.iterator_opt(mode, options).next() {
            Some(row) => {
                let (key, value) = row?;
                Record::decode(self.prefix.revision(&key)?, value.into()).map(Some)
            }
            None => Ok(None),
        }
    }

    /// Records from `from` to `to`, both inclusive, in order.
    pub fn records(
        &self,
        from: Revision,
        to: Revision,
    ) -> impl Iterator<Item = Result<Record, Error>> + '_ {
        self.cursor(from, to, ReadOptions::default()).into_records()
    }

    /// Like [`Db::records`], with the [`scan_options`].
    pub fn scan(&self, from: Revision, to: Revision) -> RecordCursor<'_> {
        self.cursor(from, to, scan_options())
    }

    /// Rows whose key begins with `prefix`, in order.
    pub fn rows(&self, prefix: &[u8]) -> impl Iterator<Item = Result<Row, Error>> + '_ {
        let mut options = ReadOptions::default();
        // Without a prefix this reads the whole store, which must not evict blocks that others read
        // often.
        options.fill_cache(!prefix.is_empty());
        options.set_iterate_upper_bound(self.prefix.end(prefix));
        let first = self.prefix.add(prefix);
        let mode = IteratorMode::From(&first, Direction::Forward);
        let rows = self.rocks.iterator_opt(mode, options);
        rows.map(|row| Ok(self.prefix.row(row?)))
    }

    pub fn write(&self, batch: impl Into<WriteBatch>) -> Result<(), Error> {
        Ok(self
            .rocks
            .write_opt(batch.into(), &self.settings.write_options)?)
    }

    /// Begins a table file. Use it when there are too many rows for the memtables.
    pub fn begin_table(&self) -> Result<Table<'_>, Error> {
        let path = self.rocks.path().join(TABLE_NEW);
        // After a crash, this path can be a hard link to a table that the database uses. Remove the link, so
        // that the new file does not overwrite that table.
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error.into()),
            _ => {}
        }
        let writer = SstFileWriter::create(&self.settings.options);
        writer.open(&path)?;
        Ok(Table {
            writer,
            path,
            prefix: self.prefix,
        })
    }

    /// Adds the rows of a table file to the database. They are durable immediately, even if earlier
    /// writes are not.
    pub fn add_table(&self, table: Table<'_>) -> Result<(), Error> {
        let Table {
            mut writer, path, ..
        } = table;
        writer.finish()?;
        let ingest = |by_link: bool| {
            let mut options = IngestExternalFileOptions::default();
            options.set_move_files(by_link);
            self.rocks.ingest_external_file_opts(&options, vec![&path])
        };
        links::link_or_else(|| ingest(true), || ingest(false))?;
        // The file is left only if it was copied. If this fails, the next table replaces it.
        drop(std::fs::remove_file(&path));
        Ok(())
    }

    /// Makes all earlier writes durable. If the disk was full and has space again, RocksDB recovers
    /// automatically, and flushes succeed again.
    pub fn flush(&self) -> Result<(), Error> {
        let mut options = FlushOptions::default();
        options.set_wait(true);
        Ok(self.rocks.flush_opt(&options)?)
    }

    /// Cancels running flushes and compactions and starts no new ones.
    pub fn cancel_background(&self) {
        self.rocks.cancel_all_background_work(false);
    }

    /// A snapshot of the current state. Later writes do not change it.
    pub fn snapshot(&self) -> mainstay_rocksdb::Snapshot<'_> {
        self.rocks.snapshot()
    }

    /// The identity that RocksDB gave this database when it was created.
    pub fn identity(&self) -> Result<Vec<u8>, Error> {
        Ok(self.rocks.get_db_identity()?)
    }
}

/// Rows for [`Db::add_table`], in ascending order.
pub(crate) struct Table<'a> {
    writer: SstFileWriter<'a>,
    path: PathBuf,
    prefix: Prefix,
}

impl Table<'_> {
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        Ok(self.writer.put(self.prefix.add(key), value)?)
    }
}

/// The first key after all keys that begin with `prefix`; `None` if there is no such key.
pub(crate) fn after_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if let Some(next) = last.checked_add(1) {
            end.push(next);
            return Some(end);
        }
    }
    None
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn put_and_flush(db: &Db) {
        let mut batch = WriteBatch::default();
        // Two rows, so that the tables overlap: RocksDB moves tables that do not overlap instead of
        // rewriting them.
        batch.put(b"first", vec![7; 1000]);
        batch.put(b"last", vec![7; 1000]);
        db.write(batch).unwrap();
        db.flush().unwrap();
    }

    #[test]
    fn only_the_number_of_tables_causes_a_merge_and_no_released_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options {
            manual_background: true,
            ..Options::new(dir.path())
        };
        let db = Db::open(dir.path(), &options).unwrap();
        let pending = [(); 4].map(|()| {
            put_and_flush(&db);
            let mut later = db.begin();
            later.put(b"later", b"");
            db.write(later).unwrap();
            drop(db.snapshot());
            let property = mainstay_rocksdb::properties::COMPACTION_PENDING;
            db.rocks.property_int_value(property).unwrap()
        });
        assert_eq!(pending, [0, 0, 0, 1].map(Some));
    }

    #[test]
    fn scans_do_not_fill_the_cache() {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::open(dir.path(), &Options::new(dir.path())).unwrap();
        let revision = Revision::new(2, 0);
        let key = record_key(revision);
        let mut batch = WriteBatch::default();
        batch.put(key, b"value");
        db.write(batch).unwrap();
        db.flush().unwrap();
        assert_eq!(db.scan(revision, revision).into_records().count(), 1);
        assert!(db.rows(&[]).count() > 1);
        assert!(!db.is_cached(&key));
        assert_eq!(db.records(revision, revision).count(), 1);
        assert!(db.is_cached(&key));
    }

    #[test]
    fn writes_succeed_again_after_a_full_disk_has_space() {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::open(dir.path(), &Options::new(dir.path())).unwrap();
        put_and_flush(&db);
        put_and_flush(&db);
        let numbers = std::fs::read_dir(dir.path()).unwrap().filter_map(|entry| {
            let name = entry.unwrap().file_name().into_string().unwrap();
            name.split(['.', '-'])
                .find_map(|part| part.parse::<u64>().ok())
        });
        let next_number = numbers.max().unwrap() + 1;
        let tables: Vec<_> = (next_number..next_number + 20)
            .map(|number| dir.path().join(format!("{number:06}.sst")))
            .collect();
        // RocksDB will write its next tables through these links, to a device that is always full.
        for table in &tables {
            symlink("/dev/full", table).unwrap();
        }
        db.rocks.compact_range(None::<&[u8]>, None::<&[u8]>);
        let errors = mainstay_rocksdb::properties::BACKGROUND_ERRORS;
        let errors = db.rocks.property_int_value(errors).unwrap();
        assert!(
            errors > Some(0),
            "the compaction did not fail on the full disk"
        );
        for table in &tables {
            // RocksDB has already removed the tables that it tried to write.
            let _ = std::fs::remove_file(table);
        }
        put_and_flush(&db);
    }
}
