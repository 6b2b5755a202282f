//! The admission policy that limits what the operator may change in PersistentVolumes.

use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_harness::process;
use serde_json::{Value, json};

use crate::kubernetes::Kubernetes;
use crate::programs::expect_error;

const LABEL: &str = "mainstay.dev/retained-for";
const ONLY_MEMBERS: &str = "may only change the volumes of members";
const ONLY_RETAINED: &str = "release a volume that it has retained";
const ONLY_POLICY: &str = "may only change the reclaim policy";
/// The API server needs a moment to load a new policy.
const POLICY_WAIT: Duration = Duration::from_secs(30);

fn volume(name: &str, namespace: &str, claim: &str, policy: &str) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": name, "labels": {"disk": "fast"}},
        "spec": {
            "capacity": {"storage": "1Gi"},
            "accessModes": ["ReadWriteOnce"],
            "csi": {"driver": "example.com", "volumeHandle": name},
            "claimRef": {"namespace": namespace, "name": claim},
            "persistentVolumeReclaimPolicy": policy,
        },
    })
}

fn change(label: Option<&str>, policy: &str) -> Value {
    json!({"metadata": {"labels": {LABEL: label}}, "spec": {"persistentVolumeReclaimPolicy": policy}})
}

/// An operator that watches one namespace can retain and release the volumes of members there, and can change nothing else.
pub fn check(server: &Kubernetes) -> Result<()> {
    let chart = server.helm.chart.display().to_string();
    let values = "--set=watchNamespaces={team-a},crds.install=false";
    server.run_helm(&["install", "keeper", &chart, "-n", "narrow", values])?;
    let volumes = [
        volume("member", "team-a", "data-db-0", "Delete"),
        volume("precious", "team-a", "data-db-1", "Retain"),
        volume("other-claim", "team-a", "uploads", "Delete"),
        volume("other-team", "team-b", "data-db-0", "Delete"),
    ];
    server.apply("", &volumes)?;
    let operator = "--as=system:serviceaccount:narrow:keeper-mainstay-operator";
    let patch = |name: &str, change: &Value, mode: &str| {
        server.patch("", &format!("pv/{name}"), change, &[operator, mode])
    };
    let attempt = |name: &str, change: &Value| patch(name, change, "--dry-run=server");
    let (retain, release) = (change(Some("uid"), "Retain"), change(None, "Delete"));
    process::wait_until("the policy is in force", POLICY_WAIT, || {
        Ok(expect_error(attempt("other-team", &retain), &[ONLY_MEMBERS]).is_ok())
    })?;

    expect_error(attempt("other-claim", &retain), &[ONLY_MEMBERS])?;
    expect_error(attempt("precious", &retain), &[ONLY_RETAINED])?;
    expect_error(attempt("precious", &release), &[ONLY_RETAINED])?;
    for (part, field, value) in [
        ("spec", "claimRef", json!({"name": "data-db-7"})),
        ("spec", "claimRef", Value::Null),
        ("spec", "mountOptions", json!(["ro"])),
        ("metadata", "labels", json!({LABEL: "uid", "disk": null})),
        ("metadata", "labels", json!({LABEL: "uid", "disk": "slow"})),
        ("metadata", "annotations", json!({"note": "text"})),
        ("metadata", "finalizers", json!(["example.com/stay"])),
    ] {
        let mut more = retain.clone();
        more[part][field] = value;
        expect_error(attempt("member", &more), &[ONLY_POLICY]).with_context(|| more.to_string())?;
    }
    patch("member", &retain, "--dry-run=none")?;
    patch("member", &release, "--dry-run=none")?;
    // The policy does not apply to people.
    server.patch("", "pv/precious", &release, &[])?;

    server.kubectl(&["delete", "pv", "--selector=disk=fast", "--wait=false"])?;
    server.run_helm(&["uninstall", "keeper", "-n", "narrow"])?;
    Ok(())
}
