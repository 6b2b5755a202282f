//! The metadata for replacing a whole object. Secrets are replaced, not applied, so that a write fails if somebody else
//! has changed them meanwhile.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use mainstay_operator_api::owner::owns;

use crate::render::meta::merge_labels;

/// Returns the desired metadata, plus the resource version, labels, annotations and finalizers of the existing object. If a
/// label is both desired and existing, it gets the desired value.
///
/// The existing metadata is kept because other programs rely on what they have added. For example, an annotation can tell a
/// controller to copy a Secret to other namespaces.
///
/// If the object has no owner with the UID `owner_uid`, only the resource version is kept. Anybody could have created such an
/// object, and could use such an annotation to get a copy of the private key that the operator writes.
pub fn metadata(desired: ObjectMeta, existing: &ObjectMeta, owner_uid: &str) -> ObjectMeta {
    let resource_version = existing.resource_version.clone();
    if !owns(owner_uid, existing) {
        return ObjectMeta {
            resource_version,
            ..desired
        };
    }
    let existing_labels = existing.labels.clone().unwrap_or_default();
    let labels = merge_labels(&existing_labels, desired.labels.clone().unwrap_or_default());
    ObjectMeta {
        resource_version,
        labels: Some(labels),
        annotations: existing.annotations.clone(),
        finalizers: existing.finalizers.clone(),
        ..desired
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    /// Replaces an object that belongs to the resource with the uid `ours`.
    fn replace(owner_uid: &str) -> serde_json::Value {
        let existing = json!({
            "resourceVersion": "7", "labels": {"app": "changed", "team": "shop"},
            "annotations": {"copy-to": "shop"}, "finalizers": ["example.com/copies"],
            "ownerReferences": [{"apiVersion": "v1", "kind": "Any", "name": "db", "uid": "ours"}],
        });
        let desired = from_value(json!({"labels": {"app": "db"}})).unwrap();
        json!(metadata(desired, &from_value(existing).unwrap(), owner_uid))
    }

    #[test]
    fn metadata_that_others_have_added_is_kept() {
        let expected = json!({
            "resourceVersion": "7", "labels": {"app": "db", "team": "shop"},
            "annotations": {"copy-to": "shop"}, "finalizers": ["example.com/copies"],
        });
        assert_eq!(replace("ours"), expected);
    }

    #[test]
    fn an_object_that_is_taken_over_loses_its_metadata() {
        let expected = json!({"resourceVersion": "7", "labels": {"app": "db"}});
        assert_eq!(replace("another"), expected);
    }
}
