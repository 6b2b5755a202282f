//! The metrics of a schedule, on which the alerts are based.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use mainstay_operator_api::MainstayBackupSchedule;
use mainstay_operator_api::backup::MainstayBackupScheduleStatus;

use super::drill::RESTORABLE;
use crate::reconciler::metrics::BackupHealth;
use mainstay_operator_plan::Calendar;

/// `calendar` is `None` if `spec.schedule` cannot be parsed. Then no backup ever starts, so the next backup counts as
/// overdue immediately. While the cluster is hibernated, no backup is due, but restore drills continue.
pub fn health(
    schedule: &MainstayBackupSchedule,
    status: &MainstayBackupScheduleStatus,
    calendar: Option<&Calendar>,
    last_backup_failed: bool,
    hibernated: bool,
) -> BackupHealth {
    let time = |time: &Time| time.0;
    let last_success = status.last_success_at.as_ref().map(time);
    if schedule.spec.suspend {
        return BackupHealth {
            last_success,
            ..BackupHealth::default()
        };
    }
    let since = last_success.or_else(|| schedule.creation_timestamp().as_ref().map(time));
    BackupHealth {
        last_success,
        due: since
            .filter(|_| !hibernated)
            .and_then(|since| match calendar {
                Some(calendar) => calendar.after(since),
                None => Some(since),
            }),
        failed: Some(last_backup_failed),
        former: u32::try_from(status.former_backups.len()).ok(),
        drill_failed: status
            .conditions
            .iter()
            .find(|condition| condition.type_ == RESTORABLE)
            .map(|condition| condition.status == "False"),
        ..BackupHealth::default()
    }
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use serde_json::json;

    use super::*;

    fn at(text: &str) -> Option<Timestamp> {
        Some(text.parse().unwrap())
    }

    fn schedule(suspend: bool, last_success: Option<&str>, cron: &str) -> MainstayBackupSchedule {
        serde_json::from_value(json!({
            "apiVersion": "mainstay.dev/v1alpha1",
            "kind": "MainstayBackupSchedule",
            "metadata": {"name": "nightly", "creationTimestamp": "2026-01-01T12:00:00Z"},
            "spec": {
                "cluster": "db", "schedule": cron, "suspend": suspend,
                "destination": {"volume": {"claimName": "c"}},
            },
            "status": {"lastSuccessAt": last_success, "conditions": [{
                "type": "Restorable", "status": "False", "reason": "x", "message": "",
                "lastTransitionTime": "2026-01-01T12:00:00Z",
            }]},
        }))
        .unwrap()
    }

    fn health_of(schedule: &MainstayBackupSchedule, hibernated: bool) -> BackupHealth {
        let status = schedule.status.clone().unwrap();
        let calendar = Calendar::parse(&schedule.spec.schedule).ok();
        health(schedule, &status, calendar.as_ref(), true, hibernated)
    }

    #[test]
    fn no_backup_of_a_hibernated_cluster_is_due() {
        let daily = schedule(false, Some("2026-01-05T02:31:00Z"), "@daily");
        assert_eq!(health_of(&daily, false).due, at("2026-01-06T00:00:00Z"));
        let hibernated = health_of(&daily, true);
        assert_eq!(hibernated.due, None);
        assert_eq!(hibernated.drill_failed, Some(true));
    }

    #[test]
    fn the_due_time_is_computed_from_the_last_successful_backup() {
        let last = "2026-01-05T02:31:00Z";
        let health = health_of(&schedule(false, Some(last), "30 2 * * *"), false);
        assert_eq!(health.last_success, at(last));
        assert_eq!(health.due, at("2026-01-06T02:30:00Z"));
        assert_eq!(
            (health.failed, health.drill_failed),
            (Some(true), Some(true))
        );
        // For a new schedule, the due time is computed from the creation time.
        let of_new_schedule = health_of(&schedule(false, None, "30 2 * * *"), false);
        assert_eq!(
            (of_new_schedule.last_success, of_new_schedule.due),
            (None, at("2026-01-02T02:30:00Z"))
        );
    }

    #[test]
    fn an_invalid_schedule_is_overdue_and_a_suspended_one_is_not() {
        let broken = health_of(&schedule(false, None, "61 * * * *"), false);
        assert_eq!(broken.due, at("2026-01-01T12:00:00Z"));
        for cron in ["30 2 * * *", "61 * * * *"] {
            let suspended = health_of(&schedule(true, Some("2026-01-05T02:31:00Z"), cron), false);
            let expected = BackupHealth {
                last_success: at("2026-01-05T02:31:00Z"),
                ..BackupHealth::default()
            };
            assert_eq!(suspended, expected, "{cron}");
        }
    }
}
