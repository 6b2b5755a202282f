//! The data directory. It is private to its owner, and only one process can use it at a time.
//!
//! The server sets the mode of a directory only when it creates it. A volume may belong to another user and be shared
//! with a group (`fsGroup` in Kubernetes); then the server has no permission to change the mode.

pub mod etcd_guard;
pub mod foreign_data;
mod log_place;
pub mod new_dir;
pub mod revisions;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::Context as _;
use rustix::fs::{AtFlags, CWD, FlockOperation, StatxFlags, flock, statx};

pub use self::log_place::{LOG_DIR_FILE, LOG_OWNER_FILE};

/// Mode of new directories: only the owner may read the keys and the hashes of passwords.
pub const MODE: u32 = 0o700;
/// The permission bits of a mode.
const PERMISSIONS: u32 = 0o777;

/// Directory names: `MEMBER` is in the data directory; `WAL` and `STORE` are in `MEMBER`.
pub const MEMBER: &str = "member";
pub const WAL: &str = "wal";
pub const STORE: &str = "store";

/// Why a directory with the mark of a forced removal is kept, and what to do with it.
pub const SPLIT_OFF: &str = "another member was forced to continue alone, and may lack writes of this one; \
    save them with `mainstay snapshot save FILE --data-dir DIR`, then delete this data to join again";

const LOCK: &str = "lock";
/// File in `MEMBER`: see [`mainstay_wal::MarkOptions`].
pub const LOG_MARK: &str = "log-mark";

#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    #[error("data directory {path}")]
    Io { path: PathBuf, source: io::Error },
    #[error("cannot sync the directory {path}")]
    Sync { path: PathBuf, source: io::Error },
    #[error("data directory {path} is in use by another process")]
    InUse { path: PathBuf },
    #[error(
        "the log of this member is in {actual}, not in {given}: start with --wal-dir={actual}, or move the log files"
    )]
    OtherLogDir { actual: PathBuf, given: PathBuf },
    #[error(
        "this data directory is a copy, and the log in {log} belongs to its original, {original}. Copy the log too, and name the \
         copy in --wal-dir. If the original is no longer used, delete or rename it"
    )]
    LogOfOriginal { log: PathBuf, original: PathBuf },
}

/// The files and directories of a member:
///
/// ```text
/// <data-dir>/member/identity   ids of the member and its cluster
/// <data-dir>/member/lock       locked while a process uses the directory
/// <data-dir>/member/log-mark   which log belongs to this member, and how far it was durable
/// <data-dir>/member/snap       a file that keeps etcd from starting here
/// <data-dir>/member/wal/       the raft log, unless `--wal-dir` is set
/// <data-dir>/member/wal-dir    a file that contains the log's path, if `--wal-dir` is set
/// <data-dir>/member/store/     RocksDB and the checkpoint of the index
/// <data-dir>/member/transfer/  temporary files of snapshots; emptied at each start
/// ```
#[derive(Debug)]
pub struct DataDir {
    pub member: PathBuf,
    pub wal: PathBuf,
    has_wal_flag: bool,
    pub log_mark: PathBuf,
    pub store: PathBuf,
    pub transfer: PathBuf,
    /// Locked until it is dropped.
    _lock: File,
    /// The same for the directory of `--wal-dir`, which a copy of the data directory may name too.
    log_lock: OnceLock<File>,
}

impl DataDir {
    /// Locks the directory. Changes nothing in the directory of an existing member.
    pub fn open(data_dir: &Path, wal_dir: Option<&Path>) -> Result<DataDir, DataDirError> {
        let member = data_dir.join(MEMBER);
        create_private(data_dir)?;
        create_private(&member)?;
        let lock = lock(data_dir, &member.join(LOCK))?;
        let wal = wal_dir.map_or_else(|| member.join(WAL), Path::to_path_buf);
        log_place::check(&member, &wal)?;
        let dir = DataDir {
            wal,
            has_wal_flag: wal_dir.is_some(),
            log_mark: member.join(LOG_MARK),
            store: member.join(STORE),
            transfer: member.join("transfer"),
            member,
            _lock: lock,
            log_lock: OnceLock::new(),
        };
        dir.lock_log()?;
        Ok(dir)
    }

