//! A namespace or a resource that the operator cannot read stops only itself.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::helm::{NAMESPACE, RELEASE};
use crate::install::create_restricted_namespace;
use crate::kubernetes::Kubernetes;
use crate::running::{Operator, condition, is_observed};
use crate::samples::{cluster, resource};

const WATCHED: &str = "watchNamespaces={missing,terminating,forbidden,healthy}";

pub fn check_namespaces(server: &Kubernetes) -> Result<()> {
    for name in ["terminating", "forbidden", "healthy"] {
        create_restricted_namespace(server, name)?;
    }
    // No controller runs here, so the namespace stays in this state.
    server.kubectl(&["delete", "namespace/terminating", "--wait=false"])?;
    let notes = upgrade(server, &["--set", WATCHED])?;
    for name in ["missing", "terminating"] {
        let warning = format!("WARNING: the namespace {name} ");
        ensure!(
            notes.contains(&warning),
            "the notes lack {warning:?}: {notes}"
        );
    }
    let forbid = |namespace| server.kubectl(&["delete", "rolebinding", RELEASE, "-n", namespace]);
    forbid("forbidden")?;
    let readable =
        |name: &str, value: u8| format!("namespace_readable{{namespace=\"{name}\"}} {value}");
    let manages = |operator: &mut Operator<'_>, namespace| {
        server.apply(namespace, &[cluster("db", json!({"hibernated": true}))])?;
        operator.wait_object((namespace, "msc/db"), "has a status", is_observed)?;
        operator.wait_metric(&readable(namespace, 1), true)
    };
    Operator::during(server, &[WATCHED], |operator| {
        manages(operator, "healthy")?;
        for name in ["missing", "terminating", "forbidden"] {
            operator.wait_metric(&readable(name, 0), true)?;
        }
        create_restricted_namespace(server, "missing")?;
        upgrade(server, &["--set", WATCHED])?;
        forbid("healthy")?;
        manages(operator, "missing")?;
        manages(operator, "forbidden")?;
        operator.wait_metric(&readable("healthy", 0), true)
    })?;
    upgrade(server, &["--reset-values"]).map(drop)
}

fn upgrade(server: &Kubernetes, flags: &[&str]) -> Result<String> {
    let chart = server.helm.chart.display().to_string();
    server.run_helm(&[&["upgrade", RELEASE, &chart, "-n", NAMESPACE], flags].concat())
}

/// A newer CRD allows values that this operator does not know.
pub fn check_unreadable_resources(server: &Kubernetes) -> Result<()> {
    const HERE: &str = "unreadable";
    create_restricted_namespace(server, HERE)?;
    allow_value(
        server,
        "mainstayclusters",
        "spec/properties/storage/properties/whenScaled",
    )?;
    allow_value(server, "mainstaybackups", "status/properties/phase")?;
    allow_value(server, "mainstayroles", "spec/properties/whenDeleted")?;
    let spec =
        |when_scaled: &str| json!({"hibernated": true, "storage": {"whenScaled": when_scaled}});
    let destination = json!({"volume": {"claimName": "backups"}});
    let mut backup = resource(
        "MainstayBackup",
        "odd",
        json!({"cluster": "good", "destination": destination}),
    );
    backup["metadata"]["labels"] = json!({"mainstay.dev/schedule": "nightly"});
    let schedule = json!({"cluster": "good", "schedule": "@daily", "destination": destination});
    let resources = [
        cluster("odd", spec("Future")),
        cluster("good", spec("Delete")),
        resource(
            "MainstayRole",
            "odd",
            json!({"cluster": "good", "whenDeleted": "Future"}),
        ),
        resource("MainstayBackupSchedule", "nightly", schedule),
        backup,
    ];
    let limit = std::time::Duration::from_secs(60);
    mainstay_harness::process::wait_until("the API server uses the changed CRDs", limit, || {
        let phase = json!({"phase": "Future"});
        Ok(server.apply(HERE, &resources).is_ok()
            && server.patch_status(HERE, "mbk/odd", &phase).is_ok())
    })?;
    let metric = |kind: &str| {
        format!("resource_unreadable{{kind=\"{kind}\",namespace=\"{HERE}\",name=\"odd\"}} 1")
    };
    let is_reported = |object: &Value| condition(object, "Ready")["reason"] == "Unreadable";
    Operator::during(server, &[], |operator| {
        for (kind, cluster) in [
            ("MainstayCluster", "odd"),
            ("MainstayBackup", "good"),
            ("MainstayRole", "good"),
        ] {
            operator.wait_object((HERE, &format!("{kind}/odd")), "is reported", is_reported)?;
            operator.wait_metric(&metric(kind), true)?;
            let (output, row) = (
                operator.doctor(HERE, cluster)?,
                format!("Unreadable: {kind} odd"),
            );
            ensure!(
                output.contains(&row) && output.contains("Future"),
                "{output}"
            );
        }
        for name in ["msc/good", "mbs/nightly"] {
            operator.wait_object((HERE, name), "has a status", is_observed)?;
        }
        server.apply(HERE, &[cluster("odd", spec("Retain"))])?;
        let is_well = |object: &Value| {
            is_observed(object) && !object["status"].to_string().contains("Unreadable")
        };
        operator.wait_object((HERE, "msc/odd"), "works again", is_well)?;
        operator.wait_metric(&metric("MainstayCluster"), false)?;
        server.kubectl(&["delete", "msr/odd", "-n", HERE, "--timeout=60s"])?;
        operator.wait_metric(&metric("MainstayRole"), false)
    })
}

/// Adds the value `Future` to an enum in a CRD.
fn allow_value(server: &Kubernetes, plural: &str, field: &str) -> Result<()> {
    let path = format!("/spec/versions/0/schema/openAPIV3Schema/properties/{field}/enum/-");
    let patch = json!([{"op": "add", "path": path, "value": "Future"}]).to_string();
    let name = format!("crd/{plural}.mainstay.dev");
    server
        .kubectl(&["patch", &name, "--type=json", "-p", &patch])
        .map(drop)
}

/// `commonLabels` reach the objects of a new cluster and of an existing one, and its pods request resources.
pub fn check_labels_and_requests(server: &Kubernetes) -> Result<()> {
    const HERE: &str = "labelled";
    create_restricted_namespace(server, HERE)?;
    Operator::during(server, &[], |operator| {
        for (team, resources, cpu) in [
            ("shop", Value::Null, "100m"),
            ("bank", json!({"requests": {"cpu": 0.5}}), "500m"),
        ] {
            let mut spec = json!({"commonLabels": {"app.kubernetes.io/part-of": team}});
            if !resources.is_null() {
                spec["resources"] = resources;
            }
            server.apply(HERE, &[cluster("db", spec)])?;
            let has_label =
                |object: &Value| object["metadata"]["labels"]["app.kubernetes.io/part-of"] == team;
            for name in [
                "service/db-client",
                "secret/db-ca",
                "secret/db-peer-tls",
                "configmap/db-members",
            ] {
                operator.wait_object((HERE, name), "has the label", has_label)?;
            }
            let set = operator.wait_object((HERE, "statefulset/db"), "has the label", has_label)?;
            let resources = &set["spec"]["template"]["spec"]["containers"][0]["resources"];
            ensure!(
                resources["requests"]["cpu"] == cpu,
                "the pods have {resources}"
            );
        }
        Ok(())
    })
}
