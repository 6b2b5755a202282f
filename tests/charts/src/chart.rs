//! Tests of the chart's version, names and CRDs, and rules for all rendered objects.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use serde_json::Value;
use xtask::paths;

use crate::helm::{Helm, NAMESPACE};
use crate::manifest;

/// Kinds that have no namespace.
const CLUSTER_WIDE: &[&str] = &[
    "ClusterRole",
    "ClusterRoleBinding",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionPolicyBinding",
    "CustomResourceDefinition",
];

/// `version` and `appVersion` in `Chart.yaml` are equal to the version of the Cargo workspace.
pub fn check_versions() -> Result<()> {
    let chart: Value = serde_yaml::from_str(&paths::read("charts/mainstay-operator/Chart.yaml")?)?;
    let expected = env!("CARGO_PKG_VERSION");
    for field in ["version", "appVersion"] {
        let version = &chart[field];
        if version != expected {
            bail!("Chart.yaml: {field} is {version}, expected {expected} as in Cargo.toml");
        }
    }
    Ok(())
}

/// Checks rules that hold for every rendered object: namespace, labels, resource policy, and no duplicates.
pub fn check_objects(objects: &[Value]) -> Result<()> {
    let mut ids = BTreeSet::new();
    for object in objects {
        let (kind, id) = (manifest::kind(object), manifest::id(object));
        if CLUSTER_WIDE.contains(&kind) != manifest::namespace(object).is_none() {
            bail!("{id}: {CLUSTER_WIDE:?} must have no namespace, and other kinds must have one");
        }
        for label in ["name", "instance", "managed-by"] {
            let label = format!("app.kubernetes.io/{label}");
            if object["metadata"]["labels"][&label].is_null() {
                bail!("{id} has no label {label}");
            }
        }
        let is_kept = object["metadata"]["annotations"]["helm.sh/resource-policy"] == "keep";
        if is_kept != (kind == "CustomResourceDefinition") {
            bail!("{id}: CRDs must have the resource policy keep, and other objects must not");
        }
        if !ids.insert(id.clone()) {
            bail!("{id} is rendered twice");
        }
    }
    Ok(())
}

/// The chart renders exactly the CRDs of `crds/`.
pub fn check_crds(helm: &Helm) -> Result<()> {
    let mut rendered = helm.template(&[])?;
    rendered.retain(|object| manifest::kind(object) == "CustomResourceDefinition");
    let mut expected = Vec::new();
    for entry in std::fs::read_dir(paths::checkout()?.join("crds"))? {
        expected.extend(manifest::objects(&std::fs::read_to_string(entry?.path())?)?);
    }
    for crd in &expected {
        let id = manifest::id(crd);
        if !equal(&manifest::find(&rendered, &id)?["spec"], &crd["spec"]) {
            bail!("the rendered {id} differs from crds/");
        }
    }
    if expected.is_empty() || rendered.len() != expected.len() {
        bail!("the chart does not render exactly the CRDs of crds/");
    }
    Ok(())
}

/// Compares two values. 1 and 1.0 are equal, because helm writes whole numbers without a decimal point.
fn equal(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => one.as_f64() == other.as_f64(),
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| equal(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            let in_both = |(name, value)| other.get(name).is_some_and(|other| equal(value, other));
            one.len() == other.len() && one.iter().all(in_both)
        }
        _ => one == other,
    }
}

/// `nameOverride` and `fullnameOverride` change the names of the Deployment, its Lease and its Role.
pub fn check_names(helm: &Helm) -> Result<()> {
    let check = |values: &[&str], expected: &str| -> Result<()> {
        let objects = helm.template(values)?;
        let id = format!("Deployment {NAMESPACE}/{expected}");
        let arguments = manifest::strings(&container(manifest::find(&objects, &id)?)["args"]);
        // Two releases in one namespace must not use the same Lease.
        if !arguments.contains(&format!("--lease-name={expected}")) {
            bail!("{values:?}: the flag --lease-name={expected} is missing: {arguments:?}");
        }
        let role = manifest::find(&objects, &format!("Role {NAMESPACE}/{expected}-lease"))?;
        if role["rules"][1]["resourceNames"][0] != expected {
            bail!("{values:?}: the Role does not allow the Lease {expected}");
        }
        Ok(())
    };
    check(&[], "mainstay-operator")?;
    check(&["nameOverride=other"], "mainstay-operator-other")?;
    check(&["fullnameOverride=ops"], "ops")
}

pub fn container(deployment: &Value) -> &Value {
    &deployment["spec"]["template"]["spec"]["containers"][0]
}
