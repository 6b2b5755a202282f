//! Kubernetes objects that several tests create. kubectl adds the namespace.

use serde_json::{Value, json};

/// An object of the core API. `field` names its main field, such as `spec` or `data`, and `content` is
/// the value of that field.
pub fn core_object(kind: &str, name: &str, field: &str, content: Value) -> Value {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, field: content})
}

pub fn secret(name: &str, data: Value) -> Value {
    core_object("Secret", name, "stringData", data)
}

pub fn namespace(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
}

/// A namespace that enforces the restricted Pod Security standard.
pub fn restricted_namespace(name: &str) -> Value {
    let mut namespace = namespace(name);
    namespace["metadata"]["labels"] = json!({"pod-security.kubernetes.io/enforce": "restricted"});
    namespace
}

/// A custom resource of Mainstay, such as a MainstayCluster.
pub fn custom_resource(kind: &str, name: &str, spec: &Value) -> Value {
    json!({
        "apiVersion": "mainstay.dev/v1alpha1", "kind": kind,
        "metadata": {"name": name}, "spec": spec,
    })
}

/// The spec of a pod that satisfies the restricted Pod Security standard.
pub fn restricted_pod(mut container: Value, volumes: Value) -> Value {
    container["securityContext"] = json!({
        "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"]},
        "readOnlyRootFilesystem": true,
    });
    json!({
        "securityContext": {
            "runAsNonRoot": true,
            // The group that may write to the volumes.
            "fsGroup": 65532,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        "containers": [container],
        "volumes": volumes,
    })
}

/// The objects of a list that kubectl has printed.
pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list["items"].as_array().into_iter().flatten()
}
