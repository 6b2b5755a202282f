//! The complete example of the manual's page "Connect an application", with its own files and commands.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, bail, ensure};
use mainstay_harness::{command, manual};
use tempfile::TempPath;
use xtask::paths;

use crate::image;
use crate::kubectl::Kubectl;
use crate::objects::restricted_namespace;
use crate::operator::cluster::Cluster;

const NAMESPACE: &str = "manual";

/// Writes the archive of an image with etcdctl.
pub fn write_archive() -> Result<TempPath> {
    image::other("etcdctl", "1", &paths::peer("etcdctl")?)?.write_temporary()
}

/// Runs shell commands of the manual in the namespace of the cluster, and returns their output.
pub fn run_commands(cluster: &Cluster, folder: &Path, script: &str) -> Result<String> {
    let (kubectl, plugin) = (&cluster.kubectl, paths::debug_program("kubectl-mainstay")?);
    let programs = kubectl.program.parent().context("kubectl has no folder")?;
    // kubectl accepts no flags before the name of a plugin.
    let in_namespace = format!(
        r#"kubectl() {{
            if [ "$1" = mainstay ]; then {plugin:?} "${{@:2}}" --namespace={0}
            elif [[ $* = *--all-namespaces* ]]; then command kubectl "$@"
            else command kubectl --namespace={0} "$@"; fi
        }}"#,
        cluster.namespace
    );
    let mut bash = Command::new("bash");
    bash.args(["-euc", &format!("{in_namespace}\n{script}")])
        .env("KUBECONFIG", &kubectl.kubeconfig)
        .env(
            "PATH",
            format!("{}:{}", programs.display(), env::var("PATH")?),
        );
    command::output(bash.current_dir(folder))
}

pub fn connect_application(kubectl: &Kubectl) -> Result<()> {
    let page = paths::read_page("docs/kubernetes/connect.md#a-complete-example")?;
    let (files, commands) = (manual::blocks(&page, "yaml"), manual::blocks(&page, "sh"));
    let ([cluster, job, ..], [create, connect, ..]) = (&files[..], &commands[..]) else {
        bail!("the page has no complete example");
    };
    let folder = tempfile::tempdir()?;
    fs::write(folder.path().join("db.yaml"), cluster)?;
    let job = job.replace("REGISTRY/etcd:v3.7.5", "docker.io/library/etcdctl:1");
    fs::write(folder.path().join("shop.yaml"), job)?;
    kubectl.apply(&[restricted_namespace(NAMESPACE)])?;

    let cluster = Cluster::in_namespace(kubectl, NAMESPACE, "db");
    let output = run_commands(&cluster, folder.path(), &format!("{create}{connect}"))?;
    ensure!(output.trim_end().ends_with("\nOK"), "{output}");

    cluster
        .kubectl
        .run("delete mainstayuser,mainstayrole,job --all --timeout=60s")?;
    cluster
        .kubectl
        .run("delete mainstaycluster db --timeout=120s")
}