    fn lock_log(&self) -> Result<(), DataDirError> {
        if self.has_wal_flag && self.log_lock.get().is_none() && self.wal.is_dir() {
            let file = File::open(&self.wal).map_err(io_error(&self.wal))?;
            let locked = lock_file(file, &self.wal)?;
            self.log_lock.get_or_init(|| locked);
        }
        Ok(())
    }

    /// Whether the log lies outside the data directory, where it was at the last start. If this directory is a copy, the log is
    /// that of its original.
    pub fn may_share_log(&self) -> bool {
        log_place::is_recorded_outside(&self.member, &self.wal)
    }

    /// Deletes the member's directory if it contains nothing but the lock and an empty folder for the log.
    pub fn remove_if_empty(self) -> io::Result<()> {
        let is_empty = |dir: &Path| {
            dir.read_dir()
                .is_ok_and(|mut entries| entries.next().is_none())
        };
        if !self.has_wal_flag && is_empty(&self.wal) && self.member.read_dir()?.count() == 2 {
            fs::remove_dir(&self.wal)?;
        }
        if self.member.read_dir()?.count() == 1 && !self.member.is_symlink() {
            fs::remove_file(self.member.join(LOCK))?;
            fs::remove_dir(&self.member)?;
        }
        Ok(())
    }

    /// Creates the missing directories and removes temporary files. Call this only after the data was
    /// checked.
    pub fn prepare(&self) -> Result<(), DataDirError> {
        if let Err(source) = fs::remove_dir_all(&self.transfer)
            && source.kind() != io::ErrorKind::NotFound
        {
            return Err(DataDirError::Io {
                path: self.transfer.clone(),
                source,
            });
        }
        for dir in [&self.wal, &self.store, &self.transfer] {
            create_private(dir)?;
        }
        self.lock_log()?;
        etcd_guard::place(&self.member);
        log_place::record(&self.member, self.has_wal_flag.then_some(&self.wal))
    }
}

/// Creates the directory if it is missing, and syncs its parent. An existing directory keeps its mode; if its
/// permissions differ from `MODE`, a warning is logged, as in etcd.
fn create_private(path: &Path) -> Result<(), DataDirError> {
    let to_error = io_error(path);
    match fs::metadata(path) {
        Ok(found) => {
            let mode = found.permissions().mode();
            if mode & PERMISSIONS != MODE {
                tracing::warn!(
                    path = %path.display(),
                    mode = format!("{:o}", mode & 0o7777),
                    recommended = format!("{MODE:o}"),
                    "other users may have access to the data"
                );
            }
            return Ok(());
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(to_error(error)),
    }
    let mut builder = fs::DirBuilder::new();
    let made = builder.recursive(true).mode(MODE).create(path);
    made.map_err(to_error)?;
    sync_parent(path)
}

fn io_error(path: &Path) -> impl Fn(io::Error) -> DataDirError {
    move |source| DataDirError::Io {
        path: path.to_owned(),
        source,
    }
}

fn lock(data_dir: &Path, path: &Path) -> Result<File, DataDirError> {
    let to_error = io_error(path);
    let open = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path);
    // If the file belongs to another user and is not writable, open it for reading: that is enough for `flock`.
    let file = match open {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => File::open(path),
        open => open,
    };
    lock_file(file.map_err(to_error)?, data_dir)
}

/// `file` stands for the directory `dir`.
fn lock_file(file: File, dir: &Path) -> Result<File, DataDirError> {
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(DataDirError::InUse {
            path: dir.to_owned(),
        }),
        Err(error) => Err(io_error(dir)(error.into())),
    }
}

/// The parent directory of a path; `.` if the path has only one component.
pub fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

/// `None` if the path does not exist, or the kernel does not tell.
fn mount_id(path: &Path) -> Option<u64> {
    let found = statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::MNT_ID);
    found.ok().map(|found| found.stx_mnt_id)
}

/// The root directory does not count as one.
pub fn is_mount_point(path: &Path) -> bool {
    let above = match path.file_name() {
        Some(_) => parent(path).join("."),
        None => path.join(".."),
    };
    let ids = mount_id(path).zip(mount_id(&above));
    ids.is_some_and(|(own, of_parent)| own != of_parent)
}

