//! Keeps the pods that mount a claim with backups on one node. An archiver mounts its claim all the time, and most volumes
//! can be attached to only one node.

use k8s_openapi::api::core::v1::{Affinity, PodAffinityTerm, WeightedPodAffinityTerm};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use mainstay_operator_api::backup::Destination;

const CLAIM: &str = "mainstay.dev/archive-claim";
const LABEL_MAX: usize = 63;
const WEIGHT_MAX: i32 = 100;

/// The label of all pods that mount the claim of the destination.
pub fn label(destination: &Destination) -> Option<(String, String)> {
    let name = &destination.volume.as_ref()?.claim_name;
    let start = name.get(..LABEL_MAX).unwrap_or(name);
    let value = start.trim_end_matches(['-', '.']);
    Some((CLAIM.to_owned(), value.to_owned()))
}

/// Adds the rule for a pod that has the [`label`] itself. The scheduler lets such a pod run on any node while no other pod has
/// the label. That exception needs the pod to match all its required rules, so beside another one this is only a preference.
pub fn join(affinity: &mut Affinity, destination: &Destination, is_required: bool) {
    let Some(label) = label(destination) else {
        return;
    };
    let pod_affinity_term = PodAffinityTerm {
        label_selector: Some(LabelSelector {
            match_labels: Some([label].into()),
            ..LabelSelector::default()
        }),
        topology_key: "kubernetes.io/hostname".to_owned(),
        ..PodAffinityTerm::default()
    };
    let rules = affinity.pod_affinity.get_or_insert_default();
    let required = &mut rules.required_during_scheduling_ignored_during_execution;
    if is_required && required.as_ref().is_none_or(Vec::is_empty) {
        *required = Some(vec![pod_affinity_term]);
        return;
    }
    let preferred = &mut rules.preferred_during_scheduling_ignored_during_execution;
    preferred
        .get_or_insert_default()
        .push(WeightedPodAffinityTerm {
            weight: WEIGHT_MAX,
            pod_affinity_term,
        });
}
