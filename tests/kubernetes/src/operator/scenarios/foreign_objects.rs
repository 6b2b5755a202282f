//! Tests two things that the operator must not change:
//! - An object of another owner, even if a cluster needs an object with the same name.
//! - The version of the members, after the operator has rejected a new version.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::kubectl::Kubectl;
use crate::objects::{core_object, secret};
use crate::operator::cluster::Cluster;

const CLUSTER: &str = "taken";
/// These objects have the names that the operator would use for the cluster's objects.
const OBJECTS: [&str; 3] = [
    "secret/taken-client-tls",
    "service/taken-client",
    "pdb/taken",
];

fn objects() -> [Value; 3] {
    let service = json!({"selector": {"app": "theirs"}, "ports": [{"port": 80}]});
    let objects = [
        secret("taken-client-tls", json!({"tls.crt": "theirs"})),
        core_object("Service", "taken-client", "spec", service),
        disruption_budget("taken"),
    ];
    objects.map(|mut object| {
        object["metadata"]["labels"] = json!({"by": "them"});
        object
    })
}

/// A PodDisruptionBudget for pods that do not belong to a cluster.
pub fn disruption_budget(name: &str) -> Value {
    let spec = json!({"maxUnavailable": 1, "selector": {"matchLabels": {"app": "theirs"}}});
    let mut budget = core_object("PodDisruptionBudget", name, "spec", spec);
    budget["apiVersion"] = json!("policy/v1");
    budget
}

/// The fields of an object that the operator could change.
pub fn changeable_fields(object: &Value) -> Value {
    let metadata = [
        "uid",
        "labels",
        "annotations",
        "ownerReferences",
        "deletionTimestamp",
    ];
    let metadata = metadata.map(|key| &object["metadata"][key]);
    json!([metadata, object["spec"], object["data"]])
}

fn read_objects(kubectl: &Kubectl, names: &[&str]) -> Result<Vec<Value>> {
    let read = |name: &&str| Ok(changeable_fields(&kubectl.json(name)?));
    names.iter().map(read).collect()
}

/// Creating and deleting the cluster does not change the foreign [`OBJECTS`]. After the user deletes the Secret and the
/// Service, the cluster is formed, and the status reports that the cluster has no PodDisruptionBudget of its own.
pub fn check(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::new(kubectl, CLUSTER);
    let kubectl = &cluster.kubectl;
    kubectl.apply(&objects())?;
    let before = read_objects(kubectl, &OBJECTS)?;
    // `first` is the index of the first object that still exists.
    let expect_unchanged = |first: usize| {
        let now = read_objects(kubectl, &OBJECTS[first..])?;
        ensure!(now == before[first..], "foreign objects have changed");
        Ok(())
    };
    cluster.apply(1, &json!({}))?;
    let names = ["Secret taken-client-tls", "Service taken-client"];
    cluster.wait_condition("Degraded", "ObjectForeign", &names)?;
    expect_unchanged(0)?;
    kubectl.run("delete msc taken")?;
    expect_unchanged(0)?;
    // Use three members now, because a cluster with one member needs no PodDisruptionBudget.
    cluster.apply(3, &json!({}))?;
    cluster.wait_condition("Degraded", "ObjectForeign", &names)?;
    let [secret, service, budget] = OBJECTS;
    kubectl.run(&format!("delete {secret} {service}"))?;
    let expected = ["PodDisruptionBudget taken"];
    cluster.wait_condition("Degraded", "ObjectForeign", &expected)?;
    expect_unchanged(2)?;
    kubectl.run(&format!("delete {budget}"))?;
    cluster.wait_ready(3).map(drop)
}

/// The operator rejects a version, but applies other changes of the spec. Each of these changes updates
/// the StatefulSet, and none may change its image.
pub fn reject_version(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::new(kubectl, CLUSTER);
    let kubectl = &cluster.kubectl;
    let image = "{.spec.template.spec.containers[0].image}";
    let before = kubectl.field("statefulset taken", image)?;
    cluster.patch(&json!({"version": "0.1.0"}))?;
    let expected = ["goes back by at most one release"];
    cluster.wait_condition("Degraded", "VersionRefused", &expected)?;
    for (change, expected) in [
        (json!({"replicas": 2}), "2 2"),
        // Kubernetes omits the number of ready pods if it is zero.
        (json!({"hibernated": true}), "0 "),
        (json!({"hibernated": false}), "2 2"),
    ] {
        cluster.patch(&change)?;
        let path = "{.spec.replicas} {.status.readyReplicas}";
        kubectl.wait_field("statefulset taken", path, |found| found == expected)?;
        let now = kubectl.field("statefulset taken", image)?;
        ensure!(now == before, "image {before} became {now} after {change}");
    }
    cluster.delete()
}
