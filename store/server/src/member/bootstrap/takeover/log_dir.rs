//! Finds out whether the log of a member moves when the import renames the directory `member`.

use std::fs;
use std::path::{Path, PathBuf};

use super::IMPORTING_SUFFIX;
use crate::data_dir::WAL;

/// Where the log is, before and after the import.
pub enum Log {
    /// At this path below `member`, with which it swaps.
    Inside(PathBuf),
    /// The new log is built in a subdirectory, and then takes the place of etcd's log.
    Outside(PathBuf),
}

impl Log {
    /// `given` is the path of `member` in the flags, and `real` the same without links.
    pub fn of(wal_dir: Option<&Path>, given: &Path, real: &Path) -> Log {
        let Some(dir) = wal_dir else {
            return Log::Inside(WAL.into());
        };
        let is_member =
            |dir: &&Path| *dir == given || fs::canonicalize(dir).is_ok_and(|dir| dir == real);
        let below_member = |dir: &Path| {
            let member = dir.ancestors().find(is_member)?;
            Some(dir.strip_prefix(member).ok()?.to_owned())
        };
        let inside = below_member(dir).or_else(|| below_member(&fs::canonicalize(dir).ok()?));
        inside.map_or_else(|| Log::Outside(dir.to_owned()), Log::Inside)
    }

    pub fn dir(&self, member: &Path) -> PathBuf {
        match self {
            Log::Inside(path) => member.join(path),
            Log::Outside(dir) => dir.clone(),
        }
    }

    /// Where the new log is built. `importing` is the new directory of the member.
    pub fn new_dir(&self, importing: &Path) -> PathBuf {
        match self {
            Log::Inside(path) => importing.join(path),
            Log::Outside(dir) => dir.join(IMPORTING_SUFFIX),
        }
    }
}
