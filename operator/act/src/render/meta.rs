//! The metadata of all objects of a cluster: name, labels and owner.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use mainstay_operator_api::owner::{owns, takes_over};

use super::ClusterInfo;
use crate::labels;

impl ClusterInfo<'_> {
    /// Metadata of an object that is deleted with the cluster.
    pub(crate) fn owned_metadata(&self, name: &str) -> ObjectMeta {
        ObjectMeta {
            name: Some(name.to_owned()),
            namespace: Some(self.namespace.to_owned()),
            labels: Some(self.labels()),
            owner_references: Some(vec![self.owner()]),
            ..ObjectMeta::default()
        }
    }

    /// The labels of all objects except pods and claims.
    pub(crate) fn labels(&self) -> BTreeMap<String, String> {
        merge_labels(&self.spec.common_labels, labels::of(self.name))
    }

    /// Whether the object belongs to the cluster, or the cluster takes it over.
    pub(crate) fn may_change(&self, object: &ObjectMeta) -> bool {
        owns(self.uid, object) || self.takes_over(object)
    }

    /// Whether a backup tool has restored the object without its owner, and the cluster takes it over.
    pub(crate) fn takes_over(&self, object: &ObjectMeta) -> bool {
        takes_over(self.spec, &labels::selector(self.name), object)
    }

    pub(crate) fn owner(&self) -> OwnerReference {
        OwnerReference {
            api_version: "mainstay.dev/v1alpha1".to_owned(),
            kind: "MainstayCluster".to_owned(),
            name: self.name.to_owned(),
            uid: self.uid.to_owned(),
            controller: Some(true),
            block_owner_deletion: Some(true),
        }
    }
}

/// Merges the user's labels with those of the operator. The operator's labels have precedence, because selectors use them.
pub(crate) fn merge_labels(
    user_labels: &BTreeMap<String, String>,
    operator_labels: BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut all = user_labels.clone();
    all.extend(operator_labels);
    all
}
