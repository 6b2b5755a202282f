//! Runs the health scripts of `deploy/argocd` as Argo CD does: with the resource in the Lua variable `obj`.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResourceExt, Resource};
use mainstay_operator_api::access::{MainstayRoleStatus, MainstayUserStatus};
use mainstay_operator_api::backup::{
    BackupPhase, MainstayBackupScheduleStatus, MainstayBackupStatus,
};
use mainstay_operator_api::keyset::{KeySetReason, MainstayKeySetStatus};
use mainstay_operator_api::{
    MainstayBackup, MainstayBackupSchedule, MainstayCluster, MainstayKeySet, MainstayRole,
    MainstayStore, MainstayUser,
};
use serde::Serialize;
use serde_json::{Value, json};

const FILE: &str = include_str!("../../../../deploy/argocd/argocd-cm.yaml");
const KEY_PREFIX: &str = "resource.customizations.health.mainstay.dev_";

fn scripts() -> BTreeMap<String, String> {
    let map: ConfigMap = serde_yaml::from_str(FILE).unwrap();
    let data = map.data.unwrap().into_iter();
    data.map(|(key, script)| (key.strip_prefix(KEY_PREFIX).unwrap().to_owned(), script))
        .collect()
}

/// The health that Argo CD shows for a resource with this generation and status.
pub fn health<K: Resource<DynamicType = ()>>(generation: i64, status: &impl Serialize) -> String {
    let kind = K::kind(&());
    let object = json!({
        "kind": kind,
        "metadata": { "name": "db", "generation": generation },
        "status": status,
    });
    let script = &scripts()[kind.as_ref()];
    let program = format!(
        "obj = {}\nlocal found = (function()\n{script}\nend)()\nreturn found.status, found.message",
        to_lua(&object)
    );
    let (status, _message): (String, String) = mlua::Lua::new().load(program).eval().unwrap();
    status
}

/// Converts JSON to a Lua expression. Lua sees a null field as missing, and so do the scripts in Argo CD.
fn to_lua(value: &Value) -> String {
    match value {
        Value::Null => "nil".to_owned(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::String(text) => {
            let bytes = text.bytes().map(|byte| format!("\\{byte:03}"));
            format!("\"{}\"", bytes.collect::<String>())
        }
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(to_lua).collect();
            format!("{{{}}}", items.join(","))
        }
        Value::Object(fields) => {
            let fields = fields.iter();
            let fields = fields.map(|(name, value)| format!("[{name:?}]={}", to_lua(value)));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
        }
    }
}

fn condition(kind: &str, status: &str, reason: &str) -> Vec<Condition> {
    vec![Condition {
        type_: kind.to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message: String::new(),
        observed_generation: Some(2),
        last_transition_time: Time(jiff::Timestamp::UNIX_EPOCH),
    }]
}

#[test]
fn every_kind_has_a_script() {
    let kinds = [
        MainstayBackup::crd(),
        MainstayBackupSchedule::crd(),
        MainstayCluster::crd(),
        MainstayKeySet::crd(),
        MainstayRole::crd(),
        MainstayStore::crd(),
        MainstayUser::crd(),
    ];
    let kinds = kinds.map(|definition| definition.spec.names.kind);
    assert_eq!(scripts().into_keys().collect::<Vec<_>>(), kinds);
}

#[test]
fn a_status_of_an_older_generation_is_ignored() {
    let ready = MainstayUserStatus {
        observed_generation: Some(2),
        conditions: condition("Ready", "True", "Reconciled"),
        ..MainstayUserStatus::default()
    };
    assert_eq!(health::<MainstayUser>(2, &ready), "Healthy");
    assert_eq!(health::<MainstayUser>(3, &ready), "Progressing");
    assert_eq!(health::<MainstayUser>(2, &json!(null)), "Progressing");
}

#[test]
fn temporary_problems_are_not_shown_as_degraded() {
    let rows = [
        ("True", "Reconciled", "Healthy"),
        ("False", "ClusterUnavailable", "Progressing"),
        ("False", "ClusterStandby", "Progressing"),
        ("False", "StoreStandby", "Progressing"),
        ("False", "SecretForeign", "Degraded"),
    ];
    for (status, reason, expected) in rows {
        let conditions = condition("Ready", status, reason);
        let user = MainstayUserStatus {
            observed_generation: Some(2),
            conditions: conditions.clone(),
            ..MainstayUserStatus::default()
        };
        let role = MainstayRoleStatus {
            observed_generation: Some(2),
            conditions,
            ..MainstayRoleStatus::default()
        };
        assert_eq!(health::<MainstayUser>(2, &user), expected, "{reason}");
        assert_eq!(health::<MainstayRole>(2, &role), expected, "{reason}");
    }
    let rows = [
        ("True", KeySetReason::InSync, "Healthy"),
        ("True", KeySetReason::Suspended, "Healthy"),
        ("False", KeySetReason::Drifting, "Progressing"),
        ("False", KeySetReason::Conflict, "Degraded"),
    ];
    for (status, reason, expected) in rows {
        let set = MainstayKeySetStatus {
            observed_generation: Some(2),
            conditions: condition("Ready", status, reason.text()),
            ..MainstayKeySetStatus::default()
        };
        assert_eq!(health::<MainstayKeySet>(2, &set), expected, "{reason:?}");
    }
}

#[test]
fn backups_are_healthy_once_they_are_verified() {
    let rows = [
        (BackupPhase::Pending, "False", "Progressing"),
        (BackupPhase::Running, "False", "Progressing"),
        (BackupPhase::Complete, "True", "Healthy"),
        (BackupPhase::Failed, "False", "Degraded"),
    ];
    for (phase, complete, expected) in rows {
        let backup = MainstayBackupStatus {
            observed_generation: Some(2),
            phase: Some(phase),
            conditions: condition("Complete", complete, "Backup"),
            ..MainstayBackupStatus::default()
        };
        assert_eq!(health::<MainstayBackup>(2, &backup), expected, "{phase:?}");
    }
    let late = MainstayBackupScheduleStatus {
        observed_generation: Some(2),
        conditions: condition("Ready", "False", "NotOnTime"),
        ..MainstayBackupScheduleStatus::default()
    };
    assert_eq!(health::<MainstayBackupSchedule>(2, &late), "Degraded");
}
