//! Rotates a log file when it is full, like the lumberjack package in etcd.
//!
//! `etcd.log` is renamed to `etcd-2026-11-26T18-30-00.000.log`, with the current time, and a new file is created. If
//! the configuration says so, a separate thread compresses old files, and deletes those that exceed the limit for their
//! age or number.
//!
//! The crates `file-rotate`, `flexi_logger` and `logroller` are not used: they give the old files other names, which
//! log collectors for etcd do not find.

mod backups;

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};

use jiff::{SignedDuration, Timestamp};
use rustix::fs::{Gid, Mode, Uid, fchmod, fchown};

use crate::settings::Rotation;
use backups::Backups;

/// Mode of a new log file, as in lumberjack. After a rotation the new file has the mode of the old one.
const MODE: u32 = 0o600;
const DIRECTORY_MODE: u32 = 0o755;

/// A log file that rotates.
pub struct RotatingFile {
    path: PathBuf,
    file: File,
    bytes: u64,
    max_bytes: u64,
    backups: Backups,
    /// Wakes the thread that compresses and deletes old files.
    wake_cleaner: SyncSender<()>,
}

impl RotatingFile {
    /// Opens or creates the file, and starts cleaning up old files.
    pub fn open(path: &Path, rotation: &Rotation) -> io::Result<RotatingFile> {
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(DIRECTORY_MODE);
        builder.create(path.parent().unwrap_or(path))?;
        let file = open_to_append(path)?;
        let bytes = file.metadata()?.len();
        let backups = Backups::new(path, rotation.clone());
        let wake_cleaner = start_cleaning(backups.clone())?;
        let rotating = RotatingFile {
            path: path.to_owned(),
            file,
            bytes,
            max_bytes: rotation.max_bytes,
            backups,
            wake_cleaner,
        };
        rotating.wake();
        Ok(rotating)
    }

    /// Wakes the cleaning thread. If the channel is full, the thread will run again anyway, so the error is ignored.
    fn wake(&self) {
        let _ = self.wake_cleaner.try_send(());
    }

    fn rotate(&mut self, now: Timestamp) -> io::Result<()> {
        let old_metadata = self.file.metadata()?;
        let mut backup = self.backups.path_at(now);
        // Do not replace existing files: there may be two rotations in the same millisecond.
        for millis in 1.. {
            if !backup.exists() {
                break;
            }
            backup = self
                .backups
                .path_at(now + SignedDuration::from_millis(millis));
        }
        match fs::rename(&self.path, backup) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            // If the file is missing, another program has moved it.
            _ => {}
        }
        let file = open_to_append(&self.path)?;
        fchmod(&file, Mode::from_raw_mode(old_metadata.mode() & 0o7777))?;
        // Ignore errors: only root may change the owner.
        let owner = (
            Uid::from_raw(old_metadata.uid()),
            Gid::from_raw(old_metadata.gid()),
        );
        let _ = fchown(&file, Some(owner.0), Some(owner.1));
        (self.file, self.bytes) = (file, 0);
        self.wake();
        Ok(())
    }
}

impl Write for RotatingFile {
    /// Writes a complete line, so lines are never split between two files.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let length = line.len() as u64;
        let full = self.bytes.saturating_add(length) > self.max_bytes;
        if full && self.bytes > 0 && self.rotate(Timestamp::now()).is_err() {
            // If the rotation fails, continue with the full file and try again after another `max_bytes`.
            self.bytes = 0;
        }
        self.file.write_all(line)?;
        self.bytes = self.bytes.saturating_add(length);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

fn open_to_append(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .create(true)
        .append(true)
        .mode(MODE)
        .open(path)
}

/// Starts the thread that cleans up old files each time it is woken.
fn start_cleaning(backups: Backups) -> io::Result<SyncSender<()>> {
    let (wake, woken) = sync_channel(1);
    let builder = std::thread::Builder::new().name("log backups".to_owned());
    builder.spawn(move || {
        for () in woken {
            if let Err(error) = backups.clean(Timestamp::now()) {
                tracing::warn!(%error, "cannot clean up old log files");
            }
        }
    })?;
    Ok(wake)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn open(path: &Path, max_bytes: u64) -> RotatingFile {
        let rotation = Rotation {
            max_bytes,
            ..Rotation::default()
        };
        RotatingFile::open(path, &rotation).unwrap()
    }

    /// Names and contents of all files in the directory except `x.log`.
    fn old_files(dir: &Path) -> Vec<(String, String)> {
        let mut found: Vec<(String, String)> = fs::read_dir(dir)
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .filter(|path| path.file_name().unwrap() != "x.log")
            .map(|path| {
                let name = path.file_name().unwrap().to_str().unwrap().to_owned();
                (name, fs::read_to_string(path).unwrap())
            })
            .collect();
        found.sort();
        found
    }

    #[test]
    fn a_full_file_is_renamed_with_the_time() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new/x.log");
        let mut log = open(&path, 10);
        for line in [
            "one\n",
            "two\n",
            "three\n",
            "a line that is longer\n",
            "4\n",
        ] {
            log.write_all(line.as_bytes()).unwrap();
        }
        let old = old_files(path.parent().unwrap());
        let texts: Vec<&str> = old.iter().map(|(_, text)| text.as_str()).collect();
        // No line is split, and a line that is longer than the limit gets its own file.
        assert_eq!(texts, ["one\ntwo\n", "three\n", "a line that is longer\n"]);
        assert_eq!(fs::read_to_string(&path).unwrap(), "4\n");
        let name = &old[0].0;
        assert!(name.starts_with("x-20") && name.ends_with(".log"), "{name}");
        assert_eq!(name.len(), "x-2026-11-26T18-30-00.000.log".len());
    }

    #[test]
    fn an_existing_file_is_continued_and_keeps_its_mode() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.log");
        fs::write(&path, "before\n").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        let mut log = open(&path, 10);
        log.write_all(b"a\n").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "before\na\n");
        log.write_all(b"bc\n").unwrap();
        assert_eq!(old_files(dir.path())[0].1, "before\na\n");
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o640);
    }

    #[test]
    fn only_the_owner_can_read_a_new_log() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.log");
        open(&path, 10);
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    #[test]
    fn logging_continues_if_a_rotation_fails() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("logs/x.log");
        let mut log = open(&path, 4);
        log.write_all(b"one\n").unwrap();
        // Without the directory the file can be neither renamed nor created.
        fs::remove_dir_all(dir.path().join("logs")).unwrap();
        log.write_all(b"two\n").unwrap();
        fs::create_dir(dir.path().join("logs")).unwrap();
        log.write_all(b"three\n").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "three\n");
    }
}
