//! How the first pod differs while a backup replaces the old data of a cluster.

use k8s_openapi::api::core::v1::PodSpec;

use super::workload::WorkloadState;

/// The ids of the cluster and its members are derived from `--initial-cluster-token`. They must differ from the old ids.
pub(super) fn adapt(mut pod: PodSpec, state: &WorkloadState) -> PodSpec {
    let Some(incarnation) = state.replacement else {
        return pod;
    };
    let containers = pod.containers.iter_mut();
    for arg in containers.flat_map(|container| container.args.iter_mut().flatten()) {
        if arg.starts_with("--initial-cluster-token=") {
            arg.push_str(&format!("-{incarnation}"));
        }
    }
    pod
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use mainstay_operator_api::MainstayClusterSpec;
    use serde_json::json;

    use super::*;
    use crate::render::{ClusterInfo, Settings, pod};

    #[test]
    fn a_cluster_whose_data_is_replaced_gets_another_id() {
        let operator_image = Some("operator".to_owned());
        let info = ClusterInfo {
            name: "db",
            namespace: "prod",
            uid: "u",
            annotations: &BTreeMap::new(),
            spec: &MainstayClusterSpec::default(),
            settings: &Settings {
                operator_image,
                ..Settings::default()
            },
        };
        let snapshot = json!({"at": {"volume": {"claimName": "backups"}}, "path": "a.db"});
        let state = WorkloadState {
            replicas: 1,
            storage_size: "8Gi".to_owned(),
            storage_class: None,
            claim_labels: None,
            claim_annotations: None,
            restore: serde_json::from_value(snapshot).unwrap(),
            replacement: Some(7),
            default_requests: false,
            stop_delay: false,
            strict_cas: false,
        };
        let text = json!(pod::template(&info, &state)).to_string();
        assert!(text.contains("--initial-cluster-token=u-7"), "{text}");
    }
}
