//! Tests of `charts/mainstay`, the chart without the operator, that need only helm.

pub mod changes;
pub mod gitops;
pub mod nodes;
pub mod rollouts;
pub mod scheme;
mod user;

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use xtask::paths;

use crate::helm::{Helm, value_flags_without_images};
use crate::{alerts, manifest, programs};

/// Without an API server, the chart needs this value.
const WITH_TLS: &str = "tls.client.enabled=true";

/// Turns on every object of the chart. Some texts need quotes.
const ALL: &[&str] = &[
    WITH_TLS,
    "tls.client.requireCertificate=true",
    "backup.enabled=true",
    r#"restore:={"file":"a: \"b\" $(c).db","existingClaim":"old"}"#,
    "networkPolicy.enabled=true",
    "bucket.url=s3://b/p,bucket.existingSecret=keys,continuousBackup.enabled=true,continuousBackup.encryptionKeySecret=key",
    "auth.jwt.existingSecret=jwt,updateStrategy.type=OnDelete,commonAnnotations.team=a",
    "service.type=LoadBalancer,service.nodePort=32379,service.loadBalancerSourceRanges={10.0.0.0/8}",
    "tls.client.extraHosts={db.example,10.0.0.1,fd00::1}",
    r#"extraVolumes:=[{"name":"more","emptyDir":{}}]"#,
    r#"extraVolumeMounts:=[{"name":"more","mountPath":"/more"}]"#,
    r#"sidecars:=[{"name":"a","image":"a","securityContext":{"allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"]}}}]"#,
    "monitoring.podMonitor.enabled=true",
    "monitoring.rules.enabled=true",
    r#"commonLabels:={"team":"1","app.kubernetes.io/name":"other"}"#,
    r##"podAnnotations:={"note":"#: {{ x }}"}"##,
    r#"tolerations:=[{"operator":"Exists"}]"#,
    r#"extraEnvVars:=[{"name":"ETCD_QUOTA_BACKEND_BYTES","value":"4294967296"}]"#,
];

