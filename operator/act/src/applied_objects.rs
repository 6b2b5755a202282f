//! Remembers which objects the operator has applied, to detect drift.
//!
//! With each object, the API server stores a list of the fields that the operator owns. When somebody else changes or
//! removes a field, the field disappears from this list. So an object has drifted if and only if its list has changed.
//! The operator does not need to compare fields, and values that defaults or webhooks add do not count as drift.
//!
//! The operator remembers the lists only in memory. After a restart the operator applies every object once, which changes
//! nothing if there is no drift.

use std::collections::HashMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use parking_lot::Mutex;
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::apply::MANAGER;

/// The applied objects of all clusters, by the UID of the cluster and the key of the object.
#[derive(Debug, Default)]
pub struct AppliedObjects {
    clusters: Mutex<HashMap<String, HashMap<String, Entry>>>,
    /// See [`AppliedObjects::trusting_operator`].
    trusts_operator: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    uid: String,
    /// Digest of the rendered object.
    desired_digest: [u8; 32],
    /// Digest of the list of fields that the operator owns.
    owned_fields_digest: [u8; 32],
}

impl Entry {
    fn of(desired: &Value, found: &ObjectMeta) -> Option<Entry> {
        Some(Entry {
            uid: found.uid.clone()?,
            desired_digest: digest(desired),
            owned_fields_digest: owned_fields_digest(found)?,
        })
    }
}

impl AppliedObjects {
    /// For a process that applies nothing itself, such as the kubectl plugin. If the operator has applied an object,
    /// [`AppliedObjects::is_current`] assumes that the object has not drifted.
    pub fn trusting_operator() -> AppliedObjects {
        AppliedObjects {
            trusts_operator: true,
            ..AppliedObjects::default()
        }
    }

    /// Remembers an object that was applied.
    pub fn remember(&self, cluster: &str, key: &str, desired: &Value, found: &ObjectMeta) {
        let Some(entry) = Entry::of(desired, found) else {
            return;
        };
        let mut clusters = self.clusters.lock();
        let objects = clusters.entry(cluster.to_owned()).or_default();
        objects.insert(key.to_owned(), entry);
    }

    /// Whether an object has the desired state and has not drifted.
    pub fn is_current(
        &self,
        cluster: &str,
        key: &str,
        desired: &Value,
        found: &ObjectMeta,
    ) -> bool {
        let Some(current) = Entry::of(desired, found) else {
            return false;
        };
        if self.trusts_operator {
            return true;
        }
        let clusters = self.clusters.lock();
        let known = clusters.get(cluster).and_then(|objects| objects.get(key));
        known == Some(&current)
    }

    /// Forgets the objects of a deleted cluster.
    pub fn forget(&self, cluster: &str) {
        self.clusters.lock().remove(cluster);
    }
}

/// A digest of the list of fields that the operator owns; `None` if it owns none.
fn owned_fields_digest(found: &ObjectMeta) -> Option<[u8; 32]> {
    let entries = found.managed_fields.as_ref()?;
    let entry = entries.iter().find(|entry| {
        entry.manager.as_deref() == Some(MANAGER)
            && entry.operation.as_deref() == Some("Apply")
            && entry.subresource.as_deref().unwrap_or_default().is_empty()
    })?;
    Some(digest(&entry.fields_v1.as_ref()?.0))
}

/// Equal values have equal digests, because the order of fields is stable, both in rendered objects and in responses of
/// the API server.
fn digest(value: &Value) -> [u8; 32] {
    Sha256::digest(value.to_string()).into()
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::{FieldsV1, ManagedFieldsEntry};
    use serde_json::json;

    use super::*;

    fn meta(uid: &str, fields: Value) -> ObjectMeta {
        ObjectMeta {
            uid: Some(uid.into()),
            managed_fields: Some(vec![ManagedFieldsEntry {
                manager: Some(MANAGER.into()),
                operation: Some("Apply".into()),
                fields_v1: Some(FieldsV1(fields)),
                ..ManagedFieldsEntry::default()
            }]),
            ..ObjectMeta::default()
        }
    }

    #[test]
    fn with_trusting_operator_an_applied_object_is_current_without_being_remembered() {
        let (objects, desired) = (AppliedObjects::trusting_operator(), json!({"a": 1}));
        let is_current = |found: &ObjectMeta| objects.is_current("c", "svc", &desired, found);
        assert!(is_current(&meta("u", json!({"f:a": {}}))));
        // An object that the operator did not apply.
        assert!(!is_current(&ObjectMeta {
            uid: Some("u".into()),
            ..ObjectMeta::default()
        }));
    }

    #[test]
    fn an_object_is_not_current_after_drift_or_a_change_of_the_desired_state() {
        let objects = AppliedObjects::default();
        let (desired, found) = (json!({"a": 1}), meta("u", json!({"f:a": {}})));
        let is_current =
            |desired: &Value, found: &ObjectMeta| objects.is_current("c", "svc", desired, found);
        assert!(!is_current(&desired, &found));
        objects.remember("c", "svc", &desired, &found);
        assert!(is_current(&desired, &found));
        assert!(!is_current(&json!({"a": 2}), &found));
        assert!(!is_current(&desired, &meta("u", json!({}))));
        assert!(!is_current(&desired, &meta("v", json!({"f:a": {}}))));
        assert!(!is_current(&desired, &ObjectMeta::default()));
        objects.forget("c");
        assert!(!is_current(&desired, &found));
    }
}
