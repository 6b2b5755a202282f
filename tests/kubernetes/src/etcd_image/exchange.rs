//! A rolling update of three etcd members whose readiness probe needs a quorum.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread;

use anyhow::{Context, Result, anyhow, ensure};
use mainstay_harness::{command, process};
use serde_json::json;

use super::definition::{Definition, Installation};
use super::{ETCD_IMAGE, our_image};
use crate::kubectl::Kubectl;
use crate::objects::core_object;
use crate::operator::cluster::LIMIT;

pub fn run(kubectl: &Kubectl, etcdctl: &Path) -> Result<()> {
    let mut kubectl = kubectl.clone();
    kubectl.limit = LIMIT;
    let cluster = install(&kubectl)?;
    let address = cluster
        .kubectl
        .field("service clients", "{.spec.clusterIP}")?;
    let (acknowledged, has_ended) = (AtomicUsize::new(0), AtomicBool::new(false));
    thread::scope(|threads| {
        let writer = threads.spawn(|| {
            while !has_ended.load(SeqCst) {
                let mut put = Command::new(etcdctl);
                put.args([
                    "--command-timeout=2s",
                    "--endpoints",
                    &format!("{address}:2379"),
                ]);
                put.args([
                    "put",
                    &format!("key/{}", acknowledged.load(SeqCst)),
                    "value",
                ]);
                acknowledged.fetch_add(command::run(&mut put, "")?.success().into(), SeqCst);
                thread::sleep(process::POLL);
            }
            anyhow::Ok(())
        });
        let exchanged = exchange(&cluster, &acknowledged);
        has_ended.store(true, SeqCst);
        exchanged.and(
            writer
                .join()
                .map_err(|_| anyhow!("the writer has panicked"))?,
        )
    })?;
    check_keys(&cluster, acknowledged.into_inner())
}

fn install(kubectl: &Kubectl) -> Result<Installation> {
    let peer_url = |pod: &str| format!("http://{pod}.etcd.$(NS).svc.cluster.local:2380");
    let members = ["etcd-0", "etcd-1", "etcd-2"].map(|pod| format!("{pod}={}", peer_url(pod)));
    let container = json!({
        "command": [
            "etcd", "--name=$(POD)", "--data-dir=/var/lib/etcd", "--listen-metrics-urls=http://0.0.0.0:2381",
            "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://$(IP):2379",
            "--listen-peer-urls=http://0.0.0.0:2380", format!("--initial-advertise-peer-urls={}", peer_url("$(POD)")),
            format!("--initial-cluster={}", members.join(",")),
        ],
        "readinessProbe": {"httpGet": {"path": "/readyz", "port": 2381}, "periodSeconds": 2, "timeoutSeconds": 5},
    });
    let mut definition = Definition::new("exchange", "/var/lib/etcd", container);
    (definition.members, definition.publishes_unready) = (3, true);
    let cluster = definition.install(kubectl, "old", ETCD_IMAGE)?;
    let service = json!({"selector": {"app": "etcd"}, "ports": [{"port": 2379}]});
    cluster
        .kubectl
        .apply(&[core_object("Service", "clients", "spec", service)])?;
    let rolling = json!({"spec": {"updateStrategy": {"type": "RollingUpdate"}}});
    cluster.kubectl.patch("statefulset etcd", &rolling)?;
    cluster.wait_ready()?;
    Ok(cluster)
}

fn exchange(cluster: &Installation, acknowledged: &AtomicUsize) -> Result<()> {
    let kubectl = &cluster.kubectl;
    let wait_for_writes = || {
        let wanted = acknowledged.load(SeqCst) + 10;
        process::wait_until("more writes", kubectl.limit, || {
            Ok(acknowledged.load(SeqCst) >= wanted)
        })
    };
    let begin_update = || {
        wait_for_writes()?;
        kubectl.run(&format!("set image statefulset/etcd etcd={}", our_image()))?;
        let log = kubectl.wait_until("the first pod waits", "logs etcd-2", |log| {
            log.contains("`kubectl ")
        })?;
        wait_for_writes()?;
        let states = kubectl.field(
            "pod etcd-1 etcd-2",
            "{.items[*].status.containerStatuses[0].ready}",
        )?;
        ensure!(states == "true false", "the pods are ready: {states}");
        anyhow::Ok(log)
    };
    begin_update()?;
    kubectl.run("rollout undo statefulset/etcd")?;
    cluster.wait_ready()?;
    check_keys(cluster, acknowledged.load(SeqCst))?;

    let log = begin_update()?;
    let advice = log
        .split('`')
        .find_map(|text| text.strip_prefix("kubectl "));
    kubectl.run(advice.context("the log has no command")?)?;
    cluster.wait_ready()?;
    wait_for_writes().map(drop)
}

fn check_keys(cluster: &Installation, acknowledged: usize) -> Result<()> {
    for pod in 0..3 {
        let line = format!("exec etcd-{pod} -- etcdctl get --prefix --keys-only key/");
        let listed = cluster.kubectl.output(&line)?;
        let keys = BTreeSet::from_iter(listed.lines());
        let lost =
            (0..acknowledged).find(|number| !keys.contains(format!("key/{number}").as_str()));
        ensure!(
            lost.is_none(),
            "pod {pod} lacks the key {lost:?} of {acknowledged}"
        );
    }
    Ok(())
}
