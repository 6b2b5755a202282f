//! The file of a backup. A new one is private, and gets its name only when it is complete.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use mainstay_apply::DEFAULT_STORE_NAME;
use tempfile::NamedTempFile;

use crate::data_dir;

const PART_SUFFIX: &str = ".part";
const RANDOM_CHARACTERS: usize = 6;

pub fn open(path: &Path) -> Result<File> {
    File::open(path).with_context(|| path.display().to_string())
}

/// A backup that is being written, in the file `NAME.RANDOM.part`. Each run has a file of its own, so that runs with the same
/// name can overlap. Only the owner can read it, and it is removed when this value is dropped.
pub struct NewBackup {
    part: NamedTempFile,
    destination: PathBuf,
}

impl NewBackup {
    pub fn create(destination: &Path) -> Result<NewBackup> {
        let name = destination.file_name();
        let name = name.with_context(|| format!("{} is no file", destination.display()))?;
        let mut prefix = name.to_owned();
        prefix.push(".");
        let dir = data_dir::parent(destination);
        if let Err(error) = remove_abandoned_parts(dir, &prefix)
            && error.kind() != io::ErrorKind::NotFound
        {
            eprintln!("warning: cannot remove incomplete backups from {dir:?}: {error}");
        }
        let part = tempfile::Builder::new()
            .prefix(&prefix)
            .rand_bytes(RANDOM_CHARACTERS)
            .suffix(PART_SUFFIX)
            .tempfile_in(dir)
            .with_context(|| destination.display().to_string())?;
        // The lock shows other runs that this one is alive. If the file system has no locks, they remove nothing.
        let _ = part.as_file().try_lock();
        Ok(NewBackup {
            part,
            destination: destination.to_owned(),
        })
    }

    /// Gives the complete backup another name in the same directory.
    pub fn named(self, destination: PathBuf) -> NewBackup {
        NewBackup {
            destination,
            ..self
        }
    }

    pub fn file(&self) -> &File {
        self.part.as_file()
    }

    pub fn path(&self) -> &Path {
        self.part.path()
    }

    /// Gives the complete backup its name, and reports it. `version` is that of the server, or empty.
    pub fn finish(self, version: &str) -> Result<()> {
        let saved = self.rename()?;
        println!("Snapshot saved at {}", saved.display());
        if !version.is_empty() {
            println!("Server version {version}");
        }
        warn_about_standbys(&saved)?;
        warn_about_argon2id_users(&saved)
    }

    fn rename(self) -> Result<PathBuf> {
        let renamed = self.part.persist(&self.destination);
        renamed.with_context(|| self.destination.display().to_string())?;
        // Without this, a power cut could undo the rename.
        data_dir::sync_parent(&self.destination)?;
        Ok(self.destination)
    }
}

/// Removes the files that killed runs have left. Otherwise they could fill the disk.
fn remove_abandoned_parts(dir: &Path, prefix: &OsStr) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let is_part = name
            .as_encoded_bytes()
            .strip_prefix(prefix.as_encoded_bytes())
            .and_then(|rest| rest.strip_suffix(PART_SUFFIX.as_bytes()))
            .is_some_and(|random| {
                random.len() == RANDOM_CHARACTERS && random.iter().all(u8::is_ascii_alphanumeric)
            });
        if is_part && entry.file_type()?.is_file() && File::open(entry.path())?.try_lock().is_ok() {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// A backup job that nobody has changed after a migration saves the same old data every day.
pub fn warn_about_standbys(path: &Path) -> Result<()> {
    for name in mainstay_snapshot::standbys(open(path)?)? {
        let what = if name == DEFAULT_STORE_NAME {
            "this backup".to_owned()
        } else {
            format!("the store {name:?}")
        };
        eprintln!(
            "warning: {what} was saved from a standby, so the copy that serves may have later writes"
        );
    }
    Ok(())
}

/// Warns about users that would be unable to log in if this backup were restored into etcd.
fn warn_about_argon2id_users(path: &Path) -> Result<()> {
    let users = mainstay_snapshot::auth(File::open(path)?)?.users_without_bcrypt_hash();
    if !users.is_empty() {
        eprintln!(
            "warning: etcd cannot verify the passwords of {}, because they are hashed with Argon2id; before \
             the next backup, start the members with --password-hash=bcrypt and set these passwords again",
            users.join(", ")
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    fn begin(destination: &Path, content: &str) -> NewBackup {
        let backup = NewBackup::create(destination).unwrap();
        backup.file().write_all(content.as_bytes()).unwrap();
        backup
    }

    fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).unwrap();
        let mut names =
            Vec::from_iter(entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()));
        names.sort();
        names
    }

    #[test]
    fn a_backup_is_not_written_through_an_existing_link() {
        let dir = tempfile::tempdir().unwrap();
        let other_file = dir.path().join("other");
        fs::write(&other_file, "content").unwrap();
        for name in ["backup", "backup.part", "backup.abcdef.part"] {
            symlink(&other_file, dir.path().join(name)).unwrap();
        }
        let saved = begin(&dir.path().join("backup"), "new").rename().unwrap();
        assert_eq!(fs::read_to_string(&other_file).unwrap(), "content");
        assert_eq!(
            saved.metadata().unwrap().permissions().mode() & 0o777,
            0o600
        );
    }

    #[test]
    fn overlapping_runs_leave_only_a_complete_backup() {
        let dir = tempfile::tempdir().unwrap();
        let destination = dir.path().join("backup");
        let slow = begin(&destination, "complete");
        drop(begin(&destination, "failed at once"));
        let cut = begin(&destination, "half");
        slow.rename().unwrap();
        drop(cut);
        assert_eq!(fs::read_to_string(&destination).unwrap(), "complete");
        assert_eq!(names(dir.path()), ["backup"]);
    }

    #[test]
    fn only_the_parts_of_killed_runs_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let others = ["backup.1.abcdef.part", "backup.abcdef", "other.abcdef.part"];
        for name in others.iter().chain(&["backup.abcdef.part"]) {
            fs::write(dir.path().join(name), "half").unwrap();
        }
        drop(begin(&dir.path().join("backup"), "half"));
        assert_eq!(names(dir.path()), others);
    }
}
