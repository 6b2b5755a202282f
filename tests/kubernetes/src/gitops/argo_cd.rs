//! Argo CD from conda-forge, as plain processes in the node's network. Its one program has all components.

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context, Result};
use mainstay_harness::background::Background;
use serde_json::{Value, json};
use tempfile::TempDir;
use xtask::{conda, paths};

use crate::kubectl::Kubectl;
use crate::node::Node;

const NAMESPACE: &str = "argocd";
const REDIS: &str = "--redis=127.0.0.1:6379";

#[derive(Clone)]
pub struct ArgoCd {
    /// For the namespace of Argo CD.
    pub kubectl: Kubectl,
    /// Has the Git repositories.
    pub folder: Arc<TempDir>,
    processes: Arc<Mutex<Vec<Background>>>,
}

pub fn install(package: &str, program: &str) -> Result<PathBuf> {
    conda::install(package, program)?.with_context(|| format!("{program} needs micromamba"))
}

impl ArgoCd {
    pub fn start(node: &Node) -> Result<ArgoCd> {
        let kubectl = node.kubectl.in_namespace(NAMESPACE);
        configure(&kubectl)?;
        let folder = tempfile::tempdir()?;
        let log = |name: &str| node.folder.logs().join(format!("argocd-{name}.log"));
        let mut redis = node.in_network(&install("redis-server=8.8.0", "redis-server")?);
        redis.args(["--bind", "127.0.0.1", "--save", ""]);
        let mut processes = vec![Background::start(&mut redis, &log("redis"))?];
        let argocd = install("argocd-cli=3.4.3", "argocd")?;
        let (work, peers) = (folder.path().join("work"), paths::peers()?);
        fs::create_dir(&work)?;
        for (name, flags) in [
            ("repo-server", "--disable-tls"),
            (
                "application-controller",
                "--namespace=argocd --repo-server=127.0.0.1:8081 --repo-server-plaintext --persist-resource-health",
            ),
        ] {
            let mut command = node.in_network(&argocd);
            command.arg(REDIS).args(flags.split(' ')).env_clear();
            command
                .env("PATH", format!("{}:/usr/bin:/bin", peers.display()))
                .env("KUBECONFIG", &kubectl.kubeconfig)
                .envs([("HOME", &work), ("TMPDIR", &work)])
                .env("ARGOCD_ASK_PASS_SOCK", work.join("ask"))
                .env("ARGOCD_BINARY_NAME", format!("argocd-{name}"))
                .env("ARGOCD_FAKE_IN_CLUSTER", "true")
                .env("ARGOCD_GPG_ENABLED", "false");
            processes.push(Background::start(&mut command, &log(name))?);
        }
        Ok(ArgoCd {
            kubectl,
            folder: Arc::new(folder),
            processes: Arc::new(Mutex::new(processes)),
        })
    }

    /// Fails if a process has ended by itself.
    pub fn stop(self) -> Result<()> {
        let processes = self.processes.lock();
        let mut processes = processes.unwrap_or_else(PoisonError::into_inner);
        let mut stopped = std::mem::take(&mut *processes);
        stopped.iter_mut().try_for_each(Background::check_running)
    }
}

/// The package has no CRDs. Without a schema, the API server keeps all fields.
fn definition(kind: &str) -> Value {
    let plural = format!("{}s", kind.to_lowercase());
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let version = json!({"name": "v1alpha1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}});
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.argoproj.io")},
        "spec": {"group": "argoproj.io", "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": [version]},
    })
}

fn configure(kubectl: &Kubectl) -> Result<()> {
    kubectl.apply(&["Application", "AppProject"].map(definition))?;
    kubectl.run("wait crd --all --for=condition=Established")?;
    kubectl.run(&format!("create namespace {NAMESPACE}"))?;
    let metadata =
        |name: &str| json!({"name": name, "labels": {"app.kubernetes.io/part-of": "argocd"}});
    let health: Value = serde_yaml::from_str(&paths::read("deploy/argocd/argocd-cm.yaml")?)?;
    let project =
        json!({"sourceRepos": ["*"], "destinations": [{"server": "*", "namespace": "*"}]});
    kubectl.apply(&[
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata("argocd-cm"), "data": health["data"]}),
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata("argocd-secret"), "stringData": {"server.secretkey": "test"}}),
        json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "AppProject", "metadata": metadata("default"), "spec": project}),
    ])
}
