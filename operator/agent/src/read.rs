//! `agent read`: copies a stored snapshot into a file for a restore drill. The next container of the pod restores the file.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;
use mainstay_archive::Key;

use super::backup::{StoredSnapshot, verify_snapshot};
use super::destination::Destination;
use super::{NotFound, Outcome, SnapshotLocation, encryption, find, write_outcome};

#[derive(Debug, Args)]
pub struct Arguments {
    #[command(flatten)]
    location: SnapshotLocation,
    /// Read the file that an earlier backup with the same name has left, instead of the file `--name`.
    #[arg(long)]
    reuse: bool,
    /// File for the snapshot.
    #[arg(long)]
    file: PathBuf,
    /// File for the result as JSON: the termination message of the container.
    #[arg(long, default_value = "/dev/termination-log")]
    outcome: PathBuf,
}

pub async fn run(arguments: &Arguments) -> Result<()> {
    write_outcome(&arguments.outcome, read(arguments).await)
}

async fn read(arguments: &Arguments) -> Result<Outcome> {
    let (destination, name) = (arguments.location.open()?, &arguments.location.name);
    let key = arguments.location.key()?;
    if arguments.reuse {
        let earlier = find::read_earlier(&destination, name, key.as_ref(), &arguments.file).await?;
        let missing = NotFound("of an earlier backup with this name".to_owned());
        return Ok(earlier.ok_or(missing)?);
    }
    let stored = read_back(&destination, name, key.as_ref(), &arguments.file).await?;
    Ok(Outcome::new(name.clone(), stored))
}

/// Copies a stored snapshot into a file, and decrypts it. Returns an error if the snapshot is damaged.
pub async fn read_back(
    destination: &Destination,
    name: &str,
    key: Option<&Key>,
    file: &Path,
) -> Result<StoredSnapshot> {
    destination.get(name, file).await?;
    let decrypted = encryption::decrypt(file, key).await;
    decrypted.with_context(|| {
        format!("cannot decrypt {name} (restoreFrom.from can name a file with another key)")
    })?;
    let verified = verify_snapshot(file).await;
    verified.with_context(|| format!("{name} is not a valid snapshot"))
}

#[cfg(test)]
mod tests {
    use mainstay_bbolt::Form;

    use super::*;
    use crate::backup::sample;

    #[tokio::test]
    async fn a_stored_snapshot_is_read_and_a_damaged_one_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let mut snapshot = sample("content", Form::Compressed);
        std::fs::write(path("a.db"), &snapshot).unwrap();
        let arguments = Arguments {
            location: SnapshotLocation::in_volume(dir.path()),
            reuse: false,
            file: path("read.db"),
            outcome: path("outcome"),
        };
        run(&arguments).await.unwrap();
        let outcome = std::fs::read_to_string(path("outcome")).unwrap();
        let outcome: StoredSnapshot = serde_json::from_str(&outcome).unwrap();
        assert_eq!(outcome, verify_snapshot(&path("a.db")).await.unwrap());
        assert_eq!(std::fs::read(path("read.db")).unwrap(), snapshot);
        snapshot[1000] ^= 1;
        std::fs::write(path("a.db"), &snapshot).unwrap();
        run(&arguments).await.unwrap_err();
        let reason = std::fs::read_to_string(path("outcome")).unwrap();
        assert!(reason.contains("a.db is not a valid snapshot"), "{reason}");
    }

    #[tokio::test]
    async fn the_file_of_an_earlier_backup_is_read_on_request() {
        let dir = tempfile::tempdir().unwrap();
        let (location, earlier) = SnapshotLocation::with_earlier_file(dir.path());
        let arguments = Arguments {
            location,
            reuse: true,
            file: dir.path().join("read.db"),
            outcome: dir.path().join("outcome"),
        };
        assert_eq!(read(&arguments).await.unwrap().path, earlier);
    }
}
