//! Restores the snapshot of a membership intent into an empty data directory, like `mainstay snapshot restore`. After
//! that the member forms its cluster with this data.
//!
//! The new directory gets its final name only after all data and the incarnation of the intent are written. So an
//! interrupted restore starts again, and a finished one is never repeated.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context as _, Result, bail};
use mainstay_intent::reason::{Cause, Reason};
use mainstay_intent::{Intent, reason};
use rustix::fs::statvfs;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::intent;
use super::local_member;
use crate::data_dir::new_dir::NewDir;
use crate::data_dir::parent;
use crate::data_dir::revisions::Revisions;
use crate::settings::Settings;

/// Restores the snapshot. The error is the reason why the member is not ready.
pub async fn run(settings: &Settings, intent: &Intent) -> Result<(), Reason> {
    let Some(path) = intent.snapshot.clone() else {
        return Err("the intent has no snapshot".to_owned().into());
    };
    let (settings, intent, snapshot) = (settings.clone(), intent.clone(), path.clone());
    let restored = spawn_blocking(move || restore(settings, &intent, &snapshot)).await;
    let restored = restored.unwrap_or_else(|error| Err(error.into()));
    restored.map_err(|error| {
        let (path, cannot_restore) = (path.display(), reason::CANNOT_RESTORE);
        let reason = format!("snapshot {path} {cannot_restore}: {error:#}");
        tracing::error!(
            reason,
            "waiting for another snapshot, a larger volume or another intent"
        );
        Cause::CannotRestore.with_text(reason)
    })
}

fn restore(mut settings: Settings, intent: &Intent, snapshot: &Path) -> Result<()> {
    check_empty(settings.wal_dir.as_deref())?;
    if let Some(members) = intent::members(intent).map_err(anyhow::Error::msg)? {
        settings.initial_cluster = members;
    }
    let file = fs::File::open(snapshot).with_context(|| snapshot.display().to_string())?;
    let initial = local_member::initial_cluster(&settings, None);
    let mut dir = NewDir::of(settings.data_dir, &initial, &settings.name)?;
    if let Some(reason) = intent.cluster_mismatch(dir.identity().cluster) {
        bail!(reason);
    }
    let imported = crate::progress::verify_beside(&file, || match intent.standby {
        true => dir.import_standby(file.try_clone()?),
        false => {
            let bump = intent.bump_revision.unwrap_or(0);
            dir.import(file.try_clone()?, Revisions::Raised { bump })
        }
    })?;
    intent::save_incarnation(&dir.member(), intent.incarnation)?;
    dir.finish(imported.digest)?;
    imported
        .warnings
        .iter()
        .for_each(|warning| tracing::warn!("{warning}"));
    tracing::info!(
        keys = imported.keys,
        leases = imported.leases,
        revision = imported.revision,
        "restored from a snapshot"
    );
    Ok(())
}

/// Fails if the log directory is not empty: an old log must not be replayed on top of the restored data.
fn check_empty(wal_dir: Option<&Path>) -> Result<()> {
    let Some(dir) = wal_dir else { return Ok(()) };
    let is_empty = match fs::read_dir(dir) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) if error.kind() == ErrorKind::NotFound => true,
        Err(error) => return Err(error).with_context(|| dir.display().to_string()),
    };
    if !is_empty {
        bail!("the log directory {} is not empty", dir.display());
    }
    Ok(())
}

/// Deletes the snapshot file of an intent. Call this after the restore.
pub fn delete_snapshot(intent: &Intent) {
    let Some(snapshot) = &intent.snapshot else {
        return;
    };
    match fs::remove_file(snapshot) {
        Ok(()) => tracing::info!("deleted the restored snapshot"),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        // Only log the error: the file does no harm except that it uses disk space.
        Err(error) => tracing::warn!(%error, "cannot delete the restored snapshot"),
    }
}

/// The snapshot file and the size of the volume. A failed restore may succeed after one of them has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conditions {
    /// Size and modification time of the snapshot; `None` if there is no file.
    snapshot: Option<(u64, SystemTime)>,
    /// The size of the volume with the data directory, in blocks; `None` if it is unknown.
    volume: Option<u64>,
}

impl Conditions {
    /// Reads the present conditions. `None` if the intent has no snapshot.
    pub fn read(data_dir: &Path, intent: Option<&Intent>) -> Option<Conditions> {
        let snapshot = intent?.snapshot.as_ref()?;
        let meta = fs::metadata(snapshot);
        let snapshot = meta.and_then(|meta| Ok((meta.len(), meta.modified()?)));
        // Use the parent, because the data directory does not exist yet.
        let volume = statvfs(parent(data_dir));
        Some(Conditions {
            snapshot: snapshot.ok(),
            volume: volume.ok().map(|volume| volume.f_blocks),
        })
    }

    fn allow_retry_after(&self, before: &Conditions) -> bool {
        self.snapshot != before.snapshot || self.volume > before.volume
    }
}

/// Waits until the snapshot file has changed or the volume has grown, so that a retry of a failed restore may succeed.
/// `before` holds the conditions under which the restore failed. Never returns if the intent has no snapshot.
pub async fn wait_until_retry_may_succeed(
    data_dir: &Path,
    intent: Option<&Intent>,
    before: Option<Conditions>,
) {
    let Some(before) = before else {
        return std::future::pending().await;
    };
    while !Conditions::read(data_dir, intent).is_some_and(|now| now.allow_retry_after(&before)) {
        sleep(intent::POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use mainstay_intent::Mode;

    use super::*;

    fn intent(snapshot: PathBuf) -> Intent {
        Intent {
            mode: Mode::Restore,
            snapshot: Some(snapshot),
            ..Intent::default()
        }
    }

    #[test]
    fn the_log_directory_must_be_empty() {
        let dir = tempfile::tempdir().unwrap();
        check_empty(None).unwrap();
        check_empty(Some(&dir.path().join("new"))).unwrap();
        check_empty(Some(dir.path())).unwrap();
        fs::write(dir.path().join("0.log"), "x").unwrap();
        let error = check_empty(Some(dir.path())).unwrap_err();
        assert!(error.to_string().contains("not empty"), "{error}");
    }

    #[test]
    fn the_snapshot_is_deleted_after_the_restore() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("restore.db");
        let intent = intent(path.clone());
        fs::write(&path, "a").unwrap();
        delete_snapshot(&intent);
        assert!(!path.exists());
        delete_snapshot(&intent);
    }

    #[test]
    fn another_attempt_needs_another_snapshot_or_a_larger_volume() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("restore.db");
        let data_dir = dir.path().join("data");
        let intent = intent(path.clone());
        let read = || Conditions::read(&data_dir, Some(&intent)).unwrap();
        let missing = read();
        assert!(missing.snapshot.is_none() && missing.volume.is_some());
        fs::write(&path, "a").unwrap();
        let before = read();
        assert!(before.allow_retry_after(&missing));
        assert!(!read().allow_retry_after(&before));
        fs::write(&path, "ab").unwrap();
        assert!(read().allow_retry_after(&before));
        let with_blocks = |volume| Conditions { volume, ..before };
        let full = with_blocks(Some(10));
        assert!(with_blocks(Some(11)).allow_retry_after(&full));
        assert!(!with_blocks(Some(9)).allow_retry_after(&full));
    }
}
