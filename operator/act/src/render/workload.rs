//! The StatefulSet of a cluster. It creates the pods and volumes of the members. The planner decides on the number of
//! pods, and when a pod is replaced. So the update strategy is `OnDelete`.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::{
    StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec,
    StatefulSetUpdateStrategy,
};
use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use mainstay_operator_api::bootstrap::SnapshotRef;

use super::{ClusterInfo, pod};
use crate::labels;

/// Name of the claim template. The claims are called `data-<pod>`.
pub const CLAIM: &str = "data";

/// The values of a StatefulSet that do not come from the cluster's spec. The API server
/// allows no change of the claim template, so `storage_size`, `storage_class`, `claim_labels` and
/// `claim_annotations` must be those of the existing StatefulSet.
#[derive(Clone, Debug, PartialEq)]
pub struct WorkloadState {
    pub replicas: u32,
    /// Size of the volumes in the claim template.
    pub storage_size: String,
    pub storage_class: Option<String>,
    pub claim_labels: Option<BTreeMap<String, String>>,
    pub claim_annotations: Option<BTreeMap<String, String>>,
    /// The snapshot to restore. Only set while the first member starts: later pods must start without the backup,
    /// because somebody may have deleted the backup by then.
    pub restore: Option<SnapshotRef>,
    /// Set while `restore` replaces old data: the incarnation of the first member.
    pub replacement: Option<u64>,
    /// See [`super::strict_cas`].
    pub strict_cas: bool,
    /// See [`super::resources`].
    pub default_requests: bool,
    /// See [`super::stop_delay`].
    pub stop_delay: bool,
}

pub fn render(info: &ClusterInfo<'_>, state: &WorkloadState) -> StatefulSet {
    StatefulSet {
        metadata: info.owned_metadata(info.name),
        spec: Some(StatefulSetSpec {
            replicas: i32::try_from(state.replicas).ok(),
            service_name: Some(format!("{}-peer", info.name)),
            selector: LabelSelector {
                match_labels: Some(labels::of(info.name)),
                ..LabelSelector::default()
            },
            template: pod::template(info, state),
            // Members wait for each other at the first start, so all pods must start at the same time.
            pod_management_policy: Some("Parallel".to_owned()),
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("OnDelete".to_owned()),
                rolling_update: None,
            }),
            persistent_volume_claim_retention_policy: Some(retention_policy()),
            volume_claim_templates: Some(vec![claim(state)]),
            revision_history_limit: Some(3),
            ..StatefulSetSpec::default()
        }),
        status: None,
    }
}

/// With this policy, Kubernetes never deletes the volumes, even if the spec of the cluster says `Delete`: only the planner
/// knows which volumes are no longer needed.
pub fn retention_policy() -> StatefulSetPersistentVolumeClaimRetentionPolicy {
    StatefulSetPersistentVolumeClaimRetentionPolicy {
        when_deleted: Some("Retain".to_owned()),
        when_scaled: Some("Retain".to_owned()),
    }
}

/// Annotations that keep Argo CD from deleting the volumes. The claims have the labels of the StatefulSet, but no owner.
/// Argo CD can track the objects of an application by the label `app.kubernetes.io/instance`. An application with the same
/// name as the cluster would then treat the claims as its own and prune them (as in ricsanfre/pi-cluster#216).
pub fn claim_annotations() -> BTreeMap<String, String> {
    let pairs = [
        ("argocd.argoproj.io/compare-options", "IgnoreExtraneous"),
        (
            "argocd.argoproj.io/sync-options",
            "Prune=false,Delete=false",
        ),
    ];
    let pairs = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
    BTreeMap::from(pairs)
}

fn claim(state: &WorkloadState) -> PersistentVolumeClaim {
    let requests = BTreeMap::from([("storage".to_owned(), Quantity(state.storage_size.clone()))]);
    PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(CLAIM.to_owned()),
            labels: state.claim_labels.clone(),
            annotations: state.claim_annotations.clone(),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            storage_class_name: state.storage_class.clone(),
            resources: Some(VolumeResourceRequirements {
                requests: Some(requests),
                limits: None,
            }),
            ..PersistentVolumeClaimSpec::default()
        }),
        status: None,
    }
}
