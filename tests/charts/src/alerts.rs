//! Tests of the alerts and the dashboard: promtool checks the syntax, every metric must exist in the source
//! code, and every alert needs a section in the runbook.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use mainstay_harness::command;
use serde_json::{Value, json};
use xtask::paths;

use crate::helm::Helm;
use crate::manifest;

const OPERATOR_METRICS_FILE: &str = "operator/controller/src/reconciler/metrics.rs";
/// Where metrics are declared, by the prefix of their names.
const SOURCES: &[(&str, &str)] = &[
    ("mainstay_operator_", OPERATOR_METRICS_FILE),
    ("mainstay_", "store"),
    ("etcd_", "store"),
    ("grpc_", "store"),
    ("process_", "store"),
];
/// Suffixes that the text format adds to the names of histograms.
const HISTOGRAM_SUFFIXES: &[&str] = &["_bucket", "_count", "_sum"];
/// Suffixes that the operator's metrics library adds to the names of counters and of metrics that measure time.
const UNIT_SUFFIXES: &[&str] = &["_total", "_seconds"];

fn folder() -> Result<PathBuf> {
    Ok(paths::checkout()?.join("deploy/monitoring"))
}

pub fn promtool(arguments: &[&str], file: &Path) -> Result<()> {
    let mut command = Command::new(paths::peer("promtool")?);
    command::output(command.args(arguments).arg(file)).map(drop)
}

/// The alert rules are valid and pass their own tests in `alerts.test.yaml`.
pub fn check_rules() -> Result<()> {
    let check = ["check", "rules", "--lint=all", "--lint-fatal"];
    promtool(&check, &folder()?.join("alerts.yaml"))?;
    promtool(&["test", "rules"], &folder()?.join("alerts.test.yaml"))
}

/// Every query of the dashboard is valid.
pub fn check_dashboard() -> Result<()> {
    let rule = |(at, query): (usize, &String)| {
        // Grafana replaces this variable; promtool does not know it.
        let query = query.replace("$__rate_interval", "5m");
        json!({"record": format!("panel_{at}"), "expr": query})
    };
    let rules: Vec<Value> = queries()?.iter().enumerate().map(rule).collect();
    let groups = json!({"groups": [{"name": "dashboard", "rules": rules}]});
    let file = tempfile::Builder::new().suffix(".yaml").tempfile()?;
    std::fs::write(file.path(), groups.to_string())?;
    promtool(&["check", "rules", "--lint=none"], file.path())
}

