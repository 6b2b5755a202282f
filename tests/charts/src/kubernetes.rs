//! Runs a real kube-apiserver with etcd on loopback, without controllers and nodes.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Error, Result};
use mainstay_harness::api_server::ApiServer;
use mainstay_harness::cluster::{Cluster, ClusterConfig};
use mainstay_harness::command::CommandOutput;
use mainstay_harness::ports::free_port;
use mainstay_harness::process;
use serde_json::{Value, json};
use tempfile::TempDir;
use xtask::paths;

use crate::helm::{Helm, value_flags};
use crate::programs;

const READY_WAIT: Duration = Duration::from_secs(120);

/// A running API server. Dropping it kills the API server and etcd.
#[derive(Debug)]
pub struct Kubernetes {
    pub helm: Helm,
    server: ApiServer,
    kubectl: PathBuf,
    _datastore: Cluster,
    folder: TempDir,
}

impl Kubernetes {
    /// Starts an API server that listens on `address`. Its Services have the same IP family as `address`.
    pub fn start(address: IpAddr, helm: &Helm) -> Result<Kubernetes> {
        Kubernetes::start_with(address, helm, &[])
    }

    /// Like [`Kubernetes::start`], with more flags of the API server.
    pub fn start_with(address: IpAddr, helm: &Helm, flags: &[String]) -> Result<Kubernetes> {
        let folder = tempfile::Builder::new()
            .prefix("mainstay-charts-")
            .tempdir()?;
        let mut datastore = Cluster::start(&ClusterConfig {
            program: paths::peer("etcd")?,
            folder: folder.path().join("etcd"),
            ports: vec![(free_port()?, free_port()?)],
            token: "charts".into(),
            secure: false,
            flags: Vec::new(),
        })?;
        datastore.wait_until_serving(READY_WAIT)?;
        let etcd = format!("--etcd-servers=http://{}", datastore.endpoints().join(","));
        let flags = [&[etcd], flags].concat();
        let program = helm.api_server.clone();
        let program = program.map_or_else(|| paths::peer("kube-apiserver"), Ok)?;
        let mut kubernetes = Kubernetes {
            helm: helm.clone(),
            server: ApiServer::start(&program, folder.path(), address, &flags)?,
            kubectl: paths::peer("kubectl")?,
            _datastore: datastore,
            folder,
        };
        kubernetes.wait_ready()?;
        Ok(kubernetes)
    }

    fn wait_ready(&mut self) -> Result<()> {
        let ready = process::wait_until("the API server is ready", READY_WAIT, || {
            self.server.process.check_running()?;
            Ok(self.kubectl(&["get", "--raw", "/readyz"]).is_ok())
        });
        ready.with_context(|| self.server.process.log_tail())?;
        Ok(())
    }

    /// Runs kubectl and returns its output. Fails if the command fails.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        self.kubectl_with(arguments, "")
    }

    /// Like [`Kubernetes::kubectl`], with `input` as the standard input.
    pub fn kubectl_with(&self, arguments: &[&str], input: &str) -> Result<String> {
        Ok(self.run_kubectl(arguments, input)?.stdout)
    }

    /// Like [`Kubernetes::kubectl_with`], but also fails if the command prints a warning.
    pub fn kubectl_without_warnings(&self, arguments: &[&str], input: &str) -> Result<String> {
        let output = self.run_kubectl(arguments, input)?;
        match output.stderr.contains("Warning:") {
            true => Err(Error::msg("kubectl printed a warning").context(output.stderr)),
            false => Ok(output.stdout),
        }
    }

    fn run_kubectl(&self, arguments: &[&str], input: &str) -> Result<CommandOutput> {
        let mut command = Command::new(&self.kubectl);
        command.env("KUBECONFIG", &self.server.kubeconfig);
        programs::run(command.args(arguments), input)
    }

    /// Reads the object `kind/name`, or all objects of a kind.
    pub fn get(&self, namespace: &str, name: &str) -> Result<Value> {
        let text = self.kubectl(&["get", name, "-n", namespace, "-o", "json"])?;
        Ok(serde_json::from_str(&text)?)
    }

    /// Changes the object `kind/name` with a merge patch. `flags` are more flags of kubectl.
    pub fn patch(&self, namespace: &str, name: &str, change: &Value, flags: &[&str]) -> Result<()> {
        let patch = change.to_string();
        let arguments = ["patch", name, "-n", namespace, "--type=merge", "-p", &patch];
        self.kubectl(&[&arguments[..], flags].concat()).map(drop)
    }

    /// Writes the status of the object `kind/name`. Normally the operator does this.
    pub fn patch_status(&self, namespace: &str, name: &str, status: &Value) -> Result<()> {
        let change = json!({"status": status});
        self.patch(namespace, name, &change, &["--subresource=status"])
    }

    /// Checks with a dry run whether the API server accepts the objects without warnings.
    pub fn validate(&self, namespace: &str, objects: &[Value]) -> Result<()> {
        self.apply_with(namespace, &["--dry-run=server"], objects)
    }

    /// Creates or changes the objects. Warnings are errors.
    pub fn apply(&self, namespace: &str, objects: &[Value]) -> Result<()> {
        self.apply_with(namespace, &[], objects)
    }

    /// Runs `kubectl apply`. If `namespace` is not empty, it is used for the objects that set no namespace.
    fn apply_with(&self, namespace: &str, flags: &[&str], objects: &[Value]) -> Result<()> {
        let apply = ["apply", "--server-side", "-n", namespace, "-f", "-"];
        let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
        let arguments = [&apply[..], flags].concat();
        self.kubectl_without_warnings(&arguments, &list.to_string())?;
        Ok(())
    }

    /// A kubeconfig for the user with this token. `namespace` is its default namespace.
    pub fn kubeconfig_of(&self, token: &str, namespace: &str) -> String {
        self.server.kubeconfig_of(token, namespace)
    }

    pub fn helm_command(&self) -> Command {
        let mut command = self.helm.command();
        command.env("KUBECONFIG", &self.server.kubeconfig);
        // helm caches the APIs of the server in HOME. Give each server its own cache.
        command.env("HOME", self.folder.path());
        command
    }

    /// Runs helm against this server. For `install` and `upgrade` it also sets the image names.
    pub fn run_helm(&self, arguments: &[&str]) -> Result<String> {
        let mut command = self.helm_command();
        command.args(arguments);
        if matches!(arguments.first(), Some(&("install" | "upgrade"))) {
            command.args(value_flags(&[]));
        }
        Ok(programs::run(&mut command, "")?.stdout)
    }
}
