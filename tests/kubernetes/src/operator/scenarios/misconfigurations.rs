//! Invalid specs are rejected by the API server. Clusters with other misconfigurations report the
//! problem in a condition, and become ready after the user corrects it.

use anyhow::{Result, bail, ensure};
use mainstay_harness::process::wait_until;
use serde_json::{Value, json};

use super::certificates::{self, Issuer};
use super::{auth, volumes};
use crate::expect::expect_rejected;
use crate::kubectl::Kubectl;
use crate::operator::cluster::{Cluster, LIMIT, condition, is_current, is_ready};
use crate::operator::etcdctl::Etcdctl;
use crate::operator::{NEXT_VERSION, times};
use crate::{objects, provisioner};

/// The namespace of the misconfigured clusters.
const NAMESPACE: &str = "misconfigured";
/// A StorageClass that does not exist at first.
const CLASS: &str = "absent";

/// The API server rejects invalid changes of the spec. Each case is a change and a part of the expected message.
pub fn check_invalid_changes(cluster: &Cluster) -> Result<()> {
    let cases = json!([
        [{"storage": {"size": "1Mi"}}, "storage.size cannot shrink"],
        [
            {"storage": {"storageClassName": "another"}},
            "storage.storageClassName cannot be changed",
        ],
        [{"replicas": 0}, "to stop a cluster and keep its data, set hibernated"],
        [{"replicas": 10}, "replicas must be between 1 and 9"],
        [
            {"server": {"extraArgs": ["--data-dir=/tmp"]}},
            "extraArgs must not contain a flag that the operator sets",
        ],
        [
            {"server": {"heartbeatMillis": 100, "electionMillis": 200}},
            "server.electionMillis must be at least five times server.heartbeatMillis",
        ],
        [
            {"tls": {"source": "Secrets"}},
            "tls.secrets must be set if and only if tls.source is Secrets",
        ],
        [
            {"podTemplate": {"labels": {"mainstay.dev/role": "leader"}}},
            "are reserved for the operator",
        ],
    ]);
    expect_rejected(cases, |spec| cluster.patch(spec))
}

/// A misconfigured cluster, its expected condition, and a function that corrects the problem.
struct Misconfiguration {
    cluster: Cluster,
    spec: Value,
    reason: &'static str,
    /// Texts that the message of the condition must contain.
    expected: Vec<&'static str>,
    fix: fn(&Cluster) -> Result<()>,
}

/// Creates a namespace whose quota allows no pods. Returns a cluster in this namespace. The caller must create the cluster.
fn prepare_cluster_with_zero_pod_quota(kubectl: &Kubectl) -> Result<Cluster> {
    const NAME: &str = "no-pod-quota";
    let quota = json!({"hard": {"pods": "0"}});
    let quota = objects::core_object("ResourceQuota", "pods", "spec", quota);
    let cluster = Cluster::in_namespace(kubectl, NAME, "over-quota");
    kubectl.apply(&[objects::namespace(NAME)])?;
    cluster.kubectl.apply(&[quota])?;
    // The API server enforces the quota only after a controller has written the quota's status.
    let path = "{.status.hard.pods}";
    let result = cluster
        .kubectl
        .wait_field("resourcequota pods", path, |pods| pods == "0");
    result.map(|_| cluster)
}

