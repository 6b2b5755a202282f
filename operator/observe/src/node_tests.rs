//! Tests what the operator observes after a node was lost. The requests go to a small API server that knows one node.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use serde_json::{Value, json};

use crate::fake_api::api_server;
use crate::{nodes, pods, volumes};

/// This node exists but does not report to Kubernetes.
const SILENT: &str = "silent";
const DELETED: &str = "deleted";

/// The object that the API server returns for `path`. Each volume is on the disk of the node that has the same name.
fn find(path: &str, query: &str) -> Option<Value> {
    let node = json!({
        "metadata": {"name": SILENT},
        "status": {"conditions": [{"type": "Ready", "status": "Unknown"}]},
    });
    if path == "/api/v1/nodes" {
        let nodes = [node].into_iter().filter(|_| query.contains(SILENT));
        let nodes: Vec<Value> = nodes.collect();
        return Some(json!({"kind": "NodeList", "apiVersion": "v1", "items": nodes}));
    }
    if let Some(name) = path.strip_prefix("/api/v1/persistentvolumes/") {
        let rule = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [name]});
        let terms = json!([{ "matchExpressions": [rule] }]);
        let affinity = json!({"required": {"nodeSelectorTerms": terms}});
        return Some(json!({"metadata": {"name": name}, "spec": {"nodeAffinity": affinity}}));
    }
    (path == "/api/v1/nodes/silent").then_some(node)
}

#[tokio::test]
async fn a_volume_on_the_disk_of_a_deleted_node_is_lost() {
    let claim = |node: &str| -> PersistentVolumeClaim {
        let claim = json!({"metadata": {}, "spec": {"volumeName": node}});
        serde_json::from_value(claim).unwrap()
    };
    let claims = BTreeMap::from([(0, claim(DELETED)), (1, claim(SILENT))]);
    let volumes = volumes::read(&api_server(find), &claims, &BTreeMap::new()).await;
    assert!(volumes[&0].node_gone);
    assert!(!volumes[&1].node_gone);
}

#[tokio::test]
async fn the_node_of_a_pod_that_is_not_ready_is_observed() {
    let pod = |node: &str| -> Pod {
        let pod = json!({"metadata": {}, "spec": {"nodeName": node, "containers": []}});
        serde_json::from_value(pod).unwrap()
    };
    let pods = BTreeMap::from([(0, pod(DELETED)), (1, pod(SILENT))]);
    let pods = pods::read(&api_server(find), &pods).await;
    assert!(pods[&0].node_gone && pods[&0].silent_node.is_none());
    assert!(!pods[&1].node_gone);
    assert_eq!(pods[&1].silent_node.as_deref(), Some(SILENT));
}

#[tokio::test]
async fn an_empty_page_of_nodes_does_not_prove_that_a_node_is_gone() {
    let client = api_server(|path, query| match path {
        "/api/v1/nodes" => Some(json!({"metadata": {"continue": "more"}, "items": []})),
        _ => find(path, query),
    });
    assert!(!nodes::are_volume_nodes_gone(&client, SILENT).await);
}

#[tokio::test]
async fn the_zone_comes_from_the_pod_or_from_its_node() {
    let client = api_server(|path, _| {
        let node = json!({"metadata": {"name": "b", "labels": {nodes::ZONE: "of-node"}}});
        (path == "/api/v1/nodes/b").then_some(node)
    });
    let pod = |node: &str, labels: Value| -> Pod {
        let spec = json!({"nodeName": node, "containers": []});
        serde_json::from_value(json!({"metadata": {"labels": labels}, "spec": spec})).unwrap()
    };
    let pods = BTreeMap::from([
        (0, pod("a", json!({nodes::ZONE: "of-pod"}))),
        (1, pod("b", json!({}))),
        (2, pod(DELETED, json!({}))),
    ]);
    let pods = pods::read(&client, &pods).await;
    let zones = Vec::from_iter(pods.values().map(|pod| pod.zone.as_deref()));
    assert_eq!(zones, [Some("of-pod"), Some("of-node"), None]);
    assert_eq!(pods[&1].node.as_deref(), Some("b"));
}
