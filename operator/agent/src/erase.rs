//! `agent erase`: deletes a stored snapshot, because its MainstayBackup is being deleted.

use anyhow::Result;

use super::find::Arguments;
use super::{SnapshotLocation, report_failure};

pub async fn run(arguments: &Arguments) -> Result<()> {
    report_failure(&arguments.outcome, erase(&arguments.location).await)
}

async fn erase(location: &SnapshotLocation) -> Result<()> {
    location.open()?.delete(&location.name).await?;
    tracing::info!(name = location.name, "deleted");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_reason_is_reported_if_a_snapshot_cannot_be_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let arguments = Arguments {
            location: SnapshotLocation::in_volume(dir.path()),
            outcome: path("outcome"),
        };
        // A folder cannot be deleted like a file.
        std::fs::create_dir(path("a.db")).unwrap();
        run(&arguments).await.unwrap_err();
        let reason = std::fs::read_to_string(path("outcome")).unwrap();
        let start = format!("cannot delete {}: ", path("a.db").display());
        assert!(reason.starts_with(&start), "{reason}");
        std::fs::remove_dir(path("a.db")).unwrap();
        std::fs::write(path("a.db"), "content").unwrap();
        run(&arguments).await.unwrap();
        assert!(!path("a.db").exists());
    }
}
