//! Key sets during outages: while the operator is stopped, and while the cluster has no leader.

use std::time::Instant;

use anyhow::Result;
use mainstay_harness::process::wait_until;

use super::keys::keys_spec;
use crate::kubectl::Kubectl;
use crate::operator::cluster::{Cluster, LIMIT};
use crate::operator::etcdctl::Etcdctl;
use crate::operator::install::{DEPLOYMENT, NAMESPACE};
use crate::operator::times;

/// Starts or stops the operator by scaling its Deployment, and waits until this is done.
fn scale_operator(kubectl: &Kubectl, replicas: &str) -> Result<()> {
    kubectl.run(&format!("scale {DEPLOYMENT} --replicas={replicas}"))?;
    if replicas != "0" {
        let path = "{.status.replicas}/{.status.readyReplicas}";
        let expected = format!("{replicas}/{replicas}");
        let result = kubectl.wait_field(DEPLOYMENT, path, |found| found == expected);
        return result.map(drop);
    }
    // The Deployment's status does not count a terminating pod, but the operator still runs in that pod.
    let pods = format!("get pods --namespace={NAMESPACE} -o=name");
    let are_deleted = |names: &str| !names.contains("mainstay-operator");
    let result = kubectl.wait_until("the operator has stopped", &pods, are_deleted);
    result.map(drop)
}

/// While the operator is stopped, one key is changed, one is deleted, and one is removed from the
/// key set. The operator corrects all of them when it starts.
pub fn stop_operator(cluster: &Cluster) -> Result<()> {
    let etcdctl = Etcdctl::open(cluster)?;
    let set = cluster.key_set("away");
    let spec = |keys: &[&str]| keys_spec("away/", keys, "declared");
    set.apply_and_wait(spec(&["changed", "deleted", "dropped"]))?;
    let replicas = cluster.kubectl.field(DEPLOYMENT, "{.spec.replicas}")?;
    scale_operator(&cluster.kubectl, "0")?;
    etcdctl.put("away/changed", "by another")?;
    etcdctl.run(&["del", "away/deleted"])?;
    set.apply(spec(&["changed", "deleted"]))?;
    etcdctl.expect_value("away/dropped", "declared")?;
    let since = Instant::now();
    scale_operator(&cluster.kubectl, &replicas)?;
    etcdctl.wait_value("away/changed", Some("declared"))?;
    etcdctl.wait_value("away/deleted", Some("declared"))?;
    etcdctl.wait_value("away/dropped", None)?;
    times::record(
        "from the start of the operator to corrected drift",
        since.elapsed(),
    );
    set.wait_ready()?;
    // The operator also watches for later changes.
    etcdctl.put("away/changed", "once more")?;
    etcdctl.wait_value("away/changed", Some("declared"))?;
    set.delete()
}

/// The test kills the leader and changes a key. The operator corrects the key.
pub fn kill_leader(cluster: &Cluster) -> Result<()> {
    let etcdctl = Etcdctl::open(cluster)?;
    let set = cluster.key_set("led");
    set.apply_and_wait(keys_spec("led/", &["a"], "declared"))?;
    let leader = cluster.leader()?;
    let killed_uid = cluster.kill(&leader)?;
    let since = Instant::now();
    wait_until("a write succeeds", LIMIT, || {
        Ok(etcdctl.try_put("led/a", "by another"))
    })?;
    etcdctl.wait_value("led/a", Some("declared"))?;
    times::record("from a killed leader to corrected drift", since.elapsed());
    cluster.wait_pod_replaced(&leader, &killed_uid, 3)?;
    set.wait_ready()?;
    set.delete()
}
