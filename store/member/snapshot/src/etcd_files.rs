//! Opens the files of an etcd member as etcd does when it starts.

use std::fs::File;
use std::path::{Path, PathBuf};

use mainstay_apply::LogPosition;

use crate::etcd_log::{LogTail, read_log_tail};
use crate::{Error, Origin, origin};

#[derive(Debug)]
pub struct EtcdFiles {
    pub database: File,
    /// The last entry that the database has.
    pub applied: LogPosition,
    /// The entries after it.
    pub tail: LogTail,
    pub(crate) snap_dir: PathBuf,
    pub(crate) log_dir: PathBuf,
}

impl EtcdFiles {
    /// `main_database` is the file `db` in `snap_dir`.
    pub fn open(main_database: &File, snap_dir: &Path, log_dir: &Path) -> Result<EtcdFiles, Error> {
        let database = newest_database(main_database, snap_dir, log_dir)?;
        let Origin { index, term, .. } = origin(database.try_clone()?)?;
        let tail = read_log_tail(log_dir, index)?;
        // etcd 3.4 has the term only in its log, and does not update the row of a newer backup.
        let in_log = tail
            .term_before
            .filter(|_| term == 0 || index <= tail.commit);
        let term = in_log.unwrap_or(term);
        Ok(EtcdFiles {
            database,
            applied: LogPosition { term, index },
            tail,
            snap_dir: snap_dir.to_owned(),
            log_dir: log_dir.to_owned(),
        })
    }

    /// Whether a restore has written these files, and no leader has added an entry. Only a restore takes a snapshot in
    /// the first term.
    pub fn are_just_restored(&self) -> bool {
        let restored_at = LogPosition {
            term: 1,
            index: self.applied.index,
        };
        self.tail.entries.is_empty() && self.tail.snapshots.last() == Some(&restored_at)
    }
}

/// If etcd was killed after it had accepted a snapshot of the leader, that snapshot is a second, newer database.
fn newest_database(main: &File, snap_dir: &Path, log_dir: &Path) -> Result<File, Error> {
    let snapshots = read_log_tail(log_dir, u64::MAX)?.snapshots;
    let index = snapshots.last().map_or(0, |at| at.index);
    let received = snap_dir.join(format!("{index:016x}.snap.db"));
    if index > origin(main.try_clone()?)?.index && received.try_exists()? {
        return File::open(&received).map_err(|error| Error::unreadable(&received, &error));
    }
    Ok(main.try_clone()?)
}
