//! Decides which backups of a schedule are kept.

use kube::ResourceExt;
use mainstay_operator_api::MainstayBackup;
use mainstay_operator_api::backup::BackupPhase;

pub fn phase(backup: &MainstayBackup) -> Option<BackupPhase> {
    backup.status.as_ref()?.phase
}

pub fn is_finished(backup: &MainstayBackup) -> bool {
    matches!(
        phase(backup),
        Some(BackupPhase::Complete | BackupPhase::Failed)
    )
}

/// The names of the backups to delete. `existing` is ordered, newest first.
///
/// The newest complete backups remain, and `keep` limits their number. Failed backups are counted separately with the same
/// limit, so that users can see the errors. Unfinished backups are neither counted nor deleted.
pub fn surplus(existing: &[MainstayBackup], keep: u32) -> Vec<String> {
    let keep = usize::try_from(keep).unwrap_or(usize::MAX);
    let excess = |kind| {
        let found = existing
            .iter()
            .filter(move |backup| phase(backup) == Some(kind));
        found.skip(keep).map(ResourceExt::name_any)
    };
    excess(BackupPhase::Complete)
        .chain(excess(BackupPhase::Failed))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn backup(name: &str, phase: Option<&str>) -> MainstayBackup {
        let status = phase.map(|phase| json!({"phase": phase}));
        serde_json::from_value(json!({
            "apiVersion": "mainstay.dev/v1alpha1",
            "kind": "MainstayBackup",
            "metadata": {"name": name},
            "spec": {"cluster": "db", "destination": {"volume": {"claimName": "c"}}},
            "status": status,
        }))
        .unwrap()
    }

    #[test]
    fn the_oldest_complete_backups_are_deleted() {
        let existing = [
            backup("f", Some("Running")),
            backup("e", Some("Complete")),
            backup("d", Some("Failed")),
            backup("c", Some("Complete")),
            backup("b", Some("Complete")),
            backup("a", Some("Complete")),
        ];
        assert_eq!(surplus(&existing, 2), ["b", "a"]);
        assert_eq!(surplus(&existing, 4), [""; 0]);
    }

    #[test]
    fn failed_backups_do_not_replace_complete_ones() {
        let mut existing: Vec<_> = ["z", "y", "x"]
            .map(|name| backup(name, Some("Failed")))
            .to_vec();
        existing.push(backup("w", None));
        existing.push(backup("good", Some("Complete")));
        assert_eq!(surplus(&existing, 1), ["y", "x"]);
        assert!(!is_finished(&existing[3]) && is_finished(&existing[4]));
    }
}
