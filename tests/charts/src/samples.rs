//! Tests of the samples, and of how kubectl shows and scales Mainstay's resources.

use anyhow::{Context, Result, bail};
use mainstay_harness::manual;
use serde_json::{Value, json};
use xtask::{go, paths};

use crate::kubernetes::Kubernetes;
use crate::{manifest, programs};

/// CRDs of other projects: the Go module (pinned in `tests/peers/definitions`), the folder in it, and the files.
const THIRD_PARTY_CRDS: &[(&str, &str, &[&str])] = &[
    (
        "github.com/cert-manager/cert-manager",
        "deploy/crds",
        &["cert-manager.io_certificates", "cert-manager.io_issuers"],
    ),
    (
        "github.com/prometheus-operator/prometheus-operator",
        "example/prometheus-operator-crd",
        &[
            "monitoring.coreos.com_podmonitors",
            "monitoring.coreos.com_prometheusrules",
            "monitoring.coreos.com_servicemonitors",
        ],
    ),
];

/// The namespace for samples and test objects. No pods run in it.
pub const SAMPLES: &str = "samples";

/// Installs the CRDs of cert-manager and of the Prometheus operator.
pub fn install_third_party_crds(server: &Kubernetes) -> Result<()> {
    for (module, folder, files) in THIRD_PARTY_CRDS {
        let root = go::definitions(module)?;
        for file in *files {
            let path = format!("{}/{folder}/{file}.yaml", root.display());
            server.kubectl(&["apply", "--server-side", "-f", &path])?;
        }
    }
    wait_crds(server)
}

/// Waits until the API server serves all CRDs.
pub fn wait_crds(server: &Kubernetes) -> Result<()> {
    let wait = ["wait", "--for=condition=established", "--timeout=30s"];
    server.kubectl(&[&wait[..], &["crd", "--all"]].concat())?;
    Ok(())
}

/// The API server accepts every sample.
pub fn check(server: &Kubernetes) -> Result<()> {
    create_namespace(server)?;
    let mut file_count = 0;
    for entry in std::fs::read_dir(paths::checkout()?.join("deploy/samples"))? {
        let path = entry?.path();
        let text = std::fs::read_to_string(&path)?;
        if !text.starts_with("# ") {
            bail!("{} does not begin with a comment", path.display());
        }
        let objects = manifest::objects(&text)?;
        let mut namespaces = objects.iter().filter_map(manifest::namespace);
        if let Some(namespace) = namespaces.next() {
            bail!("{} must not set the namespace {namespace}", path.display());
        }
        let result = server.validate(SAMPLES, &objects);
        result.with_context(|| path.display().to_string())?;
        file_count += 1;
    }
    if file_count < 6 {
        bail!("found only {file_count} samples");
    }
    Ok(())
}

/// The API server accepts every complete example in the manual.
pub fn check_manual(server: &Kubernetes) -> Result<()> {
    let mut count = 0;
    for entry in std::fs::read_dir(paths::checkout()?.join("docs/kubernetes"))? {
        let path = entry?.path();
        for block in manual::blocks(&std::fs::read_to_string(&path)?, "yaml") {
            if block.contains("apiVersion: mainstay.dev/") {
                let result = server.validate(SAMPLES, &manifest::objects(&block)?);
                result.with_context(|| path.display().to_string())?;
                count += 1;
            }
        }
    }
    if count < 5 {
        bail!("found only {count} examples");
    }
    Ok(())
}

pub fn create_namespace(server: &Kubernetes) -> Result<()> {
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": SAMPLES}});
    server.apply("default", &[namespace])
}

pub fn cluster(name: &str, spec: Value) -> Value {
    resource("MainstayCluster", name, spec)
}

/// A custom resource of the operator.
pub fn resource(kind: &str, name: &str, spec: Value) -> Value {
    json!({
        "apiVersion": "mainstay.dev/v1alpha1",
        "kind": kind,
        "metadata": {"name": name},
        "spec": spec,
    })
}

/// Tests `kubectl get`, `scale` and `explain`, short names and default values.
pub fn check_kubectl_commands(server: &Kubernetes) -> Result<()> {
    create_namespace(server)?;
    server.apply(SAMPLES, &[cluster("shown", json!({}))])?;
    // The default of `observedGeneration` is -1. Without this default, Flux would treat the new cluster as ready.
    let initial_status = &server.get(SAMPLES, "msc/shown")?["status"];
    if initial_status["observedGeneration"] != -1 {
        bail!("a new cluster has the status {initial_status}");
    }
    let status = json!({
        "ready": "2/3", "replicas": 3, "readyReplicas": 2, "leader": "shown-1", "version": "0.1.0", "phase": "Degraded",
    });
    server.patch_status(SAMPLES, "msc/shown", &status)?;
    let table = server.kubectl(&["get", "msc", "shown", "-n", SAMPLES])?;
    let mut lines = table.lines().map(|line| {
        let cells: Vec<&str> = line.split_whitespace().collect();
        cells.join(" ")
    });
    let head = lines.next().unwrap_or_default();
    if head != "NAME READY MEMBERS VERSION LEADER STATUS AGE" {
        bail!("the columns are {head:?}");
    }
    let row = lines.next().unwrap_or_default();
    if !row.starts_with("shown 2/3 3 0.1.0 shown-1 Degraded ") {
        bail!("the row is {row:?}");
    }
    let scale = |flag| server.kubectl(&["scale", "msc/shown", "-n", SAMPLES, flag]);
    scale("--replicas=5")?;
    programs::expect_error(scale("--replicas=0"), &["set hibernated"])?;
    let shown = server.get(SAMPLES, "msc/shown")?;
    let spec = &shown["spec"];
    if spec["replicas"] != 5 || spec["storage"]["size"] != "8Gi" {
        bail!("replicas or default size are wrong: {spec}");
    }
    let names = server.kubectl(&["get", "mainstay", "-n", SAMPLES, "-o", "name"])?;
    if !names.contains("mainstaycluster.mainstay.dev/shown") {
        bail!("`kubectl get mainstay` lists only {names:?}");
    }
    let text = server.kubectl(&["explain", "msc.spec.storage.size"])?;
    if !text.contains("Size of each volume") {
        bail!("unexpected output of kubectl explain: {text:?}");
    }
    server.kubectl(&["delete", "msc/shown", "-n", SAMPLES])?;
    Ok(())
}