fn prepare_misconfigurations(kubectl: &Kubectl) -> Result<Vec<Misconfiguration>> {
    let cluster = |name| Cluster::in_namespace(kubectl, NAMESPACE, name);
    Ok(vec![
        Misconfiguration {
            cluster: cluster("classless"),
            spec: json!({"storage": {"storageClassName": CLASS}}),
            reason: "StorageClassUnknown",
            expected: vec![CLASS, "create it"],
            fix: |cluster| cluster.kubectl.apply(&[storage_class()]),
        },
        Misconfiguration {
            cluster: cluster("missing-image"),
            spec: json!({"version": "0.9.9"}),
            reason: "ImageUnavailable",
            expected: vec!["mainstay:0.9.9", "correct spec.image or spec.version"],
            fix: |cluster| cluster.patch(&json!({"version": NEXT_VERSION})),
        },
        Misconfiguration {
            cluster: cluster("unschedulable"),
            spec: json!({"resources": {"requests": {"memory": "10Ti"}}}),
            reason: "Unschedulable",
            expected: vec![
                "pod unschedulable-0 cannot be scheduled",
                "Insufficient memory",
            ],
            fix: |cluster| cluster.patch(&json!({"resources": {"requests": {"memory": "16Mi"}}})),
        },
        Misconfiguration {
            cluster: prepare_cluster_with_zero_pod_quota(kubectl)?,
            spec: json!({}),
            reason: "PodsRefused",
            expected: vec!["exceeded quota"],
            fix: |cluster| cluster.kubectl.run("delete resourcequota pods"),
        },
        Misconfiguration {
            cluster: cluster("missing-secret"),
            spec: json!({"auth": {"rootSecret": {"name": "missing-secret-root"}}}),
            reason: "SecretMissing",
            expected: vec!["missing-secret-root", "create it with password"],
            fix: |cluster| cluster.set_password("missing-secret-root", "secret"),
        },
    ])
}

fn storage_class() -> Value {
    json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": CLASS},
        "provisioner": provisioner::PROVISIONER,
    })
}

/// Each cluster reports its problem, and becomes ready after the problem is corrected. All clusters
/// exist at the same time, so that the test takes less time.
pub fn correct_misconfigurations(kubectl: &Kubectl) -> Result<()> {
    kubectl.apply(&[objects::namespace(NAMESPACE)])?;
    let cases = prepare_misconfigurations(kubectl)?;
    let never_ready = Cluster::in_namespace(kubectl, NAMESPACE, "never-ready");
    never_ready.apply(3, &json!({"storage": {"storageClassName": CLASS}}))?;
    for Misconfiguration { cluster, spec, .. } in &cases {
        cluster.apply(1, spec)?;
    }
    for case in &cases {
        case.cluster
            .wait_condition("Degraded", case.reason, &case.expected)?;
        let object = case.cluster.get()?;
        let status = &condition(&object, "Ready")["status"];
        ensure!(status == "False", "{} is ready", case.cluster.name);
    }
    // A cluster that was never ready can be deleted.
    never_ready.delete()?;
    for case in &cases {
        (case.fix)(&case.cluster)?;
    }
    for case in &cases {
        let took = case.cluster.wait_ready(1)?;
        times::record(
            &format!("{} corrected, until 1/1 are ready", case.reason),
            took,
        );
    }
    let [classless, ..] = cases.as_slice() else {
        bail!("there are no misconfigured clusters");
    };
    volumes::check_expansion_not_allowed(&classless.cluster, CLASS)?;
    cases.iter().try_for_each(|case| case.cluster.delete())
}

/// A cluster uses certificates and a root password from Secrets of the user. The Secrets are missing at
/// first, and their content is replaced later.
pub fn check_user_secrets(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::in_namespace(kubectl, NAMESPACE, "given");
    let tls = certificates::tls_spec(&cluster);
    let auth = json!({"rootSecret": {"name": "given-root"}});
    cluster.apply(3, &json!({"tls": tls, "auth": auth}))?;
    let expected = ["given-server", "create it with tls.crt, tls.key, ca.crt"];
    cluster.wait_condition("TLSReady", "SecretMissing", &expected)?;
    let (old, new) = (Issuer::new("old")?, Issuer::new("new")?);
    let mut secrets = old.secrets(&cluster, 30, &[])?;
    let complete_secret =
        std::mem::replace(&mut secrets[0], old.incomplete_server_secret(&cluster)?);
    cluster.kubectl.apply(&secrets)?;
    let names = ["given-server", "*.given-peer.", "given-client."];
    cluster.wait_condition("TLSReady", "SecretMissing", &names)?;
    cluster.kubectl.apply(&[complete_secret])?;
    let expected = ["given-root", "create it with password"];
    cluster.wait_condition("Degraded", "SecretMissing", &expected)?;
    cluster.set_password("given-root", "first")?;
    times::record(
        "Secrets created, until 3/3 are ready",
        cluster.wait_ready(3)?,
    );
    auth::check_auth_enforced(&cluster, "given-nobody", "given-operator", "first")?;
    certificates::replace_issuer(&cluster, &old, &new)?;
    auth::change_root_password(&cluster, "given-nobody", "first")?;
    cluster.delete()
}

