//! Metrics about each `MainstayBackup` and `MainstayBackupSchedule`.

use jiff::Timestamp;

use super::{Metrics, ObjectName, set};

/// The values for one schedule. A field without a value has no series, so its alert does not fire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackupHealth {
    /// When the last verified backup finished.
    pub last_success: Option<Timestamp>,
    /// When the next verified backup is due. The backup is late if this time has passed.
    pub due: Option<Timestamp>,
    /// Whether the last backup failed.
    pub failed: Option<bool>,
    /// Whether the last restore drill failed.
    pub drill_failed: Option<bool>,
    /// The number of backups of a former cluster.
    pub former: Option<u32>,
    /// The last time that can be restored from the archive.
    pub archived: Option<Timestamp>,
    /// When the archiver last missed writes.
    pub archive_gap: Option<Timestamp>,
    pub unrestorable_stores: Option<i64>,
    pub damaged_files: Option<i64>,
    pub archive_problem: Option<i64>,
}

impl Metrics {
    pub fn set_backups(&self, schedule: &ObjectName, health: BackupHealth) {
        let seconds = |time: Option<Timestamp>| time.map(Timestamp::as_second);
        set(&self.backup_success, schedule, seconds(health.last_success));
        set(&self.backup_due, schedule, seconds(health.due));
        set(&self.backup_failed, schedule, health.failed);
        set(&self.drill_failed, schedule, health.drill_failed);
        set(&self.backup_former, schedule, health.former);
        set(&self.archived, schedule, seconds(health.archived));
        set(&self.archive_gap, schedule, seconds(health.archive_gap));
        set(
            &self.archive_unrestorable,
            schedule,
            health.unrestorable_stores,
        );
        set(&self.archive_damaged, schedule, health.damaged_files);
        set(&self.archive_problem, schedule, health.archive_problem);
    }

    pub fn set_backup_stuck(&self, backup: &ObjectName, is_stuck: bool) {
        set(&self.backup_stuck, backup, is_stuck.then_some(1));
    }

    /// Removes the metrics of a deleted schedule.
    pub fn remove_backups(&self, schedule: &ObjectName) {
        self.set_backups(schedule, BackupHealth::default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reconciler::metrics::tests::{object, rows};

    #[test]
    fn metrics_are_removed_when_a_schedule_is_suspended_or_deleted() {
        let (metrics, schedule) = (Metrics::default(), object());
        let last_success = Some("2026-01-01T00:00:00Z".parse().unwrap());
        let health = BackupHealth {
            last_success,
            due: Some("2026-01-02T00:00:00Z".parse().unwrap()),
            failed: Some(true),
            drill_failed: Some(false),
            ..BackupHealth::default()
        };
        metrics.set_backups(&schedule, health);
        let row = |name: &str, value: i64| format!("{name}{{namespace=\"n\",name=\"a\"}} {value}");
        let success = row("backup_last_success_timestamp_seconds", 1_767_225_600);
        let due = row("backup_due_timestamp_seconds", 1_767_312_000);
        let failed = row("backup_last_failed", 1);
        let drill = row("restore_drill_last_failed", 0);
        assert_eq!(rows(&metrics), [due, failed, success.clone(), drill]);
        let suspended = BackupHealth {
            last_success,
            ..BackupHealth::default()
        };
        metrics.set_backups(&schedule, suspended);
        assert_eq!(rows(&metrics), [success]);
        metrics.remove_backups(&schedule);
        assert!(rows(&metrics).is_empty());
    }
}
