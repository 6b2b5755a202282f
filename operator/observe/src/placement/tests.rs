//! The nodes `dead`, `blip` and `live` are in the zone `a`, and `cut` is alone in the zone `b`.

use serde_json::{Value, from_value, json};

use super::*;
use crate::fake_api::api_server;

const LONG_AGO: &str = "2020-01-01T00:00:00Z";

fn node(name: &str) -> Option<Value> {
    let (ready, since) = match name {
        "dead" | "cut" => ("Unknown", LONG_AGO.to_owned()),
        "blip" => ("Unknown", Timestamp::now().to_string()),
        "live" => ("True", LONG_AGO.to_owned()),
        // An answer that the operator cannot use.
        "secret" => return Some(json!([])),
        _ => return None,
    };
    let attached = json!({"name": format!("kubernetes.io/csi/disks^on-{name}"), "devicePath": ""});
    Some(json!({"metadata": {"name": name}, "status": {
        "conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": since}],
        "volumesAttached": [attached],
    }}))
}

fn pod(name: &str, node: Option<&str>, phase: &str, claim: &str) -> Value {
    let volume = json!({"name": "v", "persistentVolumeClaim": {"claimName": claim}});
    json!({
        "metadata": {"name": name, "namespace": "prod", "uid": claim, "creationTimestamp": LONG_AGO},
        "spec": {"nodeName": node, "containers": [], "volumes": [volume]},
        "status": {"phase": phase},
    })
}

/// A claim and its volume have the same name, which describes them.
fn objects(path: &str, query: &str) -> Option<Value> {
    let list = |items: Value| Some(json!({"metadata": {}, "items": items}));
    match path.rsplit('/').collect::<Vec<_>>()[..] {
        [name, "nodes", ..] => node(name),
        ["nodes", ..] if query.contains("zone-a") => {
            list(json!(["dead", "blip", "live"].map(node)))
        }
        ["nodes", ..] if query.contains("zone-b") => list(json!([node("cut")])),
        ["nodes", ..] => list(json!([])),
        [name, "persistentvolumeclaims", ..] => {
            let mode = if name == "shared" {
                "ReadWriteMany"
            } else {
                "ReadWriteOnce"
            };
            Some(json!({"spec": {"accessModes": [mode], "volumeName": name}}))
        }
        [name, "persistentvolumes", ..] => {
            let zone = if name.starts_with("zone-") {
                name
            } else {
                "zone-a"
            };
            let term =
                json!({"matchExpressions": [{"key": "zone", "operator": "In", "values": [zone]}]});
            Some(json!({"spec": {
                "csi": {"driver": "disks", "volumeHandle": name},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
            }}))
        }
        ["pods", ..] => list(json!([
            pod("old", Some("dead"), "Running", "held"),
            pod("old", Some("dead"), "Running", "shared"),
            pod("done", Some("dead"), "Succeeded", "free"),
            pod("archiver", Some("blip"), "Running", "busy"),
        ])),
        ["events", ..] if query.contains("broken") => list(json!([
            {"metadata": {}, "involvedObject": {}, "reason": "FailedMount", "message": "bad superblock"},
        ])),
        _ => None,
    }
}

#[tokio::test]
async fn a_pod_is_lost_with_its_node_but_not_in_a_short_silence() {
    let client = api_server(objects);
    let lost = async |pod: Value| lost_node(&client, &from_value(pod).unwrap()).await;
    let on = |node| pod("take", Some(node), "Running", "c");
    let dead = lost(on("dead")).await.unwrap();
    assert!(
        dead.contains("kubectl taint node dead node.kubernetes.io/out-of-service"),
        "{dead}"
    );
    let deleted = lost(on("deleted")).await.unwrap();
    assert!(
        deleted.contains("node deleted, which no longer exists"),
        "{deleted}"
    );
    for node in ["live", "blip", "secret"] {
        assert_eq!(lost(on(node)).await, None, "{node}");
    }
    assert_eq!(
        lost(pod("take", Some("dead"), "Succeeded", "c")).await,
        None
    );
    let mut evicted = on("secret");
    evicted["metadata"]["deletionTimestamp"] = json!(LONG_AGO);
    assert!(lost(evicted).await.unwrap().contains("node secret"));
}

#[tokio::test]
async fn a_waiting_pod_names_the_node_that_keeps_its_volume() {
    let client = api_server(objects);
    let obstacle = async |node, phase, claim| {
        volume_obstacle(
            &client,
            &from_value(pod("new", node, phase, claim)).unwrap(),
        )
        .await
    };
    for (node, claim, expected) in [
        (Some("live"), "on-dead", "kubectl taint node dead"),
        (None, "held", "kubectl taint node dead"),
        (None, "zone-b", "only be used on node cut"),
        (None, "zone-c", "needs a node with zone in (zone-c)"),
        (Some("live"), "busy", "node blip for pod archiver"),
        (Some("live"), "broken", "on node live: bad superblock"),
    ] {
        let found = obstacle(node, "Pending", claim).await.unwrap_or_default();
        assert!(found.contains(expected), "{claim}: {found}");
    }
    for (node, phase, claim) in [
        ("live", "Pending", "free"),
        ("live", "Pending", "shared"),
        ("live", "Pending", "on-live"),
        ("blip", "Pending", "busy"),
        ("live", "Running", "on-dead"),
    ] {
        assert_eq!(obstacle(Some(node), phase, claim).await, None, "{claim}");
    }
}

#[tokio::test]
async fn a_restoring_pod_names_the_node_of_its_backup() {
    let client = api_server(objects);
    let obstacle = async |phase, claim| {
        let pod = from_value(pod("db-0", None, phase, claim)).unwrap();
        backup_obstacle(&client, &pod).await
    };
    let found = obstacle("Pending", "zone-b").await.unwrap();
    assert!(found.contains("only be used on node cut"), "{found}");
    assert_eq!(obstacle("Running", "zone-b").await, None);
    assert_eq!(obstacle("Pending", "free").await, None);
}
