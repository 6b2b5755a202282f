//! Fifty clusters, most of them hibernated. The operator must not use much memory, its queue must
//! become empty, and a misconfigured cluster must not affect the others.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use mainstay_harness::process;
use serde_json::{Value, json};

use crate::kubectl::Kubectl;
use crate::operator::cluster::{LIMIT, is_current, is_ready};
use crate::operator::install::Metrics;
use crate::operator::times;
use crate::{cgroup, objects, provisioner};

const NAMESPACE: &str = "crowd";
const CLUSTERS: usize = 50;
/// How many clusters run, with one member each. The clusters are numbered from 0, and the running ones come
/// first. The next cluster is misconfigured, and all others are hibernated.
const RUNNING: usize = 4;
/// How many bytes of memory the operator may use in this test. The limit of its container is 128 MiB.
const MEMORY_LIMIT: u64 = 100 << 20;
/// The queue counts as empty if the operator was idle for this time.
const IDLE_TIME: Duration = Duration::from_secs(3);

pub fn run(kubectl: &Kubectl) -> Result<()> {
    let since = Instant::now();
    kubectl.apply(&[objects::namespace(NAMESPACE)])?;
    let namespaced = kubectl.in_namespace(NAMESPACE);
    let clusters: Vec<Value> = (0..CLUSTERS).map(cluster).collect();
    namespaced.apply(&clusters)?;
    namespaced.wait_json("all clusters have their expected state", "msc", |list| {
        let items = list["items"].as_array();
        items.is_some_and(|all| all.len() == CLUSTERS && all.iter().all(has_expected_state))
    })?;
    times::record("create 50 clusters to expected state", since.elapsed());
    wait_queue_empty(kubectl)?;
    times::record("create 50 clusters to empty queue", since.elapsed());
    let since = Instant::now();
    namespaced.run("delete msc --all --timeout=240s")?;
    times::record("delete 50 clusters", since.elapsed());
    let get = "get statefulsets,pods,configmaps,pvc -o=name";
    namespaced.wait_until("their objects are deleted", get, |names| {
        // Kubernetes creates this ConfigMap in every namespace.
        names.lines().all(|name| name.ends_with("kube-root-ca.crt"))
    })?;
    let peak = operator_peak()?;
    times::add(format!("peak memory of the operator: {} MiB", peak >> 20));
    ensure!(peak < MEMORY_LIMIT, "the operator used {peak} bytes");
    Ok(())
}

fn cluster(number: usize) -> Value {
    let class = match number {
        RUNNING => "nowhere",
        _ => provisioner::CLASS,
    };
    let spec = json!({
        "replicas": 1,
        "hibernated": number > RUNNING,
        "storage": {"size": "64Mi", "storageClassName": class, "whenDeleted": "Delete"},
    });
    objects::custom_resource("MainstayCluster", &format!("crowd-{number}"), &spec)
}

fn has_expected_state(object: &Value) -> bool {
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    let number = name.trim_start_matches("crowd-").parse::<usize>();
    let status = &object["status"];
    is_current(object)
        && match number {
            Ok(..RUNNING) => is_ready(object),
            Ok(RUNNING) => status["conditions"]
                .to_string()
                .contains("StorageClassUnknown"),
            _ => status["phase"] == "Hibernated",
        }
}

/// Waits until the operator is idle for [`IDLE_TIME`]. The operator reconciles running and misconfigured clusters
/// regularly. So it still counts as idle if it has done no more reconciles than there are such clusters.
fn wait_queue_empty(kubectl: &Kubectl) -> Result<()> {
    let (mut idle_since, mut last_total) = (Instant::now(), 0.0);
    let regular_reconciles = (RUNNING + 1) as f64;
    let url = Metrics::url(kubectl)?;
    process::wait_until("the operator's queue is empty", LIMIT, || {
        let metrics = Metrics::read(&url)?;
        let kind = "{kind=\"MainstayCluster\"}";
        let total = metrics.value(&format!("mainstay_operator_reconciles_total{kind}"))?;
        let running = metrics.value(&format!("mainstay_operator_reconciles_running{kind}"))?;
        if running > 0.0 || total > last_total + regular_reconciles {
            (idle_since, last_total) = (Instant::now(), total);
        }
        Ok(idle_since.elapsed() > IDLE_TIME)
    })
    .map(drop)
}

/// The most memory that one of the operator's processes has used.
fn operator_peak() -> Result<u64> {
    let is_operator = |pid: &u32| {
        let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.starts_with(b"/usr/local/bin/mainstay-operator\0")
    };
    let processes = cgroup::Group::cluster().processes()?.into_iter();
    let peaks = processes.filter(is_operator).map(process::peak_resident);
    let peak = peaks.collect::<Result<Vec<_>>>()?.into_iter().max();
    peak.context("the operator has no process")
}
