//! Turns stored objects into those that `kubectl create` accepts, and that stay.

use serde_json::Value;

use super::{Object, fields_at};

/// With a deletion field, or an owner that is gone, Kubernetes would delete the object again.
const KEPT_METADATA: [&str; 5] = ["name", "namespace", "labels", "annotations", "finalizers"];
const DELETION_FINALIZERS: [&str; 2] = ["foregroundDeletion", "orphan"];
/// Other objects need these, in this order.
const FIRST: [&str; 8] = [
    "Namespace",
    "CustomResourceDefinition",
    "LimitRange",
    "ServiceAccount",
    "Secret",
    "ConfigMap",
    "PersistentVolume",
    "PersistentVolumeClaim",
];
/// Pods must not start before their rights and policies. The last three refuse other objects until they work.
const LAST: [&str; 11] = [
    "Pod",
    "ReplicationController",
    "ReplicaSet",
    "Deployment",
    "StatefulSet",
    "DaemonSet",
    "Job",
    "CronJob",
    "ResourceQuota",
    "MutatingWebhookConfiguration",
    "ValidatingWebhookConfiguration",
];

pub fn rank(object: &Object) -> usize {
    let mut order = FIRST.iter().chain(&["all others"]).chain(&LAST);
    order
        .position(|kind| *kind == object.text("/kind"))
        .unwrap_or(FIRST.len())
}

fn is_custom(object: &Object) -> bool {
    let group = object
        .text("/apiVersion")
        .split('/')
        .next()
        .unwrap_or_default();
    group.contains('.') && !group.ends_with(".k8s.io")
}

/// Why an object is left out below a prefix, if a person may miss it.
pub fn omission(object: &Object) -> Option<&'static str> {
    let mut conditions = object.json["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten();
    let has_ended = match &*object.kind() {
        "v1/Pod" => matches!(object.text("/status/phase"), "Succeeded" | "Failed"),
        "batch/v1/Job" => conditions.any(|it| {
            (it["type"] == "Complete" || it["type"] == "Failed") && it["status"] == "True"
        }),
        _ => false,
    };
    let may_have_data = is_custom(object)
        || (object.kind() == "v1/ConfigMap"
            && object.json.pointer("/metadata/ownerReferences").is_some());
    match is_generated(object) {
        true => may_have_data
            .then_some("left out, because a controller owns it; ask for its key to get it"),
        false => has_ended.then_some("left out, because it has finished and would run again"),
    }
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
        "v1/Secret" | "v1/PersistentVolumeClaim" | "v1/PersistentVolume" => false,
        _ if name.is_empty() || owners.any(|owner| owner["controller"] == true) => true,
        "v1/Event" | "networking.k8s.io/v1/IPAddress" => true,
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
        "v1/PersistentVolumeClaim" if !object.text("/spec/volumeName").is_empty() => Some(
            "it needs its old volume; if that still exists, remove `spec.claimRef.uid` from it, but only with the reclaim policy Retain",
        ),
        "v1/Service" if !matches!(object.text("/spec/clusterIP"), "" | "None") => {
            Some("it asks for its old address, which another Service may have now")
        }
        "v1/ServiceAccount" if object.text("/metadata/name") == "default" => Some(
            "if Kubernetes has made it already, pipe the manifest of this key into `kubectl replace --filename -`, and restart the pods",
        ),
        "v1/Namespace" if object.json.pointer("/status/conditions/0").is_some() => {
            Some("Kubernetes had already deleted its content; take an earlier revision or backup")
        }
        "v1/Namespace" if !object.text("/metadata/deletionTimestamp").is_empty() => Some(
            "objects that were deleted before this revision are missing; `history --prefix --namespace` lists them",
        ),
        "apps/v1/Deployment" if object.json["spec"]["paused"] == true => {
            Some("it is paused, so it gets no pods until you resume it")
        }
        "apps/v1/StatefulSet"
            if object.text("/status/currentRevision") != object.text("/status/updateRevision") =>
        {
            Some("its rollout had not ended; all pods get the new template")
        }
        "batch/v1/Job" => Some("this Job will run again"),
        _ => None,
    }
}

pub fn clean(object: Object) -> Value {
    let has_own_selector =
        object.kind() == "batch/v1/Job" && object.json["spec"]["manualSelector"] != true;
    let kind = object.kind();
    let is_token =
        kind == "v1/Secret" && object.text("/type") == "kubernetes.io/service-account-token";
    // The server drops it by itself, unless it is an ordinary field.
    let keeps_status = is_custom(&object);
    let mut json = object.json;
    let mut retain = |pointer: &str, stays: fn(&str) -> bool| {
        if let Some(fields) = fields_at(&mut json, pointer) {
            fields.retain(|name, _| stays(name));
        }
    };
    if !keeps_status {
        retain("", |name| name != "status");
    }
    // No object may name another by its old uid. Kubernetes would take that one for deleted, and erase the volume or the token.
    match &*kind {
        "v1/PersistentVolume" => retain("/spec/claimRef", |name| {
            !matches!(name, "uid" | "resourceVersion")
        }),
        "snapshot.storage.k8s.io/v1/VolumeSnapshotContent" => {
            retain("/spec/volumeSnapshotRef", |name| {
                !matches!(name, "uid" | "resourceVersion")
            })
        }
        "v1/Secret" if is_token => {
            retain("/metadata/annotations", |name| {
                name != "kubernetes.io/service-account.uid"
            });
            retain("/data", |name| name != "token");
        }
        "v1/Pod" => retain("/spec", |name| name != "ephemeralContainers"),
        _ => {}
    }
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn object(kind: &str, mut json: Value) -> Object {
        let (version, kind) = kind.rsplit_once('/').unwrap();
        json["apiVersion"] = version.into();
        json["kind"] = kind.into();
        json["metadata"]["name"] = "a".into();
        Object {
            json,
            ..Object::default()
        }
    }

    #[test]
    fn no_old_uid_comes_back() {
        let annotations = json!({"kubernetes.io/service-account.uid": "OLD", "kubernetes.io/service-account.name": "kept"});
        for stored in [
            object(
                "v1/PersistentVolume",
                json!({"spec": {"claimRef": {"name": "kept", "uid": "OLD"}}}),
            ),
            object(
                "v1/Secret",
                json!({"type": "kubernetes.io/service-account-token", "metadata": {"annotations": annotations}, "data": {"token": "OLD"}}),
            ),
            object(
                "ex.io/v1/Db",
                json!({"metadata": {"uid": "OLD"}, "status": "kept"}),
            ),
        ] {
            assert!(!is_generated(&stored));
            let text = clean(stored).to_string();
            assert!(text.contains("kept") && !text.contains("OLD"), "{text}");
        }
    }

    #[test]
    fn nothing_runs_again_or_before_its_policies() {
        let job = |state| {
            object(
                "batch/v1/Job",
                json!({"status": {"conditions": [{"type": state, "status": "True"}]}}),
            )
        };
        assert!(omission(&job("Complete")).is_some() && omission(&job("Suspended")).is_none());
        assert!(omission(&object("v1/Pod", json!({"status": {"phase": "Succeeded"}}))).is_some());
        assert!(rank(&object("networking.k8s.io/v1/NetworkPolicy", json!({}))) < rank(&job("")));
    }
}