/// The database exceeds its quota, and the status reports this. After the user raises the quota, the
/// cluster accepts writes again.
pub fn exceed_quota(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::in_namespace(kubectl, NAMESPACE, "full");
    cluster.apply_and_wait(3, &json!({"quota": "256Ki"}))?;
    let etcdctl = Etcdctl::open(&cluster)?;
    let large = "x".repeat(60_000);
    for number in 0..4 {
        etcdctl.put(&format!("large-{number}"), &large)?;
    }
    etcdctl.expect_error(&["put", "one-more", &large], "database space exceeded")?;
    let expected = ["NOSPACE", "raise spec.quota"];
    cluster.wait_condition("Degraded", "SpaceExhausted", &expected)?;
    cluster.patch(&json!({"quota": "16Mi"}))?;
    // Members restart one after the other, so for a while they have different quotas.
    let mut written = 0;
    let took = wait_until("all members have the new quota", LIMIT, || {
        written += u32::from(etcdctl.try_put("meanwhile", &written.to_string()));
        let object = cluster.get()?;
        Ok(is_current(&object) && is_ready(&object))
    })?;
    times::record("quota raised, until 3/3 are ready", took);
    times::add(format!("successful writes meanwhile: {written}"));
    etcdctl.put("one-more", &large)?;
    check_hashes(&cluster, &etcdctl)?;
    etcdctl.run(&["get", "large-0", "--rev=2"])?;
    cluster.delete()
}

/// One key fills the store with its history.
pub fn erase_history_on_request(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::new(kubectl, "history");
    cluster.apply_and_wait(1, &json!({"quota": "256Ki"}))?;
    let (etcdctl, large) = (Etcdctl::open(&cluster)?, "x".repeat(60_000));
    (0..3).try_for_each(|_| etcdctl.put("key", &large))?;
    cluster.wait_condition("SpaceLow", "QuotaNear", &["spec.compaction"])?;
    etcdctl.put("key", &large)?;
    etcdctl.expect_error(&["put", "key", &large], "database space exceeded")?;
    cluster.wait_condition("Degraded", "SpaceExhausted", &["compact the history"])?;
    etcdctl.run(&["get", "key", "--rev=2"])?;
    cluster.patch(&json!({"recovery": {"noSpace": "Automatic"}}))?;
    cluster.wait_ready(1)?;
    etcdctl.expect_error(&["get", "key", "--rev=2"], "compacted")?;
    etcdctl.put("key", &large)?;
    cluster.delete()
}

/// Returns an error if the members have different data at the same revision.
fn check_hashes(cluster: &Cluster, etcdctl: &Etcdctl) -> Result<()> {
    let response: Value = serde_json::from_str(&etcdctl.run(&["get", "one-more", "-w=json"])?)?;
    let revision = format!("--rev={}", response["header"]["revision"]);
    let mut hashes = Vec::new();
    for ordinal in 0..3 {
        let etcdctl = Etcdctl::for_pod(cluster, &cluster.pod(ordinal))?;
        let output = etcdctl.run(&["endpoint", "hashkv", &revision, "-w=json"])?;
        let output: Value = serde_json::from_str(&output)?;
        hashes.push(output[0]["HashKV"]["hash"].clone());
    }
    let first = &hashes[0];
    let are_equal = !first.is_null() && hashes.iter().all(|hash| hash == first);
    ensure!(are_equal, "the members have different data: {hashes:?}");
    Ok(())
}
