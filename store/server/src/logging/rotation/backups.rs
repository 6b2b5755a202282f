//! The old files of a rotated log: their names, and when they are compressed or deleted.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::{Timestamp, civil::DateTime, tz::TimeZone};

use crate::settings::Rotation;

/// Format of the time in file names, as in lumberjack, so that log collectors for etcd work.
const TIME_FORMAT: &str = "%Y-%m-%dT%H-%M-%S%.3f";
const GZIP_SUFFIX: &str = ".gz";

/// The old files of one log.
#[derive(Clone)]
pub struct Backups {
    dir: PathBuf,
    /// The parts of the file name before and after the time.
    name_start: String,
    name_end: String,
    rotation: Rotation,
}

/// An old log file.
#[derive(Debug)]
struct Backup {
    path: PathBuf,
    at: Timestamp,
    compressed: bool,
}

impl Backups {
    pub fn new(log: &Path, rotation: Rotation) -> Backups {
        let dir = log.parent().filter(|dir| !dir.as_os_str().is_empty());
        let name = log.file_name().unwrap_or_default().to_string_lossy();
        // The extension begins at the last dot, as in Go.
        let (stem, extension) = name.split_at(name.rfind('.').unwrap_or(name.len()));
        Backups {
            dir: dir.unwrap_or(Path::new(".")).to_owned(),
            name_start: format!("{stem}-"),
            name_end: extension.to_owned(),
            rotation,
        }
    }

    /// The new path for a log file that is rotated at this time.
    pub fn path_at(&self, now: Timestamp) -> PathBuf {
        let time = now.to_zoned(self.time_zone()).strftime(TIME_FORMAT);
        let (start, end) = (&self.name_start, &self.name_end);
        self.dir.join(format!("{start}{time}{end}"))
    }

    /// Deletes the files that exceed the limit for their age or number. Compresses the other files if compression is
    /// enabled. Continues after an error, and returns the first error.
    pub fn clean(&self, now: Timestamp) -> io::Result<()> {
        let Rotation {
            max_age,
            max_backups,
            compress,
            ..
        } = self.rotation;
        if max_age.is_none() && max_backups.is_none() && !compress {
            return Ok(());
        }
        let mut outcome = Ok(());
        let mut keep_first_error = |result: io::Result<()>| {
            if outcome.is_ok() {
                outcome = result;
            }
        };
        // A file and its compressed copy count as one.
        let (mut count, mut previous_time) = (0, None);
        for backup in self.list()? {
            if previous_time != Some(backup.at) {
                count += 1;
                previous_time = Some(backup.at);
            }
            let age = Duration::try_from(now.duration_since(backup.at)).unwrap_or_default();
            let too_many = max_backups.is_some_and(|max| count > max);
            if too_many || max_age.is_some_and(|max| age > max) {
                keep_first_error(fs::remove_file(&backup.path));
            } else if compress && !backup.compressed {
                keep_first_error(compress_file(&backup.path));
            }
        }
        outcome
    }

    /// All old files, newest first.
    fn list(&self) -> io::Result<Vec<Backup>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            let name = entry.file_name();
            // Ignore files with other names.
            if let Some((at, compressed)) = name.to_str().and_then(|name| self.parse(name)) {
                let path = entry.path();
                found.push(Backup {
                    path,
                    at,
                    compressed,
                });
            }
        }
        found.sort_by_key(|backup| std::cmp::Reverse(backup.at));
        Ok(found)
    }

    /// The time in a file name, and whether the file is compressed.
    fn parse(&self, name: &str) -> Option<(Timestamp, bool)> {
        let (name, compressed) = match name.strip_suffix(GZIP_SUFFIX) {
            Some(name) => (name, true),
            None => (name, false),
        };
        let time = name
            .strip_prefix(&self.name_start)?
            .strip_suffix(&self.name_end)?;
        let time = DateTime::strptime(TIME_FORMAT, time).ok()?;
        // When the clock is set back, an hour occurs twice. This chooses the first one.
        Some((self.time_zone().to_timestamp(time).ok()?, compressed))
    }

    fn time_zone(&self) -> TimeZone {
        match self.rotation.local_time {
            true => TimeZone::system(),
            false => TimeZone::UTC,
        }
    }
}

