//! The chart without the operator on a real API server: its objects, and the upgrades that it keeps or refuses.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{ALL, chart, flags, template};
use crate::install::create_restricted_namespace;
use crate::kubernetes::Kubernetes;
use crate::{manifest, programs};

const NAMESPACE: &str = "plain";

/// The API server accepts all objects without a warning from Pod Security, and none is cluster-wide.
pub fn check_objects(server: &Kubernetes) -> Result<()> {
    create_restricted_namespace(server, NAMESPACE)?;
    let mut objects = template(&server.helm, "1.all", ALL)?;
    let is_annotated = |object: &Value| object["metadata"]["annotations"]["team"] == "a";
    ensure!(
        objects.iter().all(is_annotated),
        "an object lacks commonAnnotations"
    );
    let ports = &manifest::find(
        &template(&server.helm, "a", &[])?,
        "Service plain/a-mainstay-headless",
    )?["spec"]["ports"]
        .clone();
    ensure!(
        ports[1]["appProtocol"] == "tcp" && ports[3]["appProtocol"] == "tcp",
        "{ports}"
    );
    let plain = [
        "auth.enabled=false",
        "tls.peer.enabled=false,tls.client.enabled=false",
        "backup.enabled=true",
    ];
    objects.extend(template(&server.helm, "plain", &plain)?);
    let is_local = |object| manifest::namespace(object) == Some(NAMESPACE);
    ensure!(objects.iter().all(is_local), "an object has no namespace");
    server.validate(NAMESPACE, &objects)
}

fn upgrade(server: &Kubernetes, release: &str, values: &[&str]) -> Result<String> {
    let mut command = server.helm_command();
    command.args(["upgrade", "--install", release, &chart()?, "-n", NAMESPACE]);
    command.args(flags(values));
    Ok(programs::run(&mut command, "")?.stdout)
}

pub fn check_upgrades(server: &Kubernetes) -> Result<()> {
    let list = |kind| server.kubectl(&["get", kind, "-n", NAMESPACE, "-o=name"]);
    let secrets = || {
        let get = ["get", "secrets", "-n", NAMESPACE, "-lowner!=helm"];
        server.kubectl(&[&get[..], &["-o=jsonpath={.items[*].data}"]].concat())
    };
    upgrade(server, "db", &[])?;
    let first_secrets = secrets()?;
    // The first Job has not succeeded, for example because of a wrong image. So there is another one.
    upgrade(server, "db", &["image.tag=other"])?;
    let job = list("jobs")?;
    server.patch_status(NAMESPACE, job.trim(), &json!({"succeeded": 1}))?;
    upgrade(server, "db", &["replicaCount=5"])?;
    let earlier = job_variable(server, NAMESPACE, "MAINSTAY_EARLIER")?;
    ensure!(earlier.contains("finished"), "the Job learns {earlier}");
    ensure!(secrets()? == first_secrets, "a Secret has changed");
    server.patch_status(
        NAMESPACE,
        "statefulset/db-mainstay",
        &json!({"replicas": 5, "readyReplicas": 5}),
    )?;
    for (value, error) in [
        (
            "persistence.enabled=false",
            "without the data on its volumes",
        ),
        ("auth.enabled=false", "needs auth.enabled=true"),
        ("auth.rootPassword=new", "differs from the Secret"),
        ("restore.file=a.db", "only for a new cluster"),
    ] {
        let result = upgrade(server, "db", &["replicaCount=5", value]);
        programs::expect_error(result, &[error]).context(value)?;
    }
    check_old_restore(server)?;
    server.apply(NAMESPACE, &[claim("data-old-mainstay-0")])?;
    programs::expect_error(upgrade(server, "old", &[]), &["from another chart"])
}

/// `restore.file` stays set after a restore. No later upgrade may run it again.
fn check_old_restore(server: &Kubernetes) -> Result<()> {
    let (set, values) = ("statefulset/again-mainstay", ["restore.file=a.db"]);
    upgrade(server, "again", &values)?;
    // The Job has not succeeded, but the cluster runs.
    server.patch_status(NAMESPACE, set, &json!({"replicas": 3, "readyReplicas": 3}))?;
    upgrade(server, "again", &values)?;
    let selector = "-lapp.kubernetes.io/instance=again";
    let jobs = server.kubectl(&["get", "jobs", "-n", NAMESPACE, selector, "-o=name"])?;
    ensure!(jobs.is_empty(), "{jobs} could restore the old file");
    // The steps for larger volumes.
    server.apply(NAMESPACE, &[claim("member-again-mainstay-0")])?;
    server.kubectl(&["delete", set, "-n", NAMESPACE])?;
    programs::expect_error(upgrade(server, "again", &values), &["Clear restore.file"])?;
    upgrade(server, "again", &["persistence.size=9Gi"]).map(drop)
}

/// A variable of the Job that starts the cluster of the release `db`.
pub fn job_variable(server: &Kubernetes, namespace: &str, name: &str) -> Result<String> {
    let path = format!("-o=jsonpath={{..env[?(@.name=='{name}')].value}}");
    let selector = "-lapp.kubernetes.io/instance=db,app.kubernetes.io/component=init";
    server.kubectl(&["get", "jobs", "-n", namespace, selector, &path])
}

pub fn claim(name: &str) -> Value {
    let spec =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec})
}
