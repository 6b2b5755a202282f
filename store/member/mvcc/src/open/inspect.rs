//! Reads a stopped store for diagnosis. Nothing is written and no index is built. Data that cannot
//! be read is reported and skipped.
//!
//! If RocksDB's list of its files (`CURRENT`, `MANIFEST`) is damaged, the files themselves may
//! still be intact: [`Inspector::salvage`] rebuilds the list in another directory.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::{
    db::{Db, directory, links},
    error::Error,
    format::{record::Record, revision::Revision, schema, state::State},
};

/// A store's database, opened read-only.
pub struct Inspector {
    db: Db,
    path: PathBuf,
    damage: Vec<Error>,
}

/// Extension of the table files. They hold all data of a database, because the store does not use
/// RocksDB's WAL.
const TABLE: &str = "sst";
/// Subdirectory into which a repair moves the files that it cannot read.
const LOST: &str = "lost";

/// A record without its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordInfo {
    pub main: i64,
    pub sub: u32,
    pub key: Bytes,
    pub tombstone: bool,
    pub value_bytes: usize,
    pub version: i64,
    pub create_revision: i64,
    pub lease: i64,
}

impl Inspector {
    /// Opens the current database in a store's directory, or the newest one if the pointer file
    /// `CURRENT_DB` is damaged.
    pub fn open(dir: &Path) -> Result<Inspector, Error> {
        let damage = directory::current(dir).err().into_iter().collect();
        let path = directory::find(dir)?;
        let db = Db::open_read_only(&path)?;
        Ok(Inspector { db, path, damage })
    }

    /// Like [`Inspector::open`], but uses only the table files. It links or copies them into `scratch`;
    /// links need no extra space. `scratch` must be an empty directory that outlives the inspector.
    /// The inspector may show more data than the database had, because old table files that the
    /// database no longer used are read too.
    pub fn salvage(dir: &Path, scratch: &Path) -> Result<Inspector, Error> {
        let mut damage: Vec<Error> = directory::current(dir).err().into_iter().collect();
        let path = directory::find(dir)?;
        let mut tables = 0;
        for entry in fs::read_dir(&path)? {
            let from = entry?.path();
            if let (Some(TABLE), Some(name)) = (extension(&from), from.file_name()) {
                links::link_or_copy(&from, &scratch.join(name))?;
                tables += 1;
            }
        }
        if tables == 0 {
            return Err(Error::corrupt(format!(
                "{} has no table files",
                path.display()
            )));
        }
        let db = Db::repair_read_only(scratch)?;
        match fs::read_dir(scratch.join(LOST)) {
            Ok(lost) => {
                for entry in lost {
                    let name = entry?.file_name();
                    let name = name.to_string_lossy();
                    damage.push(Error::corrupt(format!("{name} cannot be read")));
                }
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error.into()),
        }
        Ok(Inspector { db, path, damage })
    }

    /// Damage that was found when the database was opened.
    pub fn damage(&self) -> &[Error] {
        &self.damage
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The latest revision and the compact revision (-1 if never compacted). `None` if nothing was
    /// ever committed.
    pub fn revisions(&self) -> Result<Option<(i64, i64)>, Error> {
        let row = self.db.get(schema::STATE)?;
        let state = row.map(|row| State::decode(&row)).transpose()?;
        Ok(state.map(|state| (state.revision, state.compact)))
    }

    /// The applied position of the last commit.
    pub fn applied(&self) -> Result<Option<Bytes>, Error> {
        self.db.get(schema::APPLIED)
    }

    pub fn meta(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.db.get(&schema::meta_key(key))
    }

    /// Metadata rows whose key begins with `prefix`, in order.
    pub fn meta_scan(&self, prefix: &[u8]) -> Vec<Result<(Bytes, Bytes), Error>> {
        let prefix = schema::meta_key(prefix);
        let rows = self.db.rows(&prefix);
        rows.map(|row| row.map(schema::meta_row)).collect()
    }

    /// Passes every record up to revision `last` to `visit`, in order. After a record that cannot
    /// be read, this function skips main revisions until reading succeeds. It doubles the distance with
    /// each attempt: 1, 2, 4 and so on.
    pub fn records(&self, last: i64, mut visit: impl FnMut(Result<RecordInfo, Error>)) {
        let mut from = Revision::new(0, 0);
        while let Some(before_damage) = self.records_from(from, last, &mut visit) {
            let mut step = 1i64;
            loop {
                let main = before_damage.main.saturating_add(step);
                if main > last {
                    return;
                }
                from = Revision::new(main, 0);
                let mut records = self.db.records(from, Revision::last_of(last));
                if records.next().is_some_and(|row| row.is_ok()) {
                    break;
                }
                step = step.saturating_mul(2);
            }
        }
    }

    /// Visits the records, beginning at `from`. Returns `Some` if the walk ends at an unreadable record.
    /// The value is the revision of the last readable record, or `from` if no record was readable.
    fn records_from(
        &self,
        from: Revision,
        until: i64,
        visit: &mut impl FnMut(Result<RecordInfo, Error>),
    ) -> Option<Revision> {
        let (mut last, mut failed) = (from, false);
        for record in self.db.records(from, Revision::last_of(until)) {
            failed = record.is_err();
            if let Ok(record) = &record {
                last = record.revision;
            }
            visit(record.map(record_info));
        }
        failed.then_some(last)
    }
}

fn extension(path: &Path) -> Option<&str> {
    path.extension()?.to_str()
}

fn record_info(record: Record) -> RecordInfo {
    RecordInfo {
        main: record.revision.main,
        sub: record.revision.sub,
        key: record.key,
        tombstone: record.tombstone,
        value_bytes: record.value.len(),
        version: record.version,
        create_revision: record.create,
        lease: record.lease,
    }
}
