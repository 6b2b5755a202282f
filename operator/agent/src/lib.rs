//! The tasks that run in the pods of backup jobs, and in the pod of a member that restores a backup. These pods have access to
//! the volume or bucket of the backup. The operator itself does not.

mod archive;
mod backup;
mod bucket;
mod destination;
mod encryption;
mod erase;
mod fetch;
mod file_name;
mod find;
mod newest;
mod read;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use mainstay_archive::Key;
use mainstay_operator_api::archive::KeySecret;
use mainstay_operator_api::backup::Destination as DestinationSpec;
use serde::{Deserialize, Serialize};
use tokio::fs::File;
use tokio::io::AsyncWriteExt;

pub use backup::StoredSnapshot;
use destination::Destination;
pub use file_name::FileName;
pub use find::NotFound;
use mainstay_bucket::Bucket;
pub use mainstay_connect::namespace::VARIABLE as NAMESPACE_VARIABLE;

/// Where the Secret with the key of a destination is mounted.
const KEY_SECRET: &str = "/encryption-key";

#[derive(Debug, Subcommand)]
pub enum Task {
    /// Takes a snapshot of a cluster, stores it, and reads it back.
    Backup(backup::Arguments),
    /// Copies a stored snapshot to the volume of a member that must restore it.
    Fetch(fetch::Arguments),
    /// Copies a stored snapshot into a file, and reports its size and checksum.
    Read(read::Arguments),
    /// Reports how far the newest backup and the archive of a cluster reach.
    Newest(newest::Arguments),
    /// Checks that a stored snapshot exists.
    Check(find::Arguments),
    /// Deletes a stored snapshot.
    Erase(find::Arguments),
    /// Continuous backup: writes or reads an archive.
    #[command(subcommand)]
    Archive(archive::Action),
}

/// The result of `backup` and `read`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Outcome {
    #[serde(flatten)]
    pub stored: StoredSnapshot,
    /// The name of the file.
    pub path: String,
    /// The ID of the cluster that has sent a new snapshot, hexadecimal.
    pub cluster_id: Option<String>,
    /// If the file is from an earlier backup: when it was stored, in seconds since the Unix epoch.
    pub found_from: Option<i64>,
}

impl Outcome {
    pub fn new(path: String, stored: StoredSnapshot) -> Outcome {
        Outcome {
            stored,
            path,
            cluster_id: None,
            found_from: None,
        }
    }
}

/// The location of a stored snapshot.
#[derive(Clone, Debug, Args)]
pub struct SnapshotLocation {
    /// The volume or bucket, as JSON in the format of the field `destination` of a MainstayBackup.
    #[arg(long, env = "MAINSTAY_DESTINATION")]
    destination: String,
    /// Name of the stored snapshot, or the folder of an archive.
    #[arg(long, env = "MAINSTAY_BACKUP_NAME")]
    name: String,
    /// Where the volume is mounted, if the destination is a volume.
    #[arg(long, default_value = "/backup")]
    volume: PathBuf,
    /// Where the Secret with the credentials for the bucket is mounted, if there is one.
    #[arg(long, default_value = "/credentials")]
    credentials: PathBuf,
    /// A file with the key of the backup or archive. Default: the mounted Secret, if the destination names one.
    #[arg(long, env = "MAINSTAY_ENCRYPTION_KEY_FILE", value_name = "FILE")]
    encryption_key_file: Option<PathBuf>,
}

impl SnapshotLocation {
    fn open(&self) -> Result<Destination> {
        Destination::open(&self.destination, &self.volume, &self.credentials)
    }

    fn key(&self) -> Result<Option<Key>> {
        let destination: DestinationSpec =
            serde_json::from_str(&self.destination).context("--destination is invalid")?;
        let secret = destination.encryption_key_secret;
        let mounted = secret.map(|_| Path::new(KEY_SECRET).join(KeySecret::KEY));
        let file = self.encryption_key_file.clone().or(mounted);
        file.as_deref().map(Key::read).transpose()
    }
}

#[cfg(test)]
impl SnapshotLocation {
    /// The snapshot `a.db` in a volume that is mounted at this path.
    fn in_volume(path: &Path) -> SnapshotLocation {
        SnapshotLocation {
            destination: r#"{"volume": {"claimName": "x"}}"#.to_owned(),
            name: "a.db".to_owned(),
            volume: path.to_owned(),
            credentials: path.join("none"),
            encryption_key_file: None,
        }
    }

    /// A location in a volume that has the file of an earlier backup with the same name. Also returns the name of that file.
    fn with_earlier_file(path: &Path) -> (SnapshotLocation, String) {
        let name = |uid| FileName::new("n", "db", "first", uid).to_string();
        let snapshot = backup::sample("content", mainstay_bbolt::Form::Compressed);
        std::fs::write(path.join(name("11111111")), snapshot).unwrap();
        let location = SnapshotLocation {
            name: name("00000000"),
            ..SnapshotLocation::in_volume(path)
        };
        (location, name("11111111"))
    }
}

pub async fn run(task: Task) -> Result<()> {
    mainstay_connect::namespace::check()?;
    match task {
        Task::Backup(arguments) => backup::run(&arguments).await,
        Task::Fetch(arguments) => fetch::run(&arguments).await,
        Task::Read(arguments) => read::run(&arguments).await,
        Task::Newest(arguments) => newest::run(&arguments).await,
        Task::Check(arguments) => find::check(&arguments).await,
        Task::Erase(arguments) => erase::run(&arguments).await,
        Task::Archive(action) => archive::run(action).await,
    }
}

/// Writes the result or the error into the termination message, which the operator reads.
fn write_outcome(file: &Path, stored: Result<impl Serialize>) -> Result<()> {
    if let Ok(stored) = &stored {
        write_termination_message(file, &serde_json::to_string(stored)?);
    }
    report_failure(file, stored.map(drop))
}

/// If the task has failed, writes the reason into the termination message. The operator copies it into the status.
fn report_failure(file: &Path, outcome: Result<()>) -> Result<()> {
    if let Err(error) = &outcome {
        write_termination_message(file, &format!("{error:#}"));
    }
    outcome
}

/// Writes the termination message of the container. The operator reads it from the status of the pod.
fn write_termination_message(file: &Path, text: &str) {
    if let Err(error) = std::fs::write(file, text) {
        tracing::warn!(%error, "cannot write the termination message");
    }
}

/// Fails when `stop` resolves before the work has ended.
async fn unless_stopped<T>(stop: impl Future, work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::select! {
        biased;
        _ = stop => Err(anyhow::anyhow!("the pod was stopped")),
        outcome = work => outcome,
    }
}

/// Waits until the file is on the disk. `sync_all` alone ignores an error of the last write, such as a full disk.
async fn flush(file: &mut File) -> std::io::Result<()> {
    file.flush().await?;
    file.sync_all().await
}

/// Deletes a file. Also succeeds if it does not exist.
fn remove(path: &Path) -> Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot delete {}", path.display()))
        }
        _ => Ok(()),
    }
}

/// Reads a file without the newline at its end.
fn read_text(path: &Path) -> Result<String> {
    let text = std::fs::read_to_string(path);
    let text = text.with_context(|| format!("cannot read {}", path.display()))?;
    Ok(text.trim_end_matches('\n').to_owned())
}
