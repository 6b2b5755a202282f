//! Tests what the operator observes after a node was lost. The requests go to a small API server that knows one node.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::Client;
use mainstay_operator_api::{MainstayCluster, MainstayClusterSpec};
use mainstay_operator_plan::observed::{Availability, Reclaim, Volume};
use serde_json::{Value, json};

use crate::fake_api::api_server;
use crate::{mounts, nodes, persistent_volumes, places, pods, volumes};

/// This node exists but does not report to Kubernetes.
const SILENT: &str = "silent";
const DELETED: &str = "deleted";
/// A zone without nodes.
const ZONE: &str = "empty";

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
    if path == "/api/v1/persistentvolumes" {
        let volume = |namespace: &str, claim: &str| {
            json!({
                "metadata": {"name": claim, "resourceVersion": "1"},
                "spec": {"claimRef": {"namespace": namespace, "name": claim}},
            })
        };
        let items = [
            volume("prod", "data-db-2"),
            volume("prod", "rescue"),
            volume("other", "data-db-1"),
        ];
        return Some(json!({"metadata": {}, "items": items}));
    }
    if let Some(name) = path.strip_prefix("/api/v1/persistentvolumes/") {
        let key = if name == ZONE {
            nodes::ZONE
        } else {
            "kubernetes.io/hostname"
        };
        let rule = json!({"key": key, "operator": "In", "values": [name]});
        let terms = json!([{ "matchExpressions": [rule] }]);
        let affinity = json!({"required": {"nodeSelectorTerms": terms}});
        let spec = json!({"nodeAffinity": affinity, "persistentVolumeReclaimPolicy": "Delete"});
        return Some(json!({"metadata": {"name": name, "resourceVersion": "1"}, "spec": spec}));
    }
    (path == "/api/v1/nodes/silent").then_some(node)
}

/// Observes a claim that has no pod, and is bound to the volume with this name.
async fn read_volume(client: &Client, name: &str) -> (Volume, persistent_volumes::Found) {
    let claim = json!({"metadata": {}, "spec": {"volumeName": name}});
    let claim: PersistentVolumeClaim = serde_json::from_value(claim).unwrap();
    let claims = BTreeMap::from([(0, claim)]);
    let mut cluster = MainstayCluster::new("db", MainstayClusterSpec::default());
    cluster.metadata.namespace = Some("prod".to_owned());
    let (mut volumes, pods) = (volumes::read(&claims), BTreeMap::new());
    let found = persistent_volumes::read(client, &cluster, &claims, &pods, &mut volumes).await;
    (volumes.remove(&0).unwrap(), found.unwrap())
}

#[tokio::test]
async fn only_a_volume_on_the_disk_of_a_deleted_node_is_lost() {
    for (name, nodes, is_lost) in [
        (DELETED, Availability::Missing, true),
        (SILENT, Availability::Down, false),
        (ZONE, Availability::Missing, false),
    ] {
        let (volume, _) = read_volume(&api_server(find), name).await;
        assert_eq!(volume.node_gone, is_lost, "{name}");
        let backing = volume.backing.unwrap();
        assert_eq!(backing.reclaim, Reclaim::Deleted);
        let place = backing.place.unwrap();
        assert_eq!((place.name.as_str(), place.nodes), (name, nodes));
    }
}

#[tokio::test]
async fn a_retained_volume_that_a_person_has_bound_to_another_claim_is_left_alone() {
    let (_, found) = read_volume(&api_server(find), SILENT).await;
    let ordinals = found.retained_volumes.iter().map(|volume| volume.ordinal);
    assert_eq!(Vec::from_iter(ordinals), [2]);
}

#[tokio::test]
async fn events_can_only_rule_out_that_a_pod_waits_for_its_volume() {
    // The uid of each pod says which event it has.
    let client = api_server(|_, query| {
        let event = |reason: &str, message: &str, year: &str| {
            json!([{
                "metadata": {}, "involvedObject": {}, "reason": reason, "message": message,
                "lastTimestamp": format!("{year}-01-01T00:00:00Z"),
            }])
        };
        let items = match query.rsplit("%3D").next()? {
            "none" => json!([]),
            "disk" => event("FailedMount", "path does not exist", "2021"),
            "secret" => event("FailedMount", "secret \"db-tls\" not found", "2021"),
            "pull" => event("Pulling", "", "2021"),
            "oldpull" => event("Pulling", "", "2020"),
            "network" => event("FailedCreatePodSandBox", "", "2021"),
            _ => return None,
        };
        Some(json!({"metadata": {}, "items": items}))
    });
    for (uid, has_sandbox, waits) in [
        ("none", "False", true),
        ("disk", "False", true),
        ("oldpull", "False", true),
        ("none", "True", false),
        ("secret", "False", false),
        ("pull", "False", false),
        ("network", "False", false),
        ("unreadable", "False", false),
    ] {
        let condition = json!({
            "type": "PodReadyToStartContainers", "status": has_sandbox, "lastTransitionTime": "2021-01-01T00:00:00Z",
        });
        for (state, may_wait) in [
            (json!({"waiting": {"reason": "ContainerCreating"}}), true),
            (
                json!({"terminated": {"reason": "Unknown", "exitCode": 255}}),
                true,
            ),
            (json!({"waiting": {"reason": "CrashLoopBackOff"}}), false),
        ] {
            let status =
                json!({"conditions": [condition], "containerStatuses": [{"state": state}]});
            let pod = json!({"metadata": {"uid": uid, "namespace": "prod"}, "status": status});
            let pod = serde_json::from_value(pod).unwrap();
            let since = mounts::mounting_since(&client, &pod).await;
            assert_eq!(since.is_some(), waits && may_wait, "{uid}: {state}");
        }
    }
}

#[tokio::test]
async fn a_zone_is_open_only_through_a_node_that_the_spec_allows() {
    let client = api_server(|_, query| {
        let ready = json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}});
        let nodes = [ready].into_iter().filter(|_| !query.contains("databases"));
        Some(json!({"metadata": {}, "items": Vec::from_iter(nodes)}))
    });
    let volume = find(&format!("/api/v1/persistentvolumes/{ZONE}"), "");
    let volume = serde_json::from_value(volume.unwrap()).unwrap();
    for (pool, nodes) in [
        ("general", Availability::Open),
        ("databases", Availability::Closed),
    ] {
        let scheduling = serde_json::from_value(json!({"nodeSelector": {"pool": pool}})).unwrap();
        let place = places::of_volume(&client, &volume, &scheduling).await;
        assert_eq!(place.unwrap().nodes, nodes);
    }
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
        "/api/v1/nodes" if query.contains("more") => find(path, SILENT),
        "/api/v1/nodes" => Some(json!({"metadata": {"continue": "more"}, "items": []})),
        _ => find(path, query),
    });
    assert!(!read_volume(&client, DELETED).await.0.node_gone);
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