/// Whether the path is, or would be created, on another mount than `/`. In a container, only such files outlive the container.
pub fn is_on_volume(path: &Path) -> bool {
    let existing = path.ancestors().find_map(|dir| mount_id(&dir.join(".")));
    existing != mount_id(Path::new("/"))
}

/// Makes the file names in a directory durable.
pub fn sync(dir: &Path) -> anyhow::Result<()> {
    let synced = File::open(dir).and_then(|dir| dir.sync_all());
    synced.with_context(|| dir.display().to_string())
}

/// Makes the name of a new or renamed file durable. Does nothing if the parent directory is writable but not readable,
/// because such a directory cannot be synced.
pub fn sync_parent(path: &Path) -> Result<(), DataDirError> {
    let dir = parent(path);
    let synced = match File::open(dir) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(()),
        opened => opened.and_then(|dir| dir.sync_all()),
    };
    synced.map_err(|source| DataDirError::Sync {
        path: dir.to_owned(),
        source,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_is_private_and_locked() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.etcd");
        let first = DataDir::open(&path, None).unwrap();
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, MODE);
        assert!(matches!(
            DataDir::open(&path, None),
            Err(DataDirError::InUse { .. })
        ));
        drop(first);
        DataDir::open(&path, None).unwrap();
    }

    #[test]
    fn an_existing_directory_keeps_its_mode() {
        let dir = tempfile::tempdir().unwrap();
        for mode in [0o2775, 0o755, 0o1777] {
            fs::set_permissions(dir.path(), fs::Permissions::from_mode(mode)).unwrap();
            DataDir::open(dir.path(), None).unwrap();
            let found = fs::metadata(dir.path()).unwrap().permissions().mode();
            assert_eq!(found & 0o7777, mode);
            let member = fs::metadata(dir.path().join(MEMBER)).unwrap();
            assert_eq!(member.permissions().mode() & PERMISSIONS, MODE);
        }
    }

    #[test]
    fn two_data_directories_do_not_use_one_log_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let open = |name| DataDir::open(&dir.path().join(name), Some(&dir.path().join("log")));
        let original = open("original").unwrap();
        original.prepare().unwrap();
        assert!(matches!(open("copy"), Err(DataDirError::InUse { .. })));
        drop(original);
        open("copy").unwrap();
    }

    #[test]
    fn a_copy_gets_the_log_only_when_its_original_is_gone() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let open = |data, log| DataDir::open(&path(data), Some(&path(log)));
        open("original", "log").unwrap().prepare().unwrap();
        fs::create_dir_all(path("copy/member")).unwrap();
        for name in [LOG_DIR_FILE, LOG_OWNER_FILE] {
            let [from, to] = ["original/member", "copy/member"].map(|it| path(it).join(name));
            fs::copy(from, to).unwrap();
        }
        assert!(matches!(
            open("copy", "log"),
            Err(DataDirError::LogOfOriginal { .. })
        ));
        open("copy", "copied-log").unwrap();
        open("original", "log").unwrap();
        fs::rename(path("original"), path("old")).unwrap();
        open("copy", "log").unwrap();
    }

    #[test]
    fn a_member_does_not_start_without_its_log() {
        let dir = tempfile::tempdir().unwrap();
        let (data, log_dir) = (dir.path().join("data"), dir.path().join("log"));
        let segment = "0000000000000001.wal";
        let first = DataDir::open(&data, Some(&log_dir)).unwrap();
        assert!(!log_dir.exists());
        first.prepare().unwrap();
        drop(first);
        fs::write(log_dir.join(segment), "x").unwrap();
        for given in [None, Some(dir.path().join("other"))] {
            let error = DataDir::open(&data, given.as_deref())
                .map(drop)
                .unwrap_err();
            let advice = format!("--wal-dir={}", log_dir.display());
            assert!(error.to_string().contains(&advice), "{error}");
        }
        drop(DataDir::open(&data, Some(&log_dir)).unwrap());
        // After the log was moved by hand, it is found in its new directory.
        let default_dir = data.join("member/wal");
        fs::create_dir(&default_dir).unwrap();
        fs::rename(log_dir.join(segment), default_dir.join(segment)).unwrap();
        drop(DataDir::open(&data, None).unwrap());
        assert!(DataDir::open(&data, Some(&log_dir)).is_err());
    }
}
