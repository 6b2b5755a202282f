//! Runs the operator with the service account, permissions and flags of the chart. The test checks that the API
//! server forbids none of the operator's requests. No cluster becomes ready, because no pods run here.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use mainstay_harness::background::{Background, last_lines};
use mainstay_harness::ports::free_port;
use mainstay_harness::{command, process};
use serde_json::{Value, json};
use xtask::paths;

use crate::helm::{NAMESPACE, RELEASE};
use crate::kubernetes::Kubernetes;
use crate::samples::{self, SAMPLES, cluster};
use crate::{chart, manifest};

/// The time limit for each step.
const LIMIT: Duration = Duration::from_secs(60);

pub fn run(server: &Kubernetes) -> Result<()> {
    samples::create_namespace(server)?;
    let folder = tempfile::Builder::new()
        .prefix("mainstay-operator-")
        .tempdir()?;
    let log = folder.path().join("log");
    let result = run_steps(server, folder.path());
    result.with_context(|| last_lines(&log, 10))?;
    let text = std::fs::read_to_string(&log)?.to_lowercase();
    match text.lines().find(|line| line.contains("forbidden")) {
        Some(line) => bail!("the operator lacks a permission: {line}"),
        None => Ok(()),
    }
}

fn run_steps(server: &Kubernetes, folder: &Path) -> Result<()> {
    let port = free_port()?;
    let mut operator = start(server, folder, port, &[])?;
    let mut check = Command::new(paths::debug_program("mainstay-operator")?);
    let url = format!("--url=http://127.0.0.1:{port}/readyz");
    command::output(check.args(["check", &url]))?;
    wait_for_lease(server, "the operator acquires the Lease", true)?;
    server.apply(SAMPLES, &[cluster("formed", json!({}))])?;
    process::wait_until("a StatefulSet for the cluster", LIMIT, || {
        operator.check_running()?;
        Ok(server.get(SAMPLES, "statefulset/formed").is_ok())
    })?;
    process::wait_until("an Event about the cluster", LIMIT, || {
        let events = server.get(SAMPLES, "events.events.k8s.io")?;
        let mut events = manifest::list(&events, "items")?.iter();
        Ok(events.any(|event| event["regarding"]["name"] == "formed"))
    })?;
    check_without_cert_manager(server)?;
    process::terminate(operator.child.id());
    process::wait_until("the operator exits", LIMIT, || {
        Ok(operator.child.try_wait()?.is_some())
    })?;
    let status = operator.child.wait()?;
    if !status.success() {
        bail!("the operator exited with {status}");
    }
    wait_for_lease(server, "the operator releases the Lease", false)?;
    // Delete the cluster, so that the next test does not see it. No operator runs any more, so the test must
    // remove the cluster's finalizer itself.
    let patch = json!({"metadata": {"finalizers": null}});
    server.patch(SAMPLES, "msc/formed", &patch, &[])?;
    server.kubectl(&["delete", "msc/formed", "-n", SAMPLES])?;
    Ok(())
}

/// By default the operator has no permission to read cert-manager's Certificates. If a cluster needs them, the
/// cluster's status reports the missing permission, and the cluster can still be deleted.
fn check_without_cert_manager(server: &Kubernetes) -> Result<()> {
    let field = |path: &str| {
        let field = format!("jsonpath={path}");
        server.kubectl(&["get", "msc/unissued", "-n", SAMPLES, "-o", &field])
    };
    // A cluster that is hibernated from the start gets no StatefulSet. With a StatefulSet, the deletion below
    // would wait for controllers that do not run here.
    let hibernated = cluster("unissued", json!({"hibernated": true}));
    server.apply(SAMPLES, &[hibernated])?;
    process::wait_until("the cluster has its finalizer", LIMIT, || {
        Ok(field("{.metadata.finalizers}")?.contains("mainstay.dev/cluster"))
    })?;
    let issuers = json!({"clientIssuer": {"name": "clients"}, "peerIssuer": {"name": "members"}});
    let tls = json!({"source": "CertManager", "certManager": issuers});
    let with_issuers = cluster("unissued", json!({"hibernated": true, "tls": tls}));
    server.apply(SAMPLES, &[with_issuers])?;
    process::wait_until("the missing permission is reported", LIMIT, || {
        let message = field(r#"{.status.conditions[?(@.reason=="ApplyFailed")].message}"#)?;
        Ok(message.contains("certificates.cert-manager.io"))
    })?;
    server.kubectl(&["delete", "msc/unissued", "-n", SAMPLES, "--timeout=60s"])?;
    Ok(())
}

/// Starts the operator with the flags and the service account of the chart. The operator listens on `port`.
pub fn start(server: &Kubernetes, folder: &Path, port: u16, values: &[&str]) -> Result<Background> {
    let token = server.kubectl(&["create", "token", RELEASE, "-n", NAMESPACE])?;
    let kubeconfig = folder.join("kubeconfig");
    std::fs::write(&kubeconfig, server.kubeconfig_of(token.trim(), NAMESPACE))?;
    let objects = server.helm.template(values)?;
    let container = chart::container(manifest::only(&objects, "Deployment")?);
    let mut arguments = arguments(container);
    arguments.retain(|argument| !argument.starts_with("--listen="));
    let mut command = Command::new(paths::debug_program("mainstay-operator")?);
    command
        .args(arguments)
        .arg(format!("--listen=127.0.0.1:{port}"))
        .arg(format!("--kubeconfig={}", kubeconfig.display()));
    Background::start(&mut command, &folder.join("log"))
}

/// The arguments of a container. Like Kubernetes, this function replaces `$(NAME)` with the value of
/// the variable.
fn arguments(container: &Value) -> Vec<String> {
    let mut arguments = manifest::strings(&container["args"]);
    for variable in container["env"].as_array().into_iter().flatten() {
        let value = variable["value"].as_str().unwrap_or_default();
        let reference = format!("$({})", variable["name"].as_str().unwrap_or_default());
        for argument in &mut arguments {
            *argument = argument.replace(&reference, value);
        }
    }
    arguments
}

/// Waits until a process holds the operator's Lease. If `is_held` is false, waits until no process holds it.
fn wait_for_lease(server: &Kubernetes, what: &str, is_held: bool) -> Result<()> {
    let field = "jsonpath={.spec.holderIdentity}";
    let arguments = ["get", "lease", RELEASE, "-n", NAMESPACE, "-o", field];
    process::wait_until(what, LIMIT, || {
        let holder = server.kubectl(&arguments);
        Ok(holder.is_ok_and(|holder| holder.trim().is_empty() != is_held))
    })?;
    Ok(())
}
