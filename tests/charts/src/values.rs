//! Tests of `values.yaml` and its schema: every value is documented in both, and invalid values are rejected.

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::helm::Helm;
use crate::programs;

/// Values that the schema rejects, each with a word that the error message must contain.
const INVALID: &[(&str, &str)] = &[
    ("replicas=9", "replicas"),
    ("replicas=-1", "replicas"),
    ("replicas=two", "replicas"),
    ("replica=1", "replica"),
    ("image.pullPolicy=Sometimes", "pullPolicy"),
    ("image.repository=Upper", "repository"),
    ("image.digest=sha256:abc", "digest"),
    ("image.name=x", "name"),
    ("watchNamespaces={Team}", "watchNamespaces"),
    ("watchNamespaces={a,a}", "watchNamespaces"),
    ("crds.install=yes", "install"),
    ("crds.keep=true", "keep"),
    ("concurrency=0", "concurrency"),
    ("extraArgs={verbose}", "extraArgs"),
    ("extraEnv:=[{\"value\":\"x\"}]", "extraEnv"),
    ("imagePullSecrets={secret}", "imagePullSecrets"),
    ("commonLabels.app\\.kubernetes\\.io/name=x", "propertyName"),
    ("extraObjects:=[{\"kind\":\"Pod\"}]", "extraObjects"),
    ("podLabels.app\\.kubernetes\\.io/name=x", "propertyName"),
    ("service.port=70000", "port"),
    ("networkPolicy.apiServerPorts:=[]", "apiServerPorts"),
    ("monitoring.serviceMonitor.interval=often", "interval"),
    ("monitoring.rules.runbook=page", "runbook"),
    ("fullnameOverride=Upper", "fullnameOverride"),
];

pub fn check_invalid_values(helm: &Helm) -> Result<()> {
    for (value, word) in INVALID {
        let result = helm.template(&[value]);
        programs::expect_error(result, &["specifications of the schema", word]).context(*value)?;
    }
    Ok(())
}

/// Without image names the installation fails, and the error explains how to build images.
pub fn check_required_images(helm: &Helm) -> Result<()> {
    for value in ["image.repository=", "server.repository="] {
        let help = ["cargo xtask dist push", "--set image.repository="];
        programs::expect_error(helm.template(&[value]), &help).context(value)?;
    }
    Ok(())
}

/// Every key of `values.yaml` has a comment above it, and also a description in the schema. Every property of
/// the schema has a default value in `values.yaml`.
pub fn check_descriptions(helm: &Helm) -> Result<()> {
    let text = std::fs::read_to_string(helm.chart.join("values.yaml"))?;
    let mut previous_line = "";
    for line in text.lines() {
        let is_key =
            line.trim_end().split_once(':').is_some() && !line.trim_start().starts_with('#');
        let depth = line.len() - line.trim_start().len();
        let is_described = previous_line.trim_start().starts_with('#');
        // The keys inside `resources` and `labels` are free-form values for Kubernetes and need no comment.
        if is_key && !is_described && !is_inside_free_form(&text, line, depth) {
            bail!("values.yaml: no comment above {line:?}");
        }
        previous_line = line;
    }
    let values: Value = serde_yaml::from_str(&text)?;
    let schema = std::fs::read_to_string(helm.chart.join("values.schema.json"))?;
    check_schema(&values, &serde_json::from_str(&schema)?, "")
}

fn is_inside_free_form(text: &str, line: &str, depth: usize) -> bool {
    const FREE_FORM: &[&str] = &["resources:", "labels:"];
    let before = text.lines().take_while(|other| !std::ptr::eq(*other, line));
    let mut parent = "";
    for other in before {
        let indent = other.len() - other.trim_start().len();
        let is_key = !other.trim_start().starts_with('#') && !other.trim().is_empty();
        if is_key && indent < depth && (indent == 0 || FREE_FORM.contains(&other.trim())) {
            parent = other.trim();
        }
    }
    depth > 0 && FREE_FORM.contains(&parent)
}

fn check_schema(value: &Value, schema: &Value, path: &str) -> Result<()> {
    if !path.is_empty() && schema["description"].as_str().is_none_or(str::is_empty) {
        bail!("values.schema.json: no description of {path}");
    }
    if schema["type"].is_null() && schema["enum"].is_null() {
        bail!("values.schema.json: no type of {path}");
    }
    let Some(properties) = schema["properties"].as_object() else {
        return Ok(());
    };
    if schema["additionalProperties"] != false {
        bail!("values.schema.json: {path} must set additionalProperties to false");
    }
    for (name, field) in properties {
        let path = format!("{path}.{name}");
        match value.get(name) {
            Some(value) => check_schema(value, field, &path)?,
            // Set by helm when this chart is a dependency of another one.
            None if name == "global" => {}
            None => bail!("values.yaml: {path} has no default"),
        }
    }
    Ok(())
}

/// The paths of all boolean values, with their defaults.
pub fn switches(helm: &Helm) -> Result<Vec<(String, bool)>> {
    let text = std::fs::read_to_string(helm.chart.join("values.yaml"))?;
    let mut found = Vec::new();
    collect_switches(&serde_yaml::from_str(&text)?, "", &mut found);
    Ok(found)
}

fn collect_switches(value: &Value, path: &str, found: &mut Vec<(String, bool)>) {
    match value {
        Value::Bool(default) => found.push((path.to_owned(), *default)),
        Value::Object(fields) => {
            for (name, field) in fields {
                let dot = if path.is_empty() { "" } else { "." };
                collect_switches(field, &format!("{path}{dot}{name}"), found);
            }
        }
        _ => {}
    }
}
