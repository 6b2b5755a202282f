//! Scaling, a killed leader, replaced followers, rolling updates and hibernation.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use crate::operator::NEXT_VERSION;
use crate::operator::cluster::{Cluster, condition};
use crate::operator::times;

/// Exactly one pod has the label `leader`, and the status names the same pod.
pub fn check_one_leader(cluster: &Cluster) -> Result<()> {
    let leader = cluster.leader()?;
    let result = cluster.wait_until("the status names the leader", |object| {
        object["status"]["leader"] == *leader
    });
    result.map(drop)
}

pub fn scale(cluster: &Cluster, members: u32, case_name: &str) -> Result<()> {
    // kubectl uses the scale subresource, like an autoscaler.
    let scale = format!("scale msc {} --replicas={members}", cluster.name);
    cluster.kubectl.run(&scale)?;
    times::record(case_name, cluster.wait_ready(members)?);
    // The default of `whenScaled` is Delete, so the volumes of removed members are deleted.
    let removed_pod = cluster.pod(members);
    let objects = format!("pod/{removed_pod} pvc/data-{removed_pod}");
    cluster.kubectl.wait_deleted(&objects)?;
    let get_last_pod = format!("get pod {}", cluster.pod(members - 1));
    cluster.kubectl.run(&get_last_pod)
}

pub fn kill_leader(cluster: &Cluster) -> Result<()> {
    let leader = cluster.leader()?;
    let since = Instant::now();
    let killed_uid = cluster.kill(&leader)?;
    cluster.wait_leader_label(|names| !names.is_empty() && names != leader)?;
    let what = "from a killed leader pod to a label on the next leader";
    times::record(what, since.elapsed());
    cluster.wait_pod_replaced(&leader, &killed_uid, 3)?;
    times::record("from a killed leader pod to 3/3 ready", since.elapsed());
    Ok(())
}

/// A follower loses its pod and its volume. The operator replaces the member.
pub fn lose_volume(cluster: &Cluster) -> Result<()> {
    let took = replace_follower(cluster, |pod, _| {
        // One command deletes both, because the operator deletes the pod itself soon after the claim was deleted.
        let objects = format!("pvc/data-{pod} pod/{pod}");
        let delete = format!("delete {objects} --wait=false --grace-period=0 --force");
        cluster.kubectl.run(&delete)
    })?;
    times::record("from a lost volume to 3/3 ready", took);
    Ok(())
}

/// Somebody deletes the PersistentVolume of a follower. Its claim stays, in phase `Lost`.
pub fn delete_persistent_volume(cluster: &Cluster) -> Result<()> {
    let kubectl = &cluster.kubectl;
    let replaced = replace_follower(cluster, |pod, _| {
        let volume = cluster.field("pvc", &format!("data-{pod}"), "{.spec.volumeName}")?;
        let volume = format!("pv/{volume}");
        kubectl.run(&format!("delete {volume} --wait=false"))?;
        kubectl.patch(&volume, &json!({"metadata": {"finalizers": null}}))?;
        kubectl.run(&format!(
            "delete pod {pod} --grace-period=0 --force --ignore-not-found"
        ))
    });
    replaced.map(drop)
}

/// The volume of a follower is on the disk of a node that was deleted. The operator replaces the member after
/// `recovery.replaceAfterSeconds`.
pub fn lose_disk(cluster: &Cluster) -> Result<()> {
    cluster.patch(&json!({"recovery": {"replaceAfterSeconds": 60}}))?;
    let took = replace_follower(cluster, |pod, _| {
        let volume = cluster.field("pvc", &format!("data-{pod}"), "{.spec.volumeName}")?;
        let node =
            json!({"key": "kubernetes.io/hostname", "operator": "In", "values": ["deleted"]});
        let terms = json!([{ "matchExpressions": [node] }]);
        let affinity = json!({"required": {"nodeSelectorTerms": terms}});
        let change = json!({"spec": {"nodeAffinity": affinity}});
        cluster.kubectl.patch(&format!("pv {volume}"), &change)?;
        cluster.kill(pod).map(drop)
    })?;
    times::record("from a lost node and its disk to 3/3 ready", took);
    Ok(())
}

/// Calls `inject_fault` with the pod and the hexadecimal id of a follower, and waits until the operator has
/// replaced this member. Returns how long it took.
pub fn replace_follower(
    cluster: &Cluster,
    inject_fault: impl FnOnce(&str, &str) -> Result<()>,
) -> Result<Duration> {
    let leader = cluster.leader()?;
    let mut pods = (0..3).map(|ordinal| cluster.pod(ordinal));
    let pod = pods.find(|pod| *pod != leader);
    let pod = pod.context("there is no follower")?;
    let old_id = member_id(&cluster.get()?, &pod)
        .with_context(|| format!("the status has no id for {pod}"))?;
    let since = Instant::now();
    inject_fault(&pod, &old_id)?;
    cluster.wait_until("a new member has replaced the old one", |object| {
        member_id(object, &pod).is_some_and(|id| id != old_id)
    })?;
    cluster.wait_ready(3)?;
    Ok(since.elapsed())
}