/// Compresses a file, then deletes it. If a compressed copy already exists, an earlier attempt did not finish, so that copy
/// is replaced.
fn compress_file(path: &Path) -> io::Result<()> {
    let mut compressed_path = path.as_os_str().to_owned();
    compressed_path.push(GZIP_SUFFIX);
    let mut from = File::open(path)?;
    let to = OpenOptions::new()
        .create(true)
        .write(true)
        .truncate(true)
        .mode(from.metadata()?.mode() & 0o777)
        .open(&compressed_path)?;
    let mut encoder = GzEncoder::new(to, Compression::default());
    let written = io::copy(&mut from, &mut encoder).and_then(|_| encoder.finish());
    if let Err(error) = written {
        // The disk may be full, so delete the incomplete file.
        let _ = fs::remove_file(&compressed_path);
        return Err(error);
    }
    fs::remove_file(path)
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use flate2::read::GzDecoder;

    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    /// Creates four old files, each a day older than the previous one, and returns the names that are left after a clean-up.
    fn clean_four_files(rotation: Rotation) -> (tempfile::TempDir, Vec<String>) {
        let dir = tempfile::tempdir().unwrap();
        let now = Timestamp::now();
        let backups = Backups::new(&dir.path().join("x.log"), rotation);
        for days in 0..4 {
            let path = backups.path_at(now - DAY * days - Duration::from_secs(60));
            fs::write(path, format!("{days} days old")).unwrap();
        }
        // None of these is a backup of x.log.
        for other in ["x.log", "x-notes.log", "y-2001-01-01T00-00-00.000.log"] {
            fs::write(dir.path().join(other), "mine").unwrap();
        }
        backups.clean(now).unwrap();
        backups.clean(now).unwrap();
        assert!(dir.path().join("y-2001-01-01T00-00-00.000.log").exists());
        assert!(dir.path().join("x-notes.log").exists() && dir.path().join("x.log").exists());
        let found = backups.list().unwrap();
        let names = found.iter().map(|backup| {
            let name = backup.path.file_name().unwrap();
            name.to_str().unwrap().to_owned()
        });
        let names = names.collect();
        (dir, names)
    }

    #[test]
    fn the_time_is_before_the_extension() {
        for (log, expected) in [
            ("/v/etcd.log", "/v/etcd-1970-01-01T00-00-00.000.log"),
            ("/v/etcd", "/v/etcd-1970-01-01T00-00-00.000"),
            ("a.b.log", "./a.b-1970-01-01T00-00-00.000.log"),
        ] {
            let backups = Backups::new(Path::new(log), Rotation::default());
            assert_eq!(backups.path_at(Timestamp::UNIX_EPOCH), Path::new(expected));
        }
    }

    #[test]
    fn without_limits_no_file_is_deleted() {
        assert_eq!(clean_four_files(Rotation::default()).1.len(), 4);
    }

    #[test]
    fn the_oldest_files_are_deleted_if_there_are_too_many() {
        let (dir, names) = clean_four_files(Rotation {
            max_backups: Some(2),
            ..Rotation::default()
        });
        assert_eq!(names.len(), 2);
        let newest = fs::read_to_string(dir.path().join(&names[0])).unwrap();
        assert_eq!(newest, "0 days old");
    }

    #[test]
    fn files_that_are_too_old_are_deleted() {
        for local_time in [false, true] {
            let (_dir, names) = clean_four_files(Rotation {
                max_age: Some(2 * DAY),
                local_time,
                ..Rotation::default()
            });
            assert_eq!(names.len(), 2, "local time: {local_time}");
        }
    }

    #[test]
    fn compressed_files_have_the_same_content() {
        let (dir, names) = clean_four_files(Rotation {
            compress: true,
            max_backups: Some(3),
            ..Rotation::default()
        });
        assert_eq!(names.len(), 3);
        assert!(
            names.iter().all(|name| name.ends_with(".log.gz")),
            "{names:?}"
        );
        let compressed = File::open(dir.path().join(&names[0])).unwrap();
        let mut text = String::new();
        GzDecoder::new(compressed)
            .read_to_string(&mut text)
            .unwrap();
        assert_eq!(text, "0 days old");
    }
}
