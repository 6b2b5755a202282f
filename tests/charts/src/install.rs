//! Installs, upgrades, uninstalls and reinstalls the chart on a real API server, and checks its pods against
//! Pod Security.

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use xtask::paths;

use crate::helm::{NAMESPACE, RELEASE};
use crate::kubernetes::Kubernetes;
use crate::samples::{self, SAMPLES, cluster};
use crate::{chart, manifest, programs, value_sets};

/// Creates a namespace with the Pod Security level `restricted`.
pub fn create_restricted_namespace(server: &Kubernetes, name: &str) -> Result<()> {
    let levels = json!({
        "pod-security.kubernetes.io/enforce": "restricted",
        "pod-security.kubernetes.io/warn": "restricted",
    });
    let metadata = json!({"name": name, "labels": levels});
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata});
    server.apply("default", &[namespace])
}

/// The API server accepts the kustomize base, which contains the Deployment and the CRDs.
pub fn check_kustomize_base(server: &Kubernetes) -> Result<()> {
    let base = paths::checkout()?.join("deploy/kustomize/base");
    let base = base.display().to_string();
    // The dry run below needs an existing namespace.
    let namespace = format!("{base}/namespace.yaml");
    server.kubectl(&["apply", "--server-side", "-f", &namespace])?;
    let apply = ["apply", "--server-side", "--dry-run=server", "-k", &base];
    let applied = server.kubectl_without_warnings(&apply, "")?;
    for wanted in [
        "deployment.apps/mainstay-operator",
        "mainstayclusters.mainstay.dev",
    ] {
        if !applied.contains(wanted) {
            bail!("the kustomize base does not contain {wanted}");
        }
    }
    let with_definitions = check_overlay(server, "example")?;
    let others = with_definitions
        .iter()
        .filter(|object| object["kind"] != "CustomResourceDefinition");
    if !others.eq(&check_overlay(server, "operator")?) {
        bail!("the overlay `operator` must contain all objects except the CRDs");
    }
    Ok(())
}

/// Returns the objects of an overlay, which must replace all images: the operator's own image, and the images that the operator uses for
/// members and jobs.
fn check_overlay(server: &Kubernetes, name: &str) -> Result<Vec<serde_json::Value>> {
    let folder = paths::checkout()?.join("deploy/kustomize").join(name);
    let text = server.kubectl(&["kustomize", &folder.display().to_string()])?;
    let objects = manifest::objects(&text)?;
    let container = chart::container(manifest::only(&objects, "Deployment")?);
    let variables = container["env"].as_array().into_iter().flatten();
    let mut images = vec![&container["image"]];
    images.extend(variables.map(|variable| &variable["value"]));
    images.retain(|image| image.is_string());
    let operator = concat!("REGISTRY/mainstay-operator:", env!("CARGO_PKG_VERSION"));
    if images != [operator, "REGISTRY/mainstay", operator] {
        bail!("the overlay `{name}` sets the images {images:?}");
    }
    Ok(objects)
}

pub fn install(server: &Kubernetes) -> Result<()> {
    create_restricted_namespace(server, NAMESPACE)?;
    let chart = server.helm.chart.display().to_string();
    let notes = server.run_helm(&["install", RELEASE, &chart, "-n", NAMESPACE])?;
    for wanted in [
        "kind: MainstayCluster",
        "Images: the operator runs mainstay-operator:",
        "helm test mainstay-operator --namespace mainstay-system",
    ] {
        if !notes.contains(wanted) {
            bail!("the notes lack {wanted:?}: {notes}");
        }
    }
    if notes.contains("WARNING") {
        bail!("the notes contain a warning: {notes}");
    }
    samples::wait_crds(server)
}

/// An upgrade to the same chart changes no object.
pub fn upgrade(server: &Kubernetes) -> Result<()> {
    let generation = || {
        let field = "jsonpath={.items[*].metadata.generation}";
        server.kubectl(&["get", "crd,deployment", "-n", NAMESPACE, "-o", field])
    };
    let before = generation()?;
    let chart = server.helm.chart.display().to_string();
    let arguments = ["upgrade", RELEASE, &chart, "-n", NAMESPACE];
    server.run_helm(&arguments)?;
    if generation()? != before {
        bail!("an upgrade to the same chart changes objects");
    }
    let with_rules = [&arguments[..], &["--set", "monitoring.rules.enabled=true"]].concat();
    let notes = server.run_helm(&with_rules)?;
    if !notes.contains("WARNING: the PrometheusRule was not created") {
        bail!("the notes do not mention the skipped PrometheusRule: {notes}");
    }
    server.run_helm(&arguments).map(drop)
}

/// The API server admits the chart's pods in a namespace with the level `restricted`.
pub fn check_pod_security(server: &Kubernetes) -> Result<()> {
    let objects = server.helm.template(&[])?;
    let deployment = manifest::only(&objects, "Deployment")?;
    let pod = manifest::pod(&deployment["spec"]["template"]["spec"]);
    let helm_test = manifest::only(&objects, "Pod")?.clone();
    server.validate(NAMESPACE, &[pod.clone(), helm_test])?;
    let mut forbidden_pod = pod;
    forbidden_pod["spec"]["containers"][0]["securityContext"]["allowPrivilegeEscalation"] =
        json!(true);
    let validated = server.validate(NAMESPACE, &[forbidden_pod]);
    programs::expect_error(validated, &["violates PodSecurity"])
}

/// The API server accepts the rendered objects of every set of values. The number of the set is appended to the
/// names of its objects, so that an error shows which set has failed.
pub fn check_all_value_sets(server: &Kubernetes) -> Result<()> {
    let (mut all_objects, mut numbered_sets) = (Vec::new(), Vec::new());
    for (number, set) in value_sets::all(&server.helm)?.iter().enumerate() {
        numbered_sets.push(format!("{number}: {set:?}"));
        let mut objects = server.helm.template(&value_sets::as_strs(set))?;
        // The CRDs are always the same and already installed.
        objects.retain(|object| manifest::kind(object) != "CustomResourceDefinition");
        for object in &mut objects {
            let name = format!("{}-{number}", manifest::name(object));
            object["metadata"]["name"] = json!(name);
        }
        all_objects.extend(objects);
    }
    let validated = server.validate("", &all_objects);
    validated.with_context(|| numbered_sets.join("\n"))
}

/// Clusters survive `helm uninstall`, and a new installation adopts the existing CRDs.
pub fn reinstall(server: &Kubernetes) -> Result<()> {
    samples::create_namespace(server)?;
    server.apply(SAMPLES, &[cluster("kept", json!({"replicas": 1}))])?;
    let uid = || -> Result<Value> {
        let kept = server.get(SAMPLES, "msc/kept")?;
        Ok(kept["metadata"]["uid"].clone())
    };
    let before = uid()?;
    server.run_helm(&["uninstall", RELEASE, "-n", NAMESPACE])?;
    let kinds = "deployments,roles,services";
    let remaining = server.kubectl(&["get", kinds, "-n", NAMESPACE, "-o", "name"])?;
    if !remaining.is_empty() {
        bail!("helm uninstall did not delete {remaining:?}");
    }
    if uid()? != before {
        bail!("helm uninstall deleted the cluster");
    }
    install(server)?;
    if uid()? != before {
        bail!("the new installation deleted the cluster");
    }
    server.kubectl(&["delete", "msc/kept", "-n", SAMPLES])?;
    Ok(())
}