/// The hexadecimal id of a member, from the status.
fn member_id(cluster: &Value, pod: &str) -> Option<String> {
    let members = cluster["status"]["members"].as_array()?;
    let member = members.iter().find(|member| member["name"] == *pod)?;
    member["id"].as_str().map(str::to_owned)
}

/// Updates all members to [`NEXT_VERSION`]. The leader must be updated last.
pub fn rolling_update(cluster: &Cluster) -> Result<()> {
    let leader = cluster.leader()?;
    let since = Instant::now();
    cluster.patch(&json!({"version": NEXT_VERSION}))?;
    cluster.wait_ready(3)?;
    times::record("rolling update of three members", since.elapsed());
    let mut pods = Vec::new();
    for ordinal in 0..3 {
        let pod = cluster.pod(ordinal);
        let image = cluster.field("pod", &pod, "{.spec.containers[0].image}")?;
        ensure!(image.ends_with(NEXT_VERSION), "{pod} runs {image}");
        let created = cluster.field("pod", &pod, "{.metadata.creationTimestamp}")?;
        pods.push((created, pod));
    }
    pods.sort();
    match pods.last() {
        Some((_, last)) if *last == leader => Ok(()),
        last => bail!("{last:?} was updated last, but {leader} was the leader"),
    }
}

/// Hibernates the cluster and resumes it. It must be the same cluster afterwards.
pub fn hibernate(cluster: &Cluster) -> Result<()> {
    let id = cluster.get()?["status"]["clusterID"].clone();
    cluster.patch(&json!({"hibernated": true}))?;
    cluster.wait_until("the cluster is hibernated", |object| {
        object["status"]["phase"] == "Hibernated"
    })?;
    let pods = cluster.pods()?;
    ensure!(pods.is_empty(), "a hibernated cluster has {pods:?}");
    retain_volumes_and_delete_stateful_set(cluster)?;
    cluster.patch(&json!({"hibernated": false}))?;
    let took = cluster.wait_ready(3)?;
    times::record("from the end of hibernation to 3/3 ready", took);
    let is_same = cluster.get()?["status"]["clusterID"] == id;
    ensure!(is_same, "the cluster id has changed");
    Ok(())
}

/// Older versions of the operator let Kubernetes delete the volumes together with the StatefulSet. The test
/// imitates this: it makes the StatefulSet the owner of the claims. When the user has set `Retain`, the volumes of
/// a hibernated cluster must stay even if somebody deletes the StatefulSet.
fn retain_volumes_and_delete_stateful_set(cluster: &Cluster) -> Result<()> {
    let (kubectl, name) = (&cluster.kubectl, cluster.name);
    // Pause first. Otherwise the operator replaces the StatefulSet as soon as it owns one claim. The other claims would
    // then get an owner that no longer exists, and Kubernetes would delete them.
    cluster.pause()?;
    let owner = json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "name": name,
        "uid": cluster.field("statefulset", name, "{.metadata.uid}")?,
    });
    let claims = cluster.all("pvc");
    let names = kubectl.output(&format!("get {claims} -o=name"))?;
    for claim in names.lines() {
        kubectl.patch(claim, &json!({"metadata": {"ownerReferences": [owner]}}))?;
    }
    cluster.patch(&json!({"paused": false, "storage": {"whenDeleted": "Retain"}}))?;
    let path = "{.items[*].metadata.ownerReferences}";
    kubectl.wait_field(&claims, path, |owners| owners.trim().is_empty())?;
    kubectl.run(&format!("delete statefulset {name} --ignore-not-found"))?;
    cluster.patch(&json!({"storage": {"whenDeleted": "Delete"}}))
}

/// The image of the new version does not exist. The rolling update stops at the first pod, and
/// continues after the version is corrected.
pub fn update_to_missing_image(cluster: &Cluster) -> Result<()> {
    cluster.patch(&json!({"version": "0.5.99"}))?;
    cluster.wait_until("the status reports the missing image", |object| {
        let conditions = object["status"]["conditions"].to_string();
        condition(object, "Ready")["status"] == "False" && conditions.contains("image")
    })?;
    let path = "{.items[*].spec.containers[0].image}";
    let images = cluster.kubectl.field("pods", path)?;
    let count = images.matches("0.5.99").count();
    ensure!(
        count == 1,
        "expected exactly one pod with the missing image: {images}"
    );
    cluster.patch(&json!({"version": NEXT_VERSION}))?;
    cluster.wait_ready(3).map(drop)
}
