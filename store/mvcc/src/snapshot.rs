//! Creates a snapshot of the store for another member, and installs a received one.

use std::{
    fmt,
    fs::{self, File},
    io::Read,
    path::{Path, PathBuf},
};

use bytes::Bytes;

use crate::{
    Error, Options, Store, Writer,
    check::check_format,
    db::Db,
    directory,
    open::open_database,
    schema::{APPLIED, STATE},
    state::State,
    store::Inner,
};

/// Bytes read at a time when the checksum of a file is computed.
const READ_BYTES: usize = 256 * 1024;

/// A file of a snapshot; the name is without a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotFile {
    pub name: String,
    pub size: u64,
    pub crc32c: u32,
}

/// Description of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotInfo {
    /// The applied position of the last commit in the snapshot.
    pub applied: Bytes,
    pub revision: i64,
    pub files: Vec<SnapshotFile>,
}

/// Flushes the store and links or copies its files into `dir`. Reads all files to compute their checksums.
/// Also verifies them, so that the sender finds damage before the receiver does. This work takes time, so
/// do not call this function on a thread that other tasks need.
///
/// Errors: `Corrupt` if this store is damaged.
pub(crate) fn snapshot_to(inner: &Inner, dir: &Path) -> Result<SnapshotInfo, Error> {
    inner.db.copy_to(dir)?;
    let copy = open_verified(dir)?;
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
        let (size, crc32c) = size_and_checksum(&entry.path())?;
        files.push(SnapshotFile { name, size, crc32c });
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
    /// damaged. This function reads all files, so do not call it on a thread that other tasks need.
    ///
    /// Errors: `Corrupt` if a file is missing, is not listed or differs from `info`, or if the
    /// sender's own files were damaged.
    pub fn open(
        options: Options,
        received: &Path,
        info: &SnapshotInfo,
    ) -> Result<ReceivedSnapshot, Error> {
        verify_files(received, info)?;
        // The checksums above also match if the sender's files were already damaged.
        check_format(&open_verified(received)?)?;
        directory::sync_dir(received)?;
        let dir = options.dir.clone();
        let number = directory::adopt(&dir, received)?;
        let database = directory::database_path(&dir, number);
        let opened = open_database(options, database.clone());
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

/// Opens a copy read-only and reads all of it to find damage.
fn open_verified(dir: &Path) -> Result<Db, Error> {
    let read = || {
        let db = Db::open_read_only(dir)?;
        db.verify_checksums()?;
        Ok(db)
    };
    read().map_err(|error: Error| Error::corrupt(format!("the snapshot is damaged: {error}")))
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
        let path = received.join(&file.name);
        let found = size_and_checksum(&path)?;
        if found != (file.size, file.crc32c) {
            return Err(Error::corrupt(format!(
                "file {:?} of the snapshot: expected size and checksum {:?}, found {found:?}",
                file.name,
                (file.size, file.crc32c),
            )));
        }
        File::open(&path)?.sync_all()?;
    }
    Ok(())
}

/// Whether a file belongs to the snapshot. The lock file and the log file that RocksDB leaves when it
/// opens the copy do not belong to it.
fn is_snapshot_file(name: &str) -> bool {
    name == "CURRENT" || name.starts_with("MANIFEST-") || name.ends_with(".sst")
}

fn size_and_checksum(path: &Path) -> Result<(u64, u32), Error> {
    let mut file = File::open(path)?;
    let mut buffer = vec![0; READ_BYTES];
    let (mut size, mut crc) = (0, 0);
    loop {
        let read = file.read(&mut buffer)?;
        let Some(bytes) = buffer.get(..read).filter(|bytes| !bytes.is_empty()) else {
            return Ok((size, crc));
        };
        size += read as u64;
        crc = crc32c::crc32c_append(crc, bytes);
    }
}
