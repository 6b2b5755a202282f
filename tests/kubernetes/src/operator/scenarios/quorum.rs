//! A cluster loses its quorum. If the volumes still exist, the operator changes nothing and the
//! cluster recovers when its pods run again. If the volumes are lost, a user can start a recovery
//! from a surviving member.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use mainstay_harness::process::wait_until;
use serde_json::{Value, json};

use crate::NAME;
use crate::operator::cluster::{Cluster, LIMIT, condition};
use crate::operator::etcdctl::Etcdctl;
use crate::operator::times;

/// How long the state must stay unchanged. During this time, the operator reconciles the cluster several times.
const UNCHANGED_FOR: Duration = Duration::from_secs(10);

/// The state that the operator must not change while the cluster has no quorum: its record of the
/// members, and the uids and specs of the StatefulSet and of the claims.
fn read_state(cluster: &Cluster) -> Result<Vec<Value>> {
    let record = format!("configmap {}-members", cluster.name);
    let mut state = vec![cluster.kubectl.json(&record)?["data"].take()];
    let objects = cluster.kubectl.json(&cluster.all("statefulset,pvc"))?;
    for object in objects["items"]
        .as_array()
        .context("the output of kubectl has no items")?
    {
        state.push(json!([object["metadata"]["uid"], object["spec"]]));
    }
    Ok(state)
}

/// The names of all pods except one.
fn other_pods(cluster: &Cluster, excluded: &str) -> Vec<String> {
    let pods = (0..3).map(|ordinal| cluster.pod(ordinal));
    pods.filter(|pod| pod != excluded).collect()
}

fn kill(cluster: &Cluster, pods: &[String]) -> Result<()> {
    let pods = pods.join(" ");
    let delete = format!("delete pod {pods} --grace-period=0 --force");
    cluster.kubectl.run(&delete)
}

/// Two of three pods are deleted, and their replacements cannot be scheduled because the node is cordoned.
/// The operator does not add members meanwhile. When the node is uncordoned, the cluster recovers.
pub fn lose_pods(cluster: &Cluster) -> Result<()> {
    let etcdctl = Etcdctl::open(cluster)?;
    etcdctl.put("kept", "through the loss of pods")?;
    cluster.kubectl.run(&format!("cordon {NAME}"))?;
    let before = read_state(cluster)?;
    let leader = cluster.leader()?;
    kill(cluster, &other_pods(cluster, &leader))?;
    let since = Instant::now();
    let expected = ["2 are needed", "The operator changes nothing"];
    cluster.wait_condition("QuorumLost", "PodsDown", &expected)?;
    let what = "from killing two of three pods to the condition QuorumLost";
    times::record(what, since.elapsed());
    cluster.patch(&json!({"replicas": 5}))?;
    let since = Instant::now();
    while since.elapsed() < UNCHANGED_FOR {
        let now = read_state(cluster)?;
        ensure!(now == before, "state changed from {before:?} to {now:?}");
        let object = cluster.get()?;
        let quorum_lost = condition(&object, "QuorumLost");
        ensure!(
            quorum_lost["status"] == "True",
            "QuorumLost is {quorum_lost}"
        );
    }
    cluster.patch(&json!({"replicas": 3}))?;
    cluster.kubectl.run(&format!("uncordon {NAME}"))?;
    times::record(
        "node available again, until 3/3 are ready",
        cluster.wait_ready(3)?,
    );
    etcdctl.expect_value("kept", "through the loss of pods")?;
    etcdctl.put("kept", "and written again")
}

/// Two of three volumes are deleted. After the user sets the annotation `recover-quorum`, the
/// operator forms a cluster from the surviving member and adds two new members.
pub fn lose_volumes(cluster: &Cluster) -> Result<()> {
    let etcdctl = Etcdctl::open(cluster)?;
    etcdctl.put("kept", "by the survivor")?;
    cluster.wait_ready(3)?;
    let recoveries = cluster.get()?["status"]["recoveries"].to_string();
    let leader = cluster.leader()?;
    let survivor = other_pods(cluster, &leader).pop();
    let lost_pods = other_pods(cluster, &survivor.context("there is no follower")?);
    // Otherwise the operator starts to replace the first member while the cluster still has a quorum.
    cluster.pause()?;
    for pod in &lost_pods {
        let delete = format!("delete pvc data-{pod} --wait=false");
        cluster.kubectl.run(&delete)?;
    }
    kill(cluster, &lost_pods)?;
    let annotation = format!("mainstay.dev/recover-quorum: \"{recoveries}\"");
    let expected = [&*lost_pods.join(", "), "1 of 3 voters", &annotation];
    cluster.wait_condition("QuorumLost", "VolumesLost", &expected)?;
    cluster.patch(&json!({"paused": false}))?;
    let since = Instant::now();
    cluster.annotate("recover-quorum", &recoveries)?;
    let writable_after = wait_until("a write succeeds", LIMIT, || {
        Ok(etcdctl.try_put("after", "the recovery"))
    })?;
    times::record("recovery requested to first write", writable_after);
    cluster.wait_ready(3)?;
    times::record("recovery requested, until 3/3 are ready", since.elapsed());
    etcdctl.expect_value("kept", "by the survivor")?;
    // The operator counts the recovery, so the same annotation does not start another one.
    let new_count = cluster.get()?["status"]["recoveries"].to_string();
    ensure!(new_count != recoveries, "the recovery was not counted");
    Ok(())
}