/// With `monitoring.clusterLabel`, the PodMonitor, the alerts and the dashboard no longer use the label `cluster`.
pub fn check_cluster_label(helm: &Helm) -> Result<()> {
    let objects = helm.template(&[
        "monitoring.clusterLabel=store",
        "monitoring.podMonitor.enabled=true",
        "monitoring.rules.enabled=true",
        "monitoring.dashboard.enabled=true",
    ])?;
    let dashboard = &manifest::only(&objects, "ConfigMap")?["data"];
    let mut parts = vec![serde_json::from_str(manifest::text(
        dashboard,
        "mainstay.json",
    )?)?];
    for kind in ["PodMonitor", "PrometheusRule"] {
        parts.push(manifest::only(&objects, kind)?.clone());
    }
    while let Some(part) = parts.pop() {
        match part {
            Value::Array(items) => parts.extend(items),
            Value::Object(fields) => {
                for (name, value) in fields {
                    let is_query = ["expr", "query", "definition", "legendFormat", "targetLabel"]
                        .contains(&name.as_str());
                    let text = value.as_str().unwrap_or_default();
                    // `$cluster` is a variable of the dashboard.
                    let mut words = text.split(|c: char| !c.is_alphanumeric() && !"_$".contains(c));
                    if is_query && words.any(|word| word == "cluster")
                        || text.contains("$labels.cluster")
                    {
                        bail!("{text} uses the label cluster");
                    }
                    parts.push(value);
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// The queries of all panels.
fn queries() -> Result<Vec<String>> {
    let dashboard: Value = serde_json::from_str(&paths::read("deploy/monitoring/dashboard.json")?)?;
    let mut found = Vec::new();
    for panel in manifest::list(&dashboard, "panels")? {
        if panel["type"] == "row" {
            continue;
        }
        let title = &panel["title"];
        let targets = manifest::list(panel, "targets").with_context(|| title.to_string())?;
        if targets.is_empty() || panel["description"].as_str().is_none_or(str::is_empty) {
            bail!("the panel {title} has no query or no description");
        }
        for target in targets {
            found.push(manifest::text(target, "expr")?.to_owned());
        }
    }
    Ok(found)
}

fn alerts() -> Result<Vec<Value>> {
    let file: Value = serde_yaml::from_str(&paths::read("deploy/monitoring/alerts.yaml")?)?;
    alerts_of(&file)
}

fn alerts_of(rules: &Value) -> Result<Vec<Value>> {
    let groups = manifest::list(rules, "groups")?;
    let rules = groups.iter().filter_map(|group| group["rules"].as_array());
    Ok(rules.flatten().cloned().collect())
}

/// Every metric in a query is declared in the source code.
pub fn check_metrics_exist() -> Result<()> {
    let mut queries = queries()?;
    for alert in alerts()? {
        queries.push(manifest::text(&alert, "expr")?.to_owned());
    }
    let used: BTreeSet<&str> = queries.iter().flat_map(|query| metrics(query)).collect();
    let store = sources(&paths::checkout()?.join("store"))?;
    let operator = paths::read(OPERATOR_METRICS_FILE)?;
    for name in &used {
        let source = SOURCES.iter().find(|(prefix, _)| name.starts_with(prefix));
        let (_, path) = source.with_context(|| format!("unknown prefix of metric {name}"))?;
        let text = match *path {
            "store" => &store,
            _ => &operator,
        };
        if !declared_names(name).any(|name| text.contains(&format!("\"{name}\""))) {
            bail!("{name} is not declared in {path}");
        }
    }
    // If the function `metrics` found only a few names, the loop above would check almost nothing.
    if used.len() < 30 {
        bail!("found only {} metrics in the queries", used.len());
    }
    Ok(())
}

/// The names under which the source code may declare a metric. It may use the full name, or omit a suffix that
/// the metrics library adds. The operator may also omit the prefix `mainstay_operator_`.
fn declared_names(name: &str) -> impl Iterator<Item = &str> {
    let without_histogram_suffix = HISTOGRAM_SUFFIXES
        .iter()
        .find_map(|suffix| name.strip_suffix(suffix));
    let names = [Some(name), without_histogram_suffix];
    names.into_iter().flatten().flat_map(|name| {
        let short = name.strip_prefix("mainstay_operator_");
        let without_unit = short.and_then(|short| {
            UNIT_SUFFIXES
                .iter()
                .find_map(|suffix| short.strip_suffix(suffix))
        });
        // The registry of the archiver adds this ending itself.
        let of_archiver = name
            .strip_suffix("_total")
            .filter(|name| name.starts_with("mainstay_archive_"));
        [Some(name), short, without_unit, of_archiver]
            .into_iter()
            .flatten()
    })
}

/// The metric names in a query, found by their prefixes.
fn metrics(query: &str) -> impl Iterator<Item = &str> {
    // These labels have the same prefix as the gRPC metrics.
    const LABELS: &[&str] = &["grpc_code", "grpc_method", "grpc_service", "grpc_type"];
    let words = query.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let names = words.filter(|word| SOURCES.iter().any(|(prefix, _)| word.starts_with(prefix)));
    names.filter(|word| !LABELS.contains(word))
}

/// The text of all Rust files below a folder.
fn sources(folder: &Path) -> Result<String> {
    let mut text = String::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            text.push_str(&sources(&path)?);
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            text.push_str(&std::fs::read_to_string(&path)?);
        }
    }
    Ok(text)
}

/// Each alert has a severity, a summary, and a section in the runbook.
pub fn check_runbook() -> Result<()> {
    let page = paths::read("deploy/monitoring/runbook.md")?;
    let sections = page.lines().filter_map(|line| line.strip_prefix("## "));
    let mut sections: BTreeSet<&str> = sections.collect();
    for alert in alerts()? {
        let name = manifest::text(&alert, "alert")?;
        if !sections.remove(name) {
            bail!("the runbook has no section {name}, or two alerts have that name");
        }
        let severity = &alert["labels"]["severity"];
        if severity != "warning" && severity != "critical" {
            bail!("{name} has the severity {severity}");
        }
        let summary = alert["annotations"]["summary"].as_str();
        if summary.is_none_or(str::is_empty) {
            bail!("{name} has no summary");
        }
    }
    if !sections.is_empty() {
        bail!("sections of the runbook without an alert: {sections:?}");
    }
    Ok(())
}

/// The chart's alerts are those of the file. They have links only if `monitoring.rules.runbook` is set.
pub fn check_runbook_links(helm: &Helm) -> Result<()> {
    const PAGE: &str = "https://wiki.example/mainstay?page=1&view=full";
    let rendered = |page: &str| {
        let runbook = format!("monitoring.rules.runbook:={}", json!(page));
        let objects = helm.template(&["monitoring.rules.enabled=true", &runbook])?;
        alerts_of(&manifest::only(&objects, "PrometheusRule")?["spec"])
    };
    let mut expected = alerts()?;
    if rendered("")? != expected || json!(expected).to_string().contains("://") {
        bail!("without a runbook, the alerts must be those of the file, and have no link");
    }
    for alert in &mut expected {
        let section = manifest::text(alert, "alert")?.to_lowercase();
        alert["annotations"]["runbook_url"] = json!(format!("{PAGE}#{section}"));
    }
    if rendered(PAGE)? != expected {
        bail!("with a runbook, each alert must link to its section");
    }
    Ok(())
}
