//! Ownership of objects. The operator changes and deletes only objects that belong to the cluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::{GROUP, MainstayClusterSpec};

/// Whether the resource with this uid owns the object.
pub fn owns(uid: &str, object: &ObjectMeta) -> bool {
    let mut owners = object.owner_references.iter().flatten();
    owners.any(|owner| owner.uid == uid)
}

/// Whether a cluster takes over an object that has no owner. Backup tools such as Velero restore objects without their
/// owners. `selector` selects the objects that the operator has created for a cluster with this name.
pub fn takes_over(spec: &MainstayClusterSpec, selector: &str, object: &ObjectMeta) -> bool {
    let has_owner = object.owner_references.iter().flatten().next().is_some();
    let has_label = |pair: &str| {
        let (key, value) = pair.split_once('=')?;
        let found = object.labels.as_ref()?.get(key)?;
        (found == value).then_some(())
    };
    spec.adopts_volumes() && !has_owner && selector.split(',').all(|pair| has_label(pair).is_some())
}

/// Kinds of objects whose deletion can delete data: Kubernetes may delete volumes together with their StatefulSet.
const KINDS_WITH_DATA: [&str; 2] = ["PersistentVolumeClaim ", "StatefulSet "];

/// Returns advice for the user if an existing object has a name that the operator needs. `what` is the kind and name of the
/// object. `needed_by` is the resource that needs the name, such as `MainstayCluster db`.
/// `rename_advice` says how to use another name.
///
/// Never advises to delete data, because there may be no other copy. Never advises to delete an object of another Mainstay
/// resource either. Two resources can need the same name: the clusters `db` and `db-peer` both need the Secret `db-peer-ca`.
pub fn foreign_object_advice(
    what: &str,
    object: &ObjectMeta,
    needed_by: &str,
    rename_advice: &str,
) -> String {
    let owners = object.owner_references.iter().flatten();
    let mainstay_owners = owners.filter(|owner| owner.api_version.split('/').next() == Some(GROUP));
    let mut owner_names = mainstay_owners.map(|owner| format!("{} {}", owner.kind, owner.name));
    let has_data = KINDS_WITH_DATA.iter().any(|kind| what.starts_with(kind));
    // An owner with the name `needed_by` is an earlier resource of that name, which no longer exists.
    match owner_names.find(|name| name != needed_by) {
        Some(owner) => format!("{owner} needs it, so {rename_advice}"),
        None if has_data => rename_advice.to_owned(),
        None => format!("delete it, or {rename_advice}"),
    }
}

/// The message for an object that the cluster needs but does not own. `what` is the kind and name of the object.
pub fn foreign_object_message(cluster: &str, what: &str, object: &ObjectMeta) -> String {
    let needed_by = format!("MainstayCluster {cluster}");
    let advice = foreign_object_advice(what, object, &needed_by, "give this cluster another name");
    format!("{what} exists but does not belong to this cluster: {advice}")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn object(labels: Value, owners: Value) -> ObjectMeta {
        serde_json::from_value(json!({"labels": labels, "ownerReferences": owners})).unwrap()
    }

    #[test]
    fn only_restored_objects_of_the_operator_are_taken_over() {
        let spec = |adopts: bool| -> MainstayClusterSpec {
            serde_json::from_value(json!({"bootstrap": {"adoptVolumes": adopts}})).unwrap()
        };
        let selector = "instance=db,managed-by=operator";
        let labels = json!({"instance": "db", "managed-by": "operator", "velero": "restored"});
        let owner = json!({"apiVersion": "v1", "kind": "A", "name": "a", "uid": "u"});
        let restored = object(labels.clone(), json!([]));
        assert!(takes_over(&spec(true), selector, &restored));
        assert!(!takes_over(&spec(false), selector, &restored));
        let owned = object(labels, json!([owner]));
        assert!(!takes_over(&spec(true), selector, &owned));
        let without_operator_label = object(json!({"instance": "db"}), json!([]));
        assert!(!takes_over(&spec(true), selector, &without_operator_label));
    }

    #[test]
    fn no_message_advises_to_delete_data() {
        let object = ObjectMeta::default();
        let advises_deletion =
            |what: &str| foreign_object_message("db", what, &object).contains("delete");
        assert!(advises_deletion("Service db"));
        assert!(
            !advises_deletion("PersistentVolumeClaim data-db-0")
                && !advises_deletion("StatefulSet db")
        );
    }

    #[test]
    fn no_message_advises_to_delete_an_object_of_another_cluster() {
        let message = |api_version: &str, cluster: &str| {
            let kind = "MainstayCluster";
            let owner = json!({"apiVersion": api_version, "kind": kind, "name": "db", "uid": "u"});
            let secret = object(json!({}), json!([owner]));
            foreign_object_message(cluster, "Secret db-peer-ca", &secret)
        };
        let for_other_cluster = message("mainstay.dev/v1alpha1", "db-peer");
        assert!(
            for_other_cluster.contains("MainstayCluster db needs it")
                && !for_other_cluster.contains("delete"),
            "{for_other_cluster}"
        );
        assert!(message("example.com/v1", "db-peer").contains("delete it"));
        // The owner is a former cluster of the same name.
        assert!(message("mainstay.dev/v1alpha1", "db").contains("delete it"));
    }
}
