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
    let (applied, revision) = position(&copy)?;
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
        revision,
        files,
    })
}

/// The applied position and the revision.
fn position(copy: &Db) -> Result<(Bytes, i64), Error> {
    let state = copy
        .get(STATE)?
        .map(|row| State::decode(&row))
        .transpose()?;
    Ok((
        copy.get(APPLIED)?.unwrap_or_default(),
        state.unwrap_or_default().revision,
    ))
}

/// A received store, verified beside the current one. If this value is dropped before
/// [`ReceivedSnapshot::install`], the received store is removed.
pub struct ReceivedSnapshot {
    dir: PathBuf,
    number: u64,
    database: Option<Received>,
}

enum Received {
    Open(Store, Box<Writer>),
    /// Its index is loaded only after that of the store that it replaces is freed.
    Closed {
        options: Options,
        replaces: Store,
    },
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
        ReceivedSnapshot::open_beside(None, options, received, info)
    }

    /// Like [`ReceivedSnapshot::open`]. If the memory may not hold a second index, only the installation opens the store.
    pub fn open_beside(
        current: Option<Store>,
        options: Options,
        received: &Path,
        info: &SnapshotInfo,
    ) -> Result<ReceivedSnapshot, Error> {
        let in_the_way = current.filter(|current| {
            let stores = current.inner().database().stores().into_iter();
            stores
                .map(|store| store.shared.read().index.bytes())
                .sum::<u64>()
                > options.doubled_index_bytes_max
        });
        verify_files(received, info)?;
        // The sender's files may be damaged. Loading the index reads all records, so then only the other rows
        // are read here.
        let copy = Db::open_read_only(received).map_err(damaged)?;
        let before_records = copy.verify_checksums(&[], Some(&[RECORDS]));
        let rest = copy.verify_checksums(&[RECORDS + u8::from(in_the_way.is_none())], None);
        before_records.and(rest).map_err(damaged)?;
        check_format(&copy)?;
        if position(&copy)? != (info.applied.clone(), info.revision) {
            return Err(Error::corrupt(
                "the snapshot has another revision or applied position than its description",
            ));
        }
        drop(copy);
        directory::sync_dir(received)?;
        let dir = options.dir.clone();
        let number = directory::adopt(&dir, received)?;
        let database = match in_the_way {
            Some(replaces) => Received::Closed { options, replaces },
            None => {
                let path = directory::database_path(&dir, number);
                let opened = open_database(options, path.clone()).map_err(|error| match &error {
                    Error::Rocks(cause) if is_damage(cause) => damaged(error),
                    _ => error,
                });
                let (store, writer) = opened.inspect_err(|_| directory::remove(&path))?;
                Received::Open(store, Box::new(writer))
            }
        };
        Ok(ReceivedSnapshot {
            dir,
            number,
            database: Some(database),
        })
    }

    /// Makes the received store the current one. The caller must call [`Store::retire`] on the old store, which can still
    /// be read unless its index was in the way. After a crash at any point, either the old or the new
    /// store is the current one.
    pub fn install(mut self) -> Result<(Store, Writer), Error> {
        // Take the store out of `self` first, so that `drop` does not remove its files. The received store
        // may already be the current one even if `set_current` returns an error.
        let database = self.database.take().ok_or(Error::Failed)?;
        directory::set_current(&self.dir, self.number)?;
        match database {
            Received::Open(store, writer) => Ok((store, *writer)),
            Received::Closed { options, replaces } => {
                replaces.release_indexes();
                open_database(options, directory::database_path(&self.dir, self.number))
            }
        }
    }
}

impl Drop for ReceivedSnapshot {
    fn drop(&mut self) {
        match &self.database {
            Some(Received::Open(store, _)) => store.retire(),
            Some(Received::Closed { .. }) => {
                directory::remove(&directory::database_path(&self.dir, self.number))
            }
            None => {}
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
