//! The operator reads the records that its earlier versions have written.

use mainstay_operator_plan::record::Record;
use serde_json::{Value, json};

/// A record with all fields of the first release.
fn first_release() -> Value {
    let at = "2026-01-02T03:04:05Z";
    let member = json!({
        "incarnation": 2, "origin": "Join", "phase": "Voter", "since": at, "formerPod": "p", "memberID": "a1", "volumeUID": "v",
    });
    json!({
        "uid": "u", "bootstrap": {"replicas": 1, "at": at, "restore": "{}"}, "clusterID": "c1", "target": 1,
        "members": {"0": member}, "lives": {"0": 2}, "hibernated": true,
        "recovery": {"phase": "Fencing", "since": at, "survivor": 0}, "recoveries": 1,
        "rotation": {"client": {"phase": "Trusting", "since": at, "from": "f"}}, "version": "0.1.0", "replacements": [at],
        "freed": {"at": at, "revision": 7}, "obeyed": {"rootSecret": "1"},
    })
}

fn assert_contains(whole: &Value, part: &Value) {
    match part.as_object() {
        Some(fields) => fields
            .iter()
            .for_each(|(name, field)| assert_contains(&whole[name], field)),
        None => assert_eq!(whole, part),
    }
}

#[test]
fn no_field_of_the_first_release_is_lost() {
    let record: Record = serde_json::from_value(first_release()).unwrap();
    assert_contains(&json!(record), &first_release());
}

#[test]
fn an_enlargement_with_its_start_time_keeps_its_size() {
    let mut stored = first_release();
    stored["growth"] = json!({"bytes": 1024, "at": "2026-01-02T03:04:05Z"});
    let record: Record = serde_json::from_value(stored).unwrap();
    assert_eq!(record.growth.unwrap().bytes, 1024);
}

#[test]
fn a_restore_that_waits_for_its_check_keeps_the_old_data() {
    let mut stored = first_release();
    stored["bootstrap"]["bumpRevision"] = json!(77);
    stored["oldData"] = json!({"phase": "Checking", "volumes": {"0": "v"}});
    let record: Record = serde_json::from_value(stored).unwrap();
    assert_eq!(json!(record)["oldData"]["phase"], "Stopping");
}
