//! The record of where a member with `--wal-dir` has its log. It keeps a member from starting without its log, and a copy of the
//! data directory from writing to the log of its original.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::foreign_data::is_own_segment;
use super::{DataDirError, WAL, io_error, parent};

/// File in the member's directory with the path of the log directory, if `--wal-dir` is set.
pub const LOG_DIR_FILE: &str = "wal-dir";
/// File beside [`LOG_DIR_FILE`] with the path of the member's directory itself. In a copy, it names the original.
pub const LOG_OWNER_FILE: &str = "wal-dir-owner";

/// `wal` is the value of `--wal-dir`. `None` removes the record.
pub(super) fn record(member: &Path, wal: Option<&Path>) -> Result<(), DataDirError> {
    save_path(&member.join(LOG_OWNER_FILE), wal.and(Some(member)))?;
    save_path(&member.join(LOG_DIR_FILE), wal)
}

/// Fails if the log of `member` is in another directory than `wal`, or if `member` is a copy of a directory that still has its
/// log in `wal`.
pub(super) fn check(member: &Path, wal: &Path) -> Result<(), DataDirError> {
    if let Some(actual) = find_other_log(member, wal) {
        let given = wal.to_owned();
        return Err(DataDirError::OtherLogDir { actual, given });
    }
    let is_other = |owner: &PathBuf| member.canonicalize().is_ok_and(|own| own != *owner);
    let owner = saved_path(&member.join(LOG_OWNER_FILE));
    match owner.filter(|owner| is_other(owner) && is_recorded(owner, wal)) {
        Some(owner) => Err(DataDirError::LogOfOriginal {
            log: wal.to_owned(),
            original: parent(&owner).to_owned(),
        }),
        None => Ok(()),
    }
}

/// Whether `member` has recorded `wal`, and `wal` lies outside its data directory.
pub(super) fn is_recorded_outside(member: &Path, wal: &Path) -> bool {
    match (wal.canonicalize(), parent(member).canonicalize()) {
        (Ok(log), Ok(data)) => is_recorded(member, wal) && !log.starts_with(data),
        _ => false,
    }
}

fn is_recorded(member: &Path, wal: &Path) -> bool {
    let recorded = saved_path(&member.join(LOG_DIR_FILE));
    recorded.is_some_and(|log| wal.canonicalize().is_ok_and(|given| given == log))
}

fn find_other_log(member: &Path, wal: &Path) -> Option<PathBuf> {
    if has_log(wal) {
        return None;
    }
    let configured = fs::read_to_string(member.join(LOG_DIR_FILE)).map(PathBuf::from);
    let mut candidates = [member.join(WAL)].into_iter().chain(configured);
    candidates.find(|dir| dir != wal && has_log(dir))
}

fn has_log(dir: &Path) -> bool {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut names = entries.map(|entry| entry.file_name());
    names.any(|name| is_own_segment(&name.to_string_lossy()))
}

/// The directory that [`save_path`] has written into this file, if both exist.
fn saved_path(file: &Path) -> Option<PathBuf> {
    fs::read_to_string(file).and_then(fs::canonicalize).ok()
}

/// Writes the absolute path of `dir` into the file at `path`. `None` removes the file.
fn save_path(path: &Path, dir: Option<&Path>) -> Result<(), DataDirError> {
    let saved: io::Result<()> = match dir {
        Some(dir) => std::path::absolute(dir).and_then(|dir| {
            let text = dir.as_os_str().as_encoded_bytes();
            match fs::read(path) {
                Ok(old_text) if old_text == text => Ok(()),
                _ => fs::write(path, text),
            }
        }),
        None => mainstay_durable::remove(path),
    };
    saved.map_err(io_error(path))
}
