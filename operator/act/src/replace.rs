//! The metadata for replacing a whole object. Secrets are replaced, not applied, so that a write fails if somebody else
//! has changed them meanwhile.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

/// Returns `own`, with the resource version, labels, annotations and finalizers of the `existing` object.
///
/// Other programs rely on what they have added. For example, an annotation can tell a controller to copy a Secret to
/// other namespaces. If both have a label with the same key, the value of `own` is used.
pub fn metadata(own: ObjectMeta, existing: &ObjectMeta) -> ObjectMeta {
    let mut labels = existing.labels.clone().unwrap_or_default();
    labels.extend(own.labels.clone().unwrap_or_default());
    ObjectMeta {
        resource_version: existing.resource_version.clone(),
        labels: Some(labels),
        annotations: existing.annotations.clone(),
        finalizers: existing.finalizers.clone(),
        ..own
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn what_others_have_added_stays() {
        let existing = json!({
            "resourceVersion": "7", "labels": {"ours": "changed", "team": "shop"},
            "annotations": {"copy-to": "shop"}, "finalizers": ["example.com/copies"],
        });
        let own = json!({"name": "db-client-tls", "labels": {"ours": "right"}});
        let mut expected = existing.clone();
        expected["name"] = json!("db-client-tls");
        expected["labels"]["ours"] = json!("right");
        let merged = metadata(from_value(own).unwrap(), &from_value(existing).unwrap());
        assert_eq!(json!(merged), expected);
    }
}
