//! Tests when drills start, and how their results are compared with the backup.

use serde_json::{Value, json};

use super::*;
use crate::backups::outcome::RestoreResult;
use crate::reconciler::fake_api;
use mainstay_operator_agent::{Outcome, StoredSnapshot};

fn schedule(status: Value) -> MainstayBackupSchedule {
    serde_json::from_value(json!({
        "apiVersion": "mainstay.dev/v1alpha1",
        "kind": "MainstayBackupSchedule",
        "metadata": {"name": "nightly", "uid": "u", "creationTimestamp": "2026-01-10T00:00:00Z"},
        "spec": {
            "cluster": "db", "schedule": "@daily", "restoreDrill": {"schedule": "@monthly"},
            "destination": {"volume": {"claimName": "c"}},
        },
        "status": status,
    }))
    .unwrap()
}

#[test]
fn drills_have_their_own_schedule_and_failed_ones_are_repeated() {
    let condition = |status: &str| {
        json!([{
            "type": "Restorable", "status": status, "reason": "x", "message": "",
            "lastTransitionTime": "2026-02-01T00:30:00Z",
        }])
    };
    let last_drill = "2026-02-01T00:30:00Z";
    let monthly = Calendar::parse("@monthly").unwrap();
    for (status, next_drill) in [
        (json!({}), "2026-02-01T00:00:00Z"),
        (json!({"lastDrillAt": last_drill}), "2026-03-01T00:00:00Z"),
        (
            json!({"lastDrillAt": last_drill, "conditions": condition("True")}),
            "2026-03-01T00:00:00Z",
        ),
        (
            json!({"lastDrillAt": last_drill, "conditions": condition("False")}),
            "2026-02-01T06:30:00Z",
        ),
    ] {
        let due = due(&monthly, &schedule(status.clone()));
        assert_eq!(due, Some(next_drill.parse().unwrap()), "{status}");
    }
}

#[tokio::test]
async fn the_outcome_says_why_a_drill_does_not_start() {
    let (client, _) = fake_api::client(|_, uri| match uri.path().ends_with("/pods") {
        true => {
            let condition = json!({"type": "PodScheduled", "status": "False", "message": "taint"});
            let status = json!({"conditions": [condition]});
            fake_api::list(vec![json!({"metadata": {"name": "p"}, "status": status})])
        }
        false => {
            let owner = json!({"apiVersion": "v1", "kind": "x", "name": "nightly", "uid": "u"});
            let metadata = json!({"name": "nightly-drill", "uid": "j", "ownerReferences": [owner]});
            (200, json!({"metadata": metadata}))
        }
    });
    let drills = Drills {
        context: &Context::with_client(client),
        namespace: "n",
        schedule: &schedule(json!({})),
        existing: &[],
        cluster: None,
    };
    let mut status = MainstayBackupScheduleStatus::default();
    let outcome = drills.reconcile(&mut status, Timestamp::now()).await;
    let reason = outcome.unwrap().waiting_reason.unwrap();
    assert!(
        reason.contains("pod p cannot be scheduled: taint"),
        "{reason}"
    );
}

#[test]
fn a_difference_from_the_backup_is_a_failed_drill() {
    let backup = |sha256: &str, revision, keys| MainstayBackupStatus {
        sha256: Some(sha256.to_owned()),
        revision,
        keys,
        ..MainstayBackupStatus::default()
    };
    let mut snapshot = RestoredSnapshot {
        outcome: Outcome::new(
            "a.db".to_owned(),
            StoredSnapshot {
                bytes: 100,
                sha256: "ab".to_owned(),
            },
        ),
        restored: Some(RestoreResult {
            bytes: 200,
            stores: 0,
            keys: 3,
            revision: 7,
        }),
    };
    assert_eq!(compare(&backup("ab", Some(7), Some(3)), &snapshot), Ok(()));
    for (status, reason_part) in [
        (backup("cd", Some(7), Some(3)), "SHA-256"),
        (backup("ab", Some(8), Some(3)), "revision"),
        (backup("ab", Some(7), Some(4)), "number of keys"),
    ] {
        let reason = compare(&status, &snapshot).unwrap_err();
        assert!(reason.contains(reason_part), "{reason}");
    }
    // If the log of the restore cannot be read, only the checksum is compared.
    snapshot.restored = None;
    assert_eq!(compare(&backup("ab", Some(8), None), &snapshot), Ok(()));
    assert!(compare(&backup("cd", None, None), &snapshot).is_err());
}
