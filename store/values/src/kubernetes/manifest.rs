//! Turns stored objects into those that `kubectl create` accepts, and that stay.

use serde_json::Value;

use super::{Object, fields_at};

/// With a deletion field, or an owner that is gone, Kubernetes would delete the object again.
const KEPT_METADATA: [&str; 5] = ["name", "namespace", "labels", "annotations", "finalizers"];
const DELETION_FINALIZERS: [&str; 2] = ["foregroundDeletion", "orphan"];
/// Other objects need these, in this order.
const FIRST: [&str; 6] = [
    "Namespace",
    "CustomResourceDefinition",
    "ServiceAccount",
    "Secret",
    "ConfigMap",
    "PersistentVolumeClaim",
];

pub fn rank(object: &Object) -> usize {
    FIRST
        .iter()
        .position(|kind| *kind == object.text("/kind"))
        .unwrap_or(FIRST.len())
}

/// Whether Kubernetes or a controller makes it.
pub fn is_generated(object: &Object) -> bool {
    let name = object.text("/metadata/name");
    let has = |pointer: &str| object.json.pointer(pointer).is_some();
    let mut owners = object.json["metadata"]["ownerReferences"]
        .as_array()
        .into_iter()
        .flatten();
    match &*object.kind() {
        // A controller would make these again, but not with their data.
        "v1/Secret" | "v1/PersistentVolumeClaim" => {
            object.text("/type") == "kubernetes.io/service-account-token"
        }
        _ if name.is_empty() || owners.any(|owner| owner["controller"] == true) => true,
        "v1/Event" => true,
        "v1/ConfigMap" => name == "kube-root-ca.crt",
        "v1/ServiceAccount" => {
            name == "default"
                && ![
                    "/imagePullSecrets",
                    "/automountServiceAccountToken",
                    "/metadata/annotations",
                ]
                .into_iter()
                .any(has)
        }
        "v1/Endpoints" => {
            has("/metadata/labels/endpoints.kubernetes.io~1managed-by")
                || has("/metadata/annotations/endpoints.kubernetes.io~1last-change-trigger-time")
        }
        _ => false,
    }
}

pub fn warning(object: &Object) -> Option<&'static str> {
    match &*object.kind() {
        "v1/PersistentVolumeClaim" if !object.text("/spec/volumeName").is_empty() => {
            Some("it needs its old volume; first remove `spec.claimRef.uid` from that")
        }
        "v1/Service" if !matches!(object.text("/spec/clusterIP"), "" | "None") => {
            Some("it asks for its old address, which another Service may have now")
        }
        "batch/v1/Job" => Some("this Job will run again"),
        _ => None,
    }
}

pub fn clean(object: Object) -> Value {
    let has_own_selector =
        object.kind() == "batch/v1/Job" && object.json["spec"]["manualSelector"] != true;
    let mut json = object.json;
    let mut retain = |pointer: &str, stays: fn(&str) -> bool| {
        if let Some(fields) = fields_at(&mut json, pointer) {
            fields.retain(|name, _| stays(name));
        }
    };
    retain("", |name| name != "status");
    retain("/metadata", |name| KEPT_METADATA.contains(&name));
    // With it, a claim whose volume is not bound to it yet counts as lost.
    retain("/metadata/annotations", |name| {
        name != "pv.kubernetes.io/bind-completed"
    });
    if has_own_selector {
        retain("/spec", |name| name != "selector");
        for labels in ["/metadata/labels", "/spec/template/metadata/labels"] {
            retain(labels, |name| !name.ends_with("controller-uid"));
        }
    }
    if let Some(Value::Array(finalizers)) = json.pointer_mut("/metadata/finalizers") {
        finalizers.retain(|name| DELETION_FINALIZERS.iter().all(|other| name != other));
    }
    json
}
