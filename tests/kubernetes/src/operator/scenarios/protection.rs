//! The namespace of a protected cluster is deleted, and no volume is lost: first with the admission policies of the chart, then
//! without them. The second part ends with the steps of `docs/kubernetes/volumes.md#protect-a-cluster-from-deletion`.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::manual::run_commands;
use crate::expect::expect_error;
use crate::kubectl::{Kubectl, wait_output};
use crate::objects;
use crate::operator::backups::{CLAIM, back_up, on_volume};
use crate::operator::cluster::Cluster;
use crate::operator::etcdctl::Etcdctl;
use crate::operator::{plugin, s3};

const NAMESPACE: &str = "protected";
const CLAIMS: [&str; 4] = ["data-db-0", "data-db-1", "data-db-2", CLAIM];
const REFUSAL: &str = "has deletion protection";
/// The bindings of the policies that protect clusters, namespaces and claims.
const BINDINGS: &str = "validatingadmissionpolicybindings mainstay-operator-namespace-deletion \
    mainstay-operator-deletion mainstay-operator-claim-deletion mainstay-operator-member-claim-deletion";

pub fn delete_namespace(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::in_namespace(kubectl, NAMESPACE, "db");
    let kubectl = &cluster.kubectl;
    kubectl.apply(&[objects::restricted_namespace(NAMESPACE), s3::claim(CLAIM)])?;
    cluster.apply_and_wait(3, &json!({"deletionProtection": true}))?;
    Etcdctl::open(&cluster)?.put("kept", "on its volumes")?;
    let backup = back_up(&cluster, "first", on_volume("db"), "Delete")?;
    replace_member(&cluster)?;
    let mut volumes = Vec::new();
    for claim in CLAIMS {
        let (claim, is_marked) = (format!("pvc {claim}"), |text: &str| {
            text.contains("protection.mainstay.dev")
        });
        kubectl.wait_field(&claim, "{.metadata.finalizers}", is_marked)?;
        expect_error(
            kubectl.run(&format!("delete {claim} --wait=false")),
            REFUSAL,
        )?;
        volumes.push(kubectl.field(&claim, "{.spec.volumeName}")?);
    }
    let delete = || kubectl.output(&format!("delete namespace {NAMESPACE} --wait=false"));
    expect_error(delete(), REFUSAL)?;
    Etcdctl::open(&cluster)?.expect_value("kept", "on its volumes")?;

    without_policies(kubectl, || {
        wait_output(
            "the namespace is being deleted",
            kubectl.limit,
            delete,
            |_| true,
        )?;
        // When Kubernetes has removed its own finalizer from a claim, only ours keeps the volume.
        for claim in CLAIMS {
            let is_last = |text: &str| text == "protection.mainstay.dev/db";
            kubectl.wait_field(
                &format!("pvc {claim}"),
                "{.metadata.finalizers[*]}",
                is_last,
            )?;
        }
        Ok(())
    })?;
    move_to_new_namespace(&cluster, &volumes)?;
    cluster.apply_and_wait(3, &json!({"bootstrap": {"adoptVolumes": true}}))?;
    Etcdctl::open(&cluster)?.expect_value("kept", "on its volumes")?;
    let restored = Cluster::in_namespace(kubectl, NAMESPACE, "restored");
    let from = json!({"at": on_volume("db"), "path": backup["path"]});
    restored.apply_and_wait(1, &json!({"bootstrap": {"restoreFrom": {"from": from}}}))?;
    Etcdctl::open(&restored)?.expect_value("kept", "on its volumes")?;
    kubectl.run(&format!("delete namespace {NAMESPACE} --timeout=180s"))
}

/// The protection does not keep the operator from deleting the volume of a member that it has removed.
fn replace_member(cluster: &Cluster) -> Result<()> {
    let old = cluster.field("pvc", "data-db-2", "{.metadata.uid}")?;
    cluster.annotate("replace-member", "2:1")?;
    cluster
        .kubectl
        .wait_field("pvc data-db-2", "{.metadata.uid}", |uid| uid != old)?;
    cluster.wait_ready(3).map(drop)
}

fn without_policies(kubectl: &Kubectl, action: impl FnOnce() -> Result<()>) -> Result<()> {
    let mut bindings = kubectl.json(BINDINGS)?;
    kubectl.run(&format!("delete {BINDINGS}"))?;
    let result = action();
    for binding in bindings["items"].as_array_mut().into_iter().flatten() {
        binding["metadata"]["resourceVersion"] = Value::Null;
    }
    kubectl.send("create -f -", &bindings)?;
    result
}

/// Runs the commands with `patch` that `doctor` recommends, in its order. They end the protection.
fn follow_doctor(cluster: &Cluster) -> Result<()> {
    let is_refused = |reasons: &str| reasons.contains("DeletionRefused");
    let diagnose = || plugin::run(cluster, "doctor", &[]);
    let limit = cluster.kubectl.limit;
    let diagnosis = wait_output("doctor sees the deletion", limit, diagnose, is_refused)?;
    let is_patch = |line: &&str| line.contains(" patch ") && line.contains(r#"-p '{"spec""#);
    let commands: Vec<&str> = diagnosis.lines().filter(is_patch).collect();
    run_commands(cluster, &std::env::temp_dir(), &commands.join("\n")).map(drop)
}

/// Lets the deletion finish without the volumes, and binds them to new claims.
fn move_to_new_namespace(cluster: &Cluster, volumes: &[String]) -> Result<()> {
    let kubectl = &cluster.kubectl;
    let change =
        |volume: &str, spec: Value| kubectl.patch(&format!("pv {volume}"), &json!({"spec": spec}));
    for volume in volumes {
        let phase = kubectl.field(&format!("pv {volume}"), "{.status.phase}")?;
        ensure!(phase == "Bound", "the volume {volume} is {phase}");
    }
    follow_doctor(cluster)?;
    kubectl.wait_deleted(&format!("namespace {NAMESPACE}"))?;
    kubectl.apply(&[objects::restricted_namespace(NAMESPACE)])?;
    for (name, volume) in CLAIMS.into_iter().zip(volumes) {
        change(
            volume,
            json!({"claimRef": {"uid": null, "resourceVersion": null}}),
        )?;
        let mut claim = s3::claim(name);
        claim["spec"]["volumeName"] = json!(volume);
        kubectl.apply(&[claim])?;
        kubectl.wait_field(&format!("pvc {name}"), "{.status.phase}", |phase| {
            phase == "Bound"
        })?;
        change(volume, json!({"persistentVolumeReclaimPolicy": "Delete"}))?;
    }
    Ok(())
}
