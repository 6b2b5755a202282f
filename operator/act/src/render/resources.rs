//! CPU and memory of a member. A pod that requests nothing is the first that a node evicts, and gets almost no CPU on a busy
//! node. So a member has small requests by default.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use super::ClusterInfo;
use super::workload::WorkloadState;

const DEFAULT_REQUESTS: [(&str, &str); 2] = [("cpu", "100m"), ("memory", "128Mi")];

/// A StatefulSet whose pods request nothing does not get the defaults. They would restart the members, and a full node or a
/// LimitRange could refuse the new pods.
pub fn are_defaults_wanted(live: Option<&StatefulSet>) -> bool {
    live.is_none_or(|live| {
        let pod = live.spec.iter().flat_map(|spec| &spec.template.spec);
        let containers = pod.flat_map(|pod| &pod.containers);
        let mut resources = containers.flat_map(|container| &container.resources);
        resources.any(|resources| *resources != ResourceRequirements::default())
    })
}

pub fn of(info: &ClusterInfo<'_>, state: &WorkloadState) -> Option<ResourceRequirements> {
    let requests = DEFAULT_REQUESTS.map(|(name, amount)| (name.into(), Quantity(amount.into())));
    let defaults = state.default_requests.then(|| ResourceRequirements {
        requests: Some(requests.into()),
        ..ResourceRequirements::default()
    });
    info.spec.resources.clone().or(defaults)
}
