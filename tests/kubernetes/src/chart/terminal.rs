//! A reader's shell: a folder with the charts, and only the programs and variables that the pages name.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use mainstay_harness::command;
use tempfile::TempDir;
use xtask::paths;

use crate::kubectl::Kubectl;
use crate::objects::restricted_namespace;
use crate::operator::cluster::{Cluster, LIMIT};

const NAMESPACE: &str = "chart";

#[derive(Clone)]
pub struct Terminal {
    /// The cluster of the page's parent chart.
    pub cluster: Cluster,
    pub folder: Arc<TempDir>,
    pub peers: PathBuf,
}

/// The commands below a heading of a page in `docs/kubernetes`.
pub fn section<const N: usize>(page: &str, heading: &str) -> Result<[String; N]> {
    paths::shell_blocks(&format!("docs/kubernetes/{page}#{heading}"))
}

impl Terminal {
    pub fn open(kubectl: &Kubectl, peers: PathBuf) -> Result<Terminal> {
        Terminal::open_in(kubectl, peers, NAMESPACE)
    }

    pub fn open_in(kubectl: &Kubectl, peers: PathBuf, namespace: &str) -> Result<Terminal> {
        kubectl.apply(&[restricted_namespace(namespace)])?;
        let folder = Arc::new(tempfile::tempdir()?);
        let charts = paths::checkout()?.join("charts");
        symlink(charts, folder.path().join("charts"))?;
        let config = kubectl.output("config view --raw --flatten")?;
        fs::create_dir(folder.path().join(".kube"))?;
        fs::write(folder.path().join(".kube/config"), config)?;
        let terminal = Terminal {
            cluster: Cluster::in_namespace(kubectl, namespace, "shop-etcd"),
            folder,
            peers,
        };
        terminal.run(&format!(
            "chmod 600 .kube/config; kubectl config set-context --current --namespace {namespace}"
        ))?;
        Ok(terminal)
    }

    /// Runs a script and returns its output. Its background jobs end with it.
    pub fn run(&self, script: &str) -> Result<String> {
        self.try_run(script).with_context(|| self.describe())
    }

    /// The script must fail with this text.
    pub fn expect_refusal(&self, script: &str, text: &str) -> Result<()> {
        match self.try_run(script) {
            Err(error) if format!("{error:#}").contains(text) => Ok(()),
            other => bail!("expected the error {text:?}, not {other:?}"),
        }
    }

    fn try_run(&self, script: &str) -> Result<String> {
        let script = format!("trap 'jobs -p | xargs -r kill; wait' EXIT\n{script}");
        let mut bash = Command::new("timeout");
        bash.arg(LIMIT.as_secs().to_string())
            .args(["bash", "-euo", "pipefail", "-c", &script])
            .env_clear()
            .env("PATH", format!("{}:/usr/bin:/bin", self.peers.display()))
            .env("HOME", self.folder.path())
            .env("NAMESPACE", &self.cluster.namespace)
            .env("IMAGE", "mainstay");
        command::output(bash.current_dir(self.folder.path()))
    }

    /// Like [`Terminal::run`], with the settings of the section "Connect". Returns only the output of `script`.
    pub fn connected(&self, script: &str) -> Result<String> {
        let [connect] = section("chart.md", "Connect")?;
        self.run(&format!("{{\n{connect}\n}} > /dev/null\n{script}"))
    }

    /// Runs a script as root of a release with default values. The address of the Service outlives the pods, unlike a
    /// forwarded port, but is not in the certificate.
    pub fn connected_to(&self, release: &str, script: &str) -> Result<String> {
        let script = format!("export ETCDCTL_INSECURE_SKIP_TLS_VERIFY=true\n{script}");
        self.connected_with("https", release, &script)
    }

    /// Runs a script as root of a release without TLS for clients.
    pub fn connected_without_tls(&self, release: &str, script: &str) -> Result<String> {
        self.connected_with("http", release, script)
    }

    fn connected_with(&self, scheme: &str, release: &str, script: &str) -> Result<String> {
        let name = format!("{release}-mainstay");
        let kubectl = &self.cluster.kubectl;
        let address = kubectl.field(&format!("service {name}"), "{.spec.clusterIP}")?;
        let password = "go-template={{.data.password|base64decode}}";
        self.run(&format!(
            "export ETCDCTL_ENDPOINTS={scheme}://{address}:2379 ETCDCTL_DIAL_TIMEOUT=20s
            export ETCDCTL_USER=root:$(kubectl get secret {name}-root -o '{password}')
            {script}"
        ))
    }

    fn describe(&self) -> String {
        let members = "-l app.kubernetes.io/managed-by=Helm --prefix --tail=12";
        let script = format!(
            "kubectl get pods,pvc,jobs; kubectl get events --sort-by=.lastTimestamp | tail -n 15
            kubectl logs {members} --all-containers --ignore-errors"
        );
        self.try_run(&script)
            .unwrap_or_else(|error| format!("{error:#}"))
    }
}
