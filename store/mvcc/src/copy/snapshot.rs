//! Creates a snapshot of the store for another member, and installs a received one.

use std::{
    fmt,
    fs::{self, File},
    path::{Path, PathBuf},
};

use bytes::Bytes;

use crate::{
    db::{Db, directory},
    error::Error,
    format::{
        schema::{APPLIED, RECORDS, STATE},
        state::State,
    },
    open::{
        check::{check_format, is_damage},
        open_database,
    },
    options::Options,
    shared::inner::Inner,
    store::Store,
    write::batch::Writer,
};

/// A file of a snapshot; the name is without a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotFile {
    pub name: String,
    pub size: u64,
}

/// Description of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotInfo {
    /// The applied position of the last commit in the snapshot.
    pub applied: Bytes,
    pub revision: i64,
    pub files: Vec<SnapshotFile>,
}

impl Store {
    /// Flushes, and copies the files into `dir`, which must not exist. Uses hard links if possible.
    pub fn snapshot_to(&self, dir: &Path) -> Result<SnapshotInfo, Error> {
        snapshot_to(self.inner(), dir)
    }
}

/// Flushes the store and links or copies its files into `dir`. It does not read the records: the receiver
/// finds their damage. Do not call this function on a thread that other tasks need.
///
/// Errors: `Corrupt` if the copy cannot be opened.
fn snapshot_to(inner: &Inner, dir: &Path) -> Result<SnapshotInfo, Error> {
    inner.db.copy_to(dir)?;
    let copy = Db::open_read_only(dir).map_err(damaged)?;
    copy.remove_unused_tables()?;
    let applied = copy.get(APPLIED)?.unwrap_or_default();
    let state = match copy.get(STATE)? {
        Some(row) => State::decode(&row)?,
        None => State::default(),
    };
    drop(copy);
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else {
            return Err(Error::corrupt(
                "the name of a file of the snapshot is not UTF-8",
            ));
        };
        if !is_snapshot_file(&name) {
            fs::remove_file(entry.path())?;
            continue;
        }
        let size = entry.metadata()?.len();
        files.push(SnapshotFile { name, size });
    }
    files.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(SnapshotInfo {
        applied,
        revision: state.revision,
        files,
    })
}

/// A received store, verified and opened beside the current one. If this value is dropped before
/// [`ReceivedSnapshot::install`], the received store is removed.
pub struct ReceivedSnapshot {
    dir: PathBuf,
    number: u64,
    opened: Option<(Store, Writer)>,
}

impl ReceivedSnapshot {
    /// Verifies the files in `received`, moves this directory into `options.dir`, and opens the new
    /// store there. The current store is not changed, even if the files are
    /// damaged. This function reads all files once, so do not call it on a thread that other tasks need.
    ///
    /// Errors: `Corrupt` if a file is missing, is not listed or differs from `info`, or if the
    /// sender's own files were damaged.
    pub fn open(
        options: Options,
        received: &Path,
        info: &SnapshotInfo,
    ) -> Result<ReceivedSnapshot, Error> {
        verify_files(received, info)?;
        // The sender's files may be damaged. Loading the index reads all records, so only the other rows
        // are read here.
        let copy = Db::open_read_only(received).map_err(damaged)?;
        let before_records = copy.verify_checksums(&[], Some(&[RECORDS]));
        let after_records = copy.verify_checksums(&[RECORDS + 1], None);
        before_records.and(after_records).map_err(damaged)?;
        check_format(&copy)?;
        drop(copy);
        directory::sync_dir(received)?;
        let dir = options.dir.clone();
        let number = directory::adopt(&dir, received)?;
        let database = directory::database_path(&dir, number);
        let opened = open_database(options, database.clone()).map_err(|error| match &error {
            Error::Rocks(cause) if is_damage(cause) => damaged(error),
            _ => error,
        });
        let opened = opened.inspect_err(|_| directory::remove(&database))?;
        let received = ReceivedSnapshot {
            dir,
            number,
            opened: Some(opened),
        };
        received.check(info)?;
        Ok(received)
    }

    fn check(&self, info: &SnapshotInfo) -> Result<(), Error> {
        let Some((store, _)) = &self.opened else {
            return Ok(());
        };
        let applied = store.applied()?.unwrap_or_default();
        if store.revision() != info.revision || applied != info.applied {
            return Err(Error::corrupt(
                "the snapshot has another revision or applied position than its description",
            ));
        }
        Ok(())
    }

    /// Makes the received store the current one. The old store can still be read through its handles, and
    /// the caller must call [`Store::retire`] on it. After a crash at any point, either the old or the new
    /// store is the current one.
    pub fn install(mut self) -> Result<(Store, Writer), Error> {
        // Take the store out of `self` first, so that `drop` does not remove its files. The received store
        // may already be the current one even if `set_current` returns an error.
        let opened = self.opened.take().ok_or(Error::Failed)?;
        directory::set_current(&self.dir, self.number)?;
        Ok(opened)
    }
}

impl Drop for ReceivedSnapshot {
    fn drop(&mut self) {
        if let Some((store, _)) = &self.opened {
            store.retire();
        }
    }
}

impl fmt::Debug for ReceivedSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReceivedSnapshot")
            .field("dir", &self.dir)
            .field("number", &self.number)
            .finish_non_exhaustive()
    }
}

/// Reads all files that [`Store::snapshot_to`] has put into `dir`.
///
/// Errors: `Corrupt` if they are damaged.
pub fn verify_snapshot(dir: &Path) -> Result<(), Error> {
    let copy = Db::open_read_only(dir).map_err(damaged)?;
    copy.verify_checksums(&[], None).map_err(damaged)
}

fn damaged(error: Error) -> Error {
    Error::corrupt(format!("the snapshot is damaged: {error}"))
}

/// Compares the files with the sender's description, and makes them durable.
fn verify_files(received: &Path, info: &SnapshotInfo) -> Result<(), Error> {
    let mut names = Vec::new();
    for entry in fs::read_dir(received)? {
        names.push(entry?.file_name().into_string().unwrap_or_default());
    }
    if let Some(unlisted) = names
        .iter()
        .find(|name| !info.files.iter().any(|f| f.name == **name))
    {
        return Err(Error::corrupt(format!(
            "the snapshot has a file {unlisted:?} that its description does not list"
        )));
    }
    for file in &info.files {
        if !names.contains(&file.name) {
            return Err(Error::corrupt(format!(
                "the file {:?} of the snapshot is missing",
                file.name
            )));
        }
        let opened = File::open(received.join(&file.name))?;
        let size = opened.metadata()?.len();
        if size != file.size {
            return Err(Error::corrupt(format!(
                "the file {:?} of the snapshot has {size} bytes instead of {}",
                file.name, file.size
            )));
        }
        opened.sync_all()?;
    }
    Ok(())
}

/// Whether a file belongs to the snapshot. The lock file and the log file that RocksDB leaves when it
/// opens the copy do not belong to it.
fn is_snapshot_file(name: &str) -> bool {
    name == "CURRENT" || name.starts_with("MANIFEST-") || name.ends_with(".sst")
}