/// Values that the schema rejects, each with a word of the error.
const INVALID: &[(&str, &str)] = &[
    ("replicaCount=2", "replicaCount"),
    ("auth.rbac.create=false", "rbac"),
    ("backup.keep=0", "keep"),
    ("persistence.size=8", "size"),
    (
        "tls.client.enabled=false,tls.client.requireCertificate=true",
        "requireCertificate",
    ),
    ("tls.client.enabled=maybe", "enabled"),
    ("extraArgs={--force-new-cluster}", "extraArgs"),
    (r#"extraEnvVars:=[{"name":"ETCD_WAL_DIR"}]"#, "extraEnvVars"),
];

fn chart() -> Result<String> {
    let chart = paths::checkout()?.join("charts/mainstay");
    Ok(chart.display().to_string())
}

fn flags(values: &[&str]) -> Vec<String> {
    value_flags_without_images(&[&["image.repository=mainstay"], values].concat())
}

fn run(helm: &Helm, arguments: &[&str], values: &[&str]) -> Result<String> {
    let mut command = helm.command();
    command.args(arguments).arg("--kube-version=1.31.0");
    Ok(programs::run(command.args(flags(values)), "")?.stdout)
}

fn template(helm: &Helm, release: &str, values: &[&str]) -> Result<Vec<Value>> {
    let arguments = ["template", release, &chart()?, "--namespace=plain"];
    manifest::objects(&run(helm, &arguments, &[&[WITH_TLS], values].concat())?)
}

pub fn check_values(helm: &Helm) -> Result<()> {
    run(helm, &["lint", "--strict", &chart()?], ALL)?;
    let about: Value = serde_yaml::from_str(&paths::read("charts/mainstay/Chart.yaml")?)?;
    let version = env!("CARGO_PKG_VERSION");
    let is_current = about["version"] == version && about["appVersion"] == version;
    ensure!(is_current, "Chart.yaml must have the version {version}");
    for (value, word) in INVALID {
        let result = template(helm, "db", &[value]);
        programs::expect_error(result, &["schema", word]).context(*value)?;
    }
    check_azure_label(helm)?;
    check_encryption_key(helm)?;
    let without_image = template(helm, "db", &["image.repository="]);
    programs::expect_error(without_image, &["set image.repository"])
}

/// The pods that store and read backups in the bucket get the key of the archive.
fn check_encryption_key(helm: &Helm) -> Result<()> {
    for (values, expected) in [
        (
            "bucket.url=s3://b/p,continuousBackup.encryptionKeySecret=key",
            true,
        ),
        ("bucket.url=s3://b/p", false),
    ] {
        for object in template(helm, "db", &[values, "backup.enabled=true"])? {
            let text = object.to_string();
            if text.contains("s3://b/p") && text.contains("containers")
                || manifest::kind(&object) == "CronJob"
            {
                let parts = ["MAINSTAY_ENCRYPTION_KEY_FILE", r#""secretName":"key""#];
                ensure!(
                    parts.map(|part| text.contains(part)) == [expected; 2],
                    "{values}: {text}"
                );
            }
        }
    }
    Ok(())
}

/// Only pods that reach Azure with the identity of their ServiceAccount get it.
fn check_azure_label(helm: &Helm) -> Result<()> {
    for (bucket, expected) in [
        ("bucket.url=az://c/p", true),
        ("bucket.url=az://c/p,bucket.existingSecret=keys", false),
        ("bucket.url=s3://b/p", false),
    ] {
        let values = [
            bucket,
            "serviceAccountName=a,backup.enabled=true,continuousBackup.enabled=true",
        ];
        for object in template(helm, "db", &values)? {
            let kind = manifest::kind(&object);
            let has_label = object.to_string().contains("azure.workload.identity/use");
            let uses_bucket = matches!(kind, "Deployment" | "CronJob" | "Job");
            ensure!(
                kind == "Job" || has_label == (expected && uses_bucket),
                "{kind} with {bucket}"
            );
        }
    }
    Ok(())
}

/// A parent has the chart twice. The release has the longest name, and no two objects may get the same one.
pub fn check_subchart(helm: &Helm) -> Result<()> {
    let parent = tempfile::tempdir()?;
    let alias = |alias| json!({"name": "mainstay", "version": "*", "alias": alias});
    let dependencies = [alias("etcd"), alias("Second_DB")];
    let about =
        json!({"apiVersion": "v2", "name": "p", "version": "1.0.0", "dependencies": dependencies});
    let own = json!({"enabled": true, "image": {"repository": "m"}, "backup": {"enabled": true}, "tls": {"client": {"enabled": false}}});
    let global = json!({"imageRegistry": "r", "imagePullSecrets": ["a", {"name": "b"}], "storageClass": "c"});
    let values = json!({"global": global, "etcd": own, "Second_DB": own});
    let uses = r#"{kind: Uses, metadata: {name: a}, url: {{ include "mainstay.endpoint" .Subcharts.etcd | quote }}}"#;
    fs::create_dir(parent.path().join("templates"))?;
    fs::create_dir(parent.path().join("charts"))?;
    fs::write(parent.path().join("Chart.yaml"), about.to_string())?;
    fs::write(parent.path().join("values.yaml"), values.to_string())?;
    fs::write(parent.path().join("templates/uses.yaml"), uses)?;
    std::os::unix::fs::symlink(chart()?, parent.path().join("charts/mainstay"))?;

    let (release, parent) = ("r".repeat(53), parent.path().display().to_string());
    let objects = manifest::objects(&run(helm, &["template", &release, &parent], &[])?)?;
    let ids = BTreeSet::from_iter(objects.iter().map(manifest::id));
    ensure!(ids.len() == objects.len(), "two objects have the same name");
    for object in &objects {
        let (kind, name) = (manifest::kind(object), manifest::name(object));
        let is_prefix = matches!(kind, "CronJob" | "StatefulSet");
        let limit = if is_prefix { 52 } else { 63 };
        ensure!(name.len() <= limit, "the name {name} is too long");
    }
    let url = manifest::text(manifest::only(&objects, "Uses")?, "url")?;
    let host = url.trim_start_matches("http://").split('.').next();
    let id = format!("StatefulSet default/{}", host.unwrap_or_default());
    let spec = &manifest::find(&objects, &id)?["spec"];
    let pod = &spec["template"]["spec"];
    let found = json!([
        pod["containers"][0]["image"],
        pod["imagePullSecrets"],
        spec["volumeClaimTemplates"][0]["spec"]["storageClassName"],
    ]);
    let image = concat!("r/m:", env!("CARGO_PKG_VERSION"));
    let expected = json!([image, [{"name": "a"}, {"name": "b"}], "c"]);
    ensure!(found == expected, "the global values give {found}");
    Ok(())
}

/// The rules are valid, concern only this cluster, and have links only from the value.
pub fn check_alerts(helm: &Helm) -> Result<()> {
    let rules = |values: &[&str]| {
        let objects = template(helm, "db", &[ALL, values].concat())?;
        anyhow::Ok(manifest::only(&objects, "PrometheusRule")?["spec"].clone())
    };
    ensure!(!rules(&[])?.to_string().contains("://"), "a fixed link");
    let rules = rules(&["monitoring.rules.runbook=https://wiki.example/a"])?;
    for rule in manifest::list(&rules["groups"][0], "rules")? {
        let query = manifest::text(rule, "expr")?;
        let own = query.matches(r#"namespace="plain", cluster="db-mainstay""#);
        ensure!(own.count() == query.matches('{').count(), "{query}");
        let section = manifest::text(rule, "alert")?.to_lowercase();
        let link = format!("https://wiki.example/a#{section}");
        ensure!(rule["annotations"]["runbook_url"] == link, "{rule}");
    }
    let file = tempfile::Builder::new().suffix(".yaml").tempfile()?;
    fs::write(file.path(), rules.to_string())?;
    alerts::promtool(&["check", "rules", "--lint-fatal"], file.path())
}
