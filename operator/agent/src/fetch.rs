//! `agent fetch`: copies a stored snapshot to the volume of a member that must restore it.
//!
//! The task runs before each start of the first member. It always deletes the copy from an earlier start. Then it copies the
//! snapshot if the intent of the member is to restore and the member has no data yet. The copy gets its final name atomically,
//! after its checksum was verified.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;
use mainstay_archive::Restore;
use mainstay_bbolt::Form;
use serde_json::Value;

use super::archive::Location;
use super::{read, remove, report_failure, write_termination_message};

const NOTES_BYTES_MAX: usize = 1000;

#[derive(Debug, Args)]
pub struct Arguments {
    #[command(flatten)]
    location: Location,
    /// The name is the folder of an archive. The snapshot is made from it.
    #[arg(long)]
    archive: bool,
    #[command(flatten)]
    restore: Restore,
    /// File for the snapshot.
    #[arg(long, alias = "file")]
    to: PathBuf,
    /// File with the intent of the member. A Job that verifies the backup has none.
    #[arg(long)]
    intent: Option<PathBuf>,
    /// Path of the member's data. If it exists, nothing is copied.
    #[arg(long)]
    unless: Option<PathBuf>,
    /// File for the reason of a failure, or the notes of a restore: the termination message of the container.
    #[arg(long, default_value = "/dev/termination-log")]
    outcome: PathBuf,
}

pub async fn run(arguments: &Arguments) -> Result<()> {
    report_failure(&arguments.outcome, fetch_if_needed(arguments).await)
}

async fn fetch_if_needed(arguments: &Arguments) -> Result<()> {
    let intent = arguments.intent.as_deref();
    let has_data = arguments.unless.as_deref().is_some_and(Path::exists);
    let is_needed = intent.map_or(Ok(true), intends_to_restore)? && !has_data;
    let part = arguments.to.with_extension("part");
    // Delete the files of earlier starts. The member may have restored them already, and the volume may have no space for two
    // files.
    remove(&arguments.to)?;
    let folder = arguments
        .to
        .parent()
        .context("the file has no parent directory")?;
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension() == part.extension() {
            remove(&path)?;
        }
    }
    if !is_needed {
        tracing::info!("no snapshot is needed");
        return Ok(());
    }
    if arguments.archive {
        let archive = arguments.location.open_to_read().await?;
        let restored = (arguments.restore).write(&archive, &arguments.to, Form::Compressed);
        let restored = restored.await?;
        tracing::info!(?restored, "made the snapshot from the archive");
        // Kubernetes keeps only the end of a long message.
        let notes = format!(
            "{} notes: {}",
            restored.notes.len(),
            restored.notes.join("; ")
        );
        if !restored.notes.is_empty() {
            write_termination_message(
                &arguments.outcome,
                &notes[..notes.floor_char_boundary(NOTES_BYTES_MAX)],
            );
        }
        return Ok(());
    }
    let place = &arguments.location.place;
    let key = place.key()?;
    let copied = read::read_back(&place.open()?, &place.name, key.as_ref(), &part).await;
    if copied.is_err() {
        remove(&part)?;
    }
    let snapshot = copied?;
    std::fs::rename(&part, &arguments.to)?;
    std::fs::File::open(folder)?.sync_all()?;
    tracing::info!(
        name = place.name,
        bytes = snapshot.bytes,
        "copied the snapshot"
    );
    Ok(())
}

/// Whether the intent is to restore a snapshot.
fn intends_to_restore(intent: &Path) -> Result<bool> {
    let description = || format!("cannot read the intent {}", intent.display());
    let text = std::fs::read_to_string(intent).with_context(description)?;
    let intent: Value = serde_json::from_str(&text).with_context(description)?;
    Ok(intent.get("mode").and_then(Value::as_str) == Some("restore"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::sample;

    struct TestVolume(tempfile::TempDir);

    impl TestVolume {
        /// A volume with a valid or damaged snapshot, and the intent of a member.
        fn new(mode: &str, is_valid: bool) -> TestVolume {
            let volume = TestVolume(tempfile::tempdir().unwrap());
            let mut snapshot = sample("content", Form::Compressed);
            snapshot[1000] ^= u8::from(!is_valid);
            std::fs::write(volume.path("a.db"), snapshot).unwrap();
            let intent = format!(r#"{{"mode": "{mode}", "incarnation": 1}}"#);
            std::fs::write(volume.path("intent.json"), intent).unwrap();
            volume
        }

        fn path(&self, name: &str) -> PathBuf {
            self.0.path().join(name)
        }

        async fn fetch(&self) -> Result<()> {
            run(&Arguments {
                location: Location {
                    place: crate::SnapshotLocation::in_volume(self.0.path()),
                },
                archive: false,
                restore: Restore::default(),
                to: self.path("restore.db"),
                intent: Some(self.path("intent.json")),
                unless: Some(self.path("member")),
                outcome: self.path("outcome"),
            })
            .await
        }
    }

    #[tokio::test]
    async fn a_snapshot_is_copied_for_an_empty_member_that_restores() {
        let volume = TestVolume::new("restore", true);
        volume.fetch().await.unwrap();
        let copied = std::fs::read(volume.path("restore.db")).unwrap();
        assert_eq!(copied, std::fs::read(volume.path("a.db")).unwrap());
        // After the restore, the file is deleted, and so is the incomplete file of an earlier attempt.
        std::fs::create_dir(volume.path("member")).unwrap();
        std::fs::write(volume.path("restore.part"), "con").unwrap();
        volume.fetch().await.unwrap();
        assert!(!volume.path("restore.db").exists() && !volume.path("restore.part").exists());
    }

    #[tokio::test]
    async fn no_snapshot_is_copied_for_a_member_that_joins() {
        let volume = TestVolume::new("join", true);
        volume.fetch().await.unwrap();
        assert!(!volume.path("restore.db").exists());
    }

    #[tokio::test]
    async fn a_damaged_or_missing_snapshot_is_reported_and_leaves_no_file() {
        let volume = TestVolume::new("restore", false);
        std::fs::write(volume.path("restore.db"), "from an earlier attempt").unwrap();
        let error = format!("{:#}", volume.fetch().await.unwrap_err());
        assert!(error.contains("checksum"), "{error}");
        assert_eq!(
            std::fs::read_to_string(volume.path("outcome")).unwrap(),
            error
        );
        assert!(!volume.path("restore.db").exists() && !volume.path("restore.part").exists());
        std::fs::remove_file(volume.path("a.db")).unwrap();
        let error = format!("{:#}", volume.fetch().await.unwrap_err());
        assert!(error.contains("a.db"), "{error}");
        // A missing intent is an error.
        std::fs::remove_file(volume.path("intent.json")).unwrap();
        assert!(volume.fetch().await.is_err());
    }
}
