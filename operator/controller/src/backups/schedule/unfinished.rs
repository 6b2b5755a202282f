//! What a schedule does about backups that have not completed. Only a backup that works, or is likely to start soon, makes the
//! next one wait. A backup that is stuck is replaced.

use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use mainstay_operator_api::backup::BackupPhase;
use mainstay_operator_api::{MainstayBackup, MainstayBackupSchedule};

use crate::backups::file;
use crate::backups::labels::SCHEDULE_GENERATION;

/// How long the pod of a backup may wait, for example for a new node. If a schedule replaced it sooner, each of its backups
/// could be replaced before it starts.
const POD_PATIENCE: SignedDuration = SignedDuration::from_mins(15);

pub struct Unfinished<'a> {
    pub schedule: &'a MainstayBackupSchedule,
    /// The backups of the schedule, newest first.
    pub existing: &'a [MainstayBackup],
    pub now: Timestamp,
}

impl<'a> Unfinished<'a> {
    /// The backup for which the next one must wait.
    pub fn blocking(&self) -> Option<&'a MainstayBackup> {
        let mut existing = self.existing.iter();
        existing.find(|backup| !backup.is_finished() && !self.is_given_up(backup))
    }

    /// Whether the last backup has not succeeded, and the schedule was corrected since. Then the next backup starts immediately.
    pub fn is_corrected(&self) -> bool {
        self.existing.first().is_some_and(|last| {
            let has_failed = last.phase() == Some(BackupPhase::Failed);
            (has_failed || self.is_given_up(last)) && self.is_outdated(last)
        })
    }

    /// The stuck backups that a newer one has replaced. One that was applied again stays, because it may still find its file.
    pub fn replaced(&self) -> impl Iterator<Item = &'a MainstayBackup> {
        let from_newest = self
            .existing
            .iter()
            .skip_while(|backup| backup.phase().is_none());
        from_newest.skip(1).filter(|backup| {
            self.is_given_up(backup) && (!file::may_exist(backup) || self.is_outdated(backup))
        })
    }

    /// What is wrong with the newest backups.
    pub fn problem(&self) -> Option<String> {
        let newest = self
            .existing
            .iter()
            .find(|backup| backup.phase().is_some())?;
        if let Some(obstacle) = newest.obstacle(self.now).filter(|_| !newest.is_finished()) {
            return Some(format!("{} waits: {obstacle}", newest.name_any()));
        }
        let failed = self.last_failed()?;
        let reason = failed.status.clone()?.message.unwrap_or_default();
        Some(format!("{} failed: {reason}", failed.name_any()))
    }

    /// The last backup that has finished, if it has failed.
    pub fn last_failed(&self) -> Option<&'a MainstayBackup> {
        let last = self.existing.iter().find(|backup| backup.is_finished());
        last.filter(|last| last.phase() == Some(BackupPhase::Failed))
    }

    fn is_given_up(&self, backup: &MainstayBackup) -> bool {
        let has_waited = backup
            .time()
            .is_some_and(|time| self.now.duration_since(time) > POD_PATIENCE);
        let has_no_job = backup.phase() == Some(BackupPhase::Pending);
        let is_stuck = !backup.is_finished() && backup.obstacle(self.now).is_some();
        is_stuck && (has_no_job || has_waited || self.is_outdated(backup))
    }

    fn is_outdated(&self, backup: &MainstayBackup) -> bool {
        let (spec, generation) = (&self.schedule.spec, self.schedule.metadata.generation);
        let differs = backup.spec.destination != spec.destination_with_key()
            || backup.spec.pod_template != spec.pod_template;
        // An admission webhook can change each new backup. Such a difference must not start one backup after the other.
        let created_by = backup
            .annotations()
            .get(SCHEDULE_GENERATION)
            .and_then(|text| text.parse().ok());
        let is_from_this_spec = created_by == generation
            && backup.creation_timestamp() >= self.schedule.creation_timestamp();
        differs && !is_from_this_spec
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const NOW: &str = "2026-01-01T12:00:00Z";

    /// A backup into this claim. The schedule has the claim `right` since its generation 2.
    fn backup(claim: &str, generation: &str, status: Value) -> MainstayBackup {
        serde_json::from_value(json!({
            "metadata": {"name": claim, "annotations": {SCHEDULE_GENERATION: generation}},
            "spec": {"cluster": "db", "destination": {"volume": {"claimName": claim}}},
            "status": status,
        }))
        .unwrap()
    }

    fn with<T>(existing: &[MainstayBackup], read: impl Fn(&Unfinished<'_>) -> T) -> T {
        let spec = json!({"cluster": "db", "schedule": "@daily", "destination": {"volume": {"claimName": "right"}}});
        let schedule = json!({"metadata": {"generation": 2}, "spec": spec});
        read(&Unfinished {
            schedule: &serde_json::from_value(schedule).unwrap(),
            existing,
            now: NOW.parse().unwrap(),
        })
    }

    #[test]
    fn only_a_backup_that_can_still_succeed_blocks_the_next() {
        let running = |since: &str, message: Option<&str>| json!({"phase": "Running", "startedAt": format!("2026-01-01T{since}:00Z"), "message": message});
        let pending = json!({"phase": "Pending", "message": "no claim"});
        for (claim, generation, status, blocks, is_corrected) in [
            ("right", "2", Value::Null, true, false),
            ("right", "2", pending.clone(), false, false),
            ("typo", "1", pending.clone(), false, true),
            ("from-webhook", "2", pending, false, false),
            ("typo", "1", running("08:00", None), true, false),
            ("right", "2", running("11:55", Some("no node")), true, false),
            (
                "right",
                "2",
                running("11:40", Some("no node")),
                false,
                false,
            ),
            (
                "typo",
                "1",
                running("11:55", Some("no account")),
                false,
                true,
            ),
            ("typo", "1", json!({"phase": "Failed"}), false, true),
            ("right", "1", json!({"phase": "Failed"}), false, false),
            ("former", "1", json!({"phase": "Complete"}), false, false),
        ] {
            let existing = [backup(claim, generation, status.clone())];
            let found = with(&existing, |it| (it.blocking().is_some(), it.is_corrected()));
            assert_eq!(found, (blocks, is_corrected), "{claim} {status}");
        }
    }

    #[test]
    fn a_stuck_backup_is_reported_until_its_successor_has_a_status() {
        let stuck = backup(
            "typo",
            "1",
            json!({"phase": "Pending", "message": "no claim"}),
        );
        let read = |it: &Unfinished<'_>| (it.problem(), it.replaced().count());
        let existing = [backup("right", "2", Value::Null), stuck.clone()];
        assert_eq!(
            with(&existing, read),
            (Some("typo waits: no claim".to_owned()), 0)
        );
        let existing = [backup("right", "2", json!({"phase": "Running"})), stuck];
        assert_eq!(with(&existing, read), (None, 1));
    }
}
