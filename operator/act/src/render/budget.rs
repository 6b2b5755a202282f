//! The PodDisruptionBudget of a cluster.

use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use mainstay_operator_plan::disruption;
use mainstay_operator_plan::observed::Observed;

use super::ClusterInfo;
use crate::labels;

/// The budget that the cluster needs in its present state, if it needs one.
pub fn desired(info: &ClusterInfo<'_>, observed: &Observed) -> Option<PodDisruptionBudget> {
    let mut budget = render(info, crate::parts::min_available(observed)?);
    if disruption::may_evict_unready(observed) {
        budget.spec.as_mut()?.unhealthy_pod_eviction_policy = Some("AlwaysAllow".to_owned());
    }
    Some(budget)
}

/// A budget that keeps at least `min_available` members running while nodes are drained.
pub fn render(info: &ClusterInfo<'_>, min_available: u32) -> PodDisruptionBudget {
    let min_available = i32::try_from(min_available).unwrap_or(i32::MAX);
    PodDisruptionBudget {
        metadata: info.owned_metadata(info.name),
        spec: Some(PodDisruptionBudgetSpec {
            // Use a number: for a percentage, Kubernetes would have to look up the size of the StatefulSet.
            min_available: Some(IntOrString::Int(min_available)),
            selector: Some(LabelSelector {
                match_labels: Some(labels::of(info.name)),
                ..LabelSelector::default()
            }),
            // If the quorum is lost, do not evict the remaining pods.
            unhealthy_pod_eviction_policy: Some("IfHealthyBudget".to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    }
}
