//! An old spelling means the same as the new one.

use serde_json::{Value, from_value, json};

use super::*;
use crate::backup::{BackupPhase, MainstayBackupSpec};
use crate::bootstrap::SnapshotRef;

/// Kind, a spec with an old spelling, and the fields that replace that spelling.
const EXAMPLES: &str = "
- [MainstayCluster, {storage: {class: fast}}, {storage: {storageClassName: fast}}]
- [MainstayCluster, {auth: {rootSecret: root}}, {auth: {rootSecret: {name: root}}}]
- - MainstayCluster
  - {bootstrap: {restoreFrom: {from: {path: a.db, at: {s3: {bucket: old, credentialsSecret: keys}}}}}}
  - {bootstrap: {restoreFrom: {from: {path: a.db, at: {s3: {bucket: old, credentialsSecret: {name: keys}}}}}}}
- - MainstayBackup
  - {cluster: db, destination: {s3: {bucket: old, credentialsSecret: keys}}}
  - {destination: {s3: {bucket: old, credentialsSecret: {name: keys}}}}
- - MainstayBackupSchedule
  - {cluster: db, schedule: '@daily', destination: {s3: {bucket: old, credentialsSecret: keys}}}
  - {destination: {s3: {bucket: old, credentialsSecret: {name: keys}}}}
- - MainstayBackupSchedule
  - {cluster: db, schedule: '@daily', destination: {volume: {claimName: a}}, suspend: false, suspended: true}
  - {suspend: true, suspended: false}
- [MainstayUser, {cluster: db, password: {secretName: a}}, {password: {secret: {name: a}}}]
- [MainstayKeySet, {cluster: db, prefix: a/, suspend: false, suspended: true}, {suspend: true, suspended: false}]
- [MainstayKeySet, {cluster: db, prefix: a/, prune: false, unlisted: Delete}, {prune: true, unlisted: Keep}]
";

fn read(kind: &str, spec: Value) -> Value {
    match kind {
        "MainstayCluster" => json!(from_value::<MainstayClusterSpec>(spec).unwrap()),
        "MainstayBackup" => json!(from_value::<MainstayBackupSpec>(spec).unwrap()),
        "MainstayUser" => json!(from_value::<MainstayUserSpec>(spec).unwrap()),
        "MainstayKeySet" => json!(from_value::<MainstayKeySetSpec>(spec).unwrap()),
        _ => json!(from_value::<MainstayBackupScheduleSpec>(spec).unwrap()),
    }
}

#[test]
fn each_old_spelling_means_the_same_as_the_new_one() {
    let examples: Vec<(String, Value, Value)> = serde_yaml::from_str(EXAMPLES).unwrap();
    assert_eq!(examples.len(), SPELLINGS.len());
    for ((kind, old, changes), row) in examples.into_iter().zip(SPELLINGS) {
        let mut new = old.clone();
        let changes = changes.as_object().unwrap().clone();
        new.as_object_mut().unwrap().extend(changes);
        let meaning = read(&kind, new);
        let field = &meaning.pointer(row.parent).unwrap()[row.new];
        assert!(!field.is_null() && field != false, "{meaning}");
        assert_eq!(read(&kind, old), meaning);
    }
}

#[test]
fn the_key_of_a_password_stays_if_both_spellings_are_set() {
    let password = json!({"secretName": "a", "secret": {"name": "a", "key": "admin"}});
    let spec = read(
        "MainstayUser",
        json!({"cluster": "db", "password": password}),
    );
    assert_eq!(spec["password"]["secret"]["key"], "admin");
}

#[test]
fn old_values_outside_of_specs_are_read() {
    let at = json!({"s3": {"bucket": "old", "credentialsSecret": "keys"}});
    let snapshot: SnapshotRef = from_value(json!({"at": at, "path": "a.db"})).unwrap();
    assert_eq!(
        json!(snapshot)["at"]["s3"]["credentialsSecret"]["name"],
        "keys"
    );
    let phase: BackupPhase = from_value(json!("Verifying")).unwrap();
    assert_eq!(phase, BackupPhase::Running);
}
