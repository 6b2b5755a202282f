//! Programs that conda-forge has ready-made. They install in seconds, and building them takes a quarter of an hour.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::tools::Tool;
use crate::{cache, paths, tasks};

/// Each package with its version, and the programs that we take from it.
pub const PACKAGES: &[(&str, &[&str])] = &[
    (
        "kubernetes-server=1.34.3",
        &[
            "kube-apiserver",
            "kube-controller-manager",
            "kube-scheduler",
        ],
    ),
    (
        "kubernetes-node=1.34.3",
        &["kubelet", "kube-proxy", "kubeadm"],
    ),
    ("kubernetes-client=1.34.3", &["kubectl"]),
    ("kubernetes-helm=3.19.0", &["helm"]),
    ("actionlint=1.7.12", &["actionlint"]),
    ("cargo-deny=0.19.0", &["cargo-deny"]),
];

/// Helm 4, which applies objects on the server.
pub const HELM_4: &str = "kubernetes-helm=4.2.0";

/// The packages with the API server of other versions of Kubernetes.
const API_SERVERS: &[(&str, &str)] = &[("1.31", "kubernetes-server=1.31.4")];

/// Like [`ensure`], for the API server of a version such as `1.31`.
pub fn ensure_api_server(version: &str) -> Result<Option<PathBuf>> {
    match API_SERVERS.iter().find(|(known, _)| *known == version) {
        Some((_, package)) => install(package, "kube-apiserver"),
        None => Ok(None),
    }
}

/// Returns the path of a program, and installs it if necessary. Returns `None` if the caller must build the program:
/// conda-forge does not have it, or `micromamba` is missing or fails.
pub fn ensure(program: &str) -> Result<Option<PathBuf>> {
    let mut packages = PACKAGES.iter();
    let Some((package, _)) = packages.find(|(_, programs)| programs.contains(&program)) else {
        return Ok(None);
    };
    install(package, program)
}

/// Like [`ensure`], for a program of any package.
pub fn install(package: &str, program: &str) -> Result<Option<PathBuf>> {
    let root = paths::cache()?.join("peers/conda-forge");
    let folder = root.join(package.replace('=', "-"));
    // An installation cannot be moved, so this file marks a complete one.
    let mark = folder.join("complete");
    let _lock = cache::lock("conda")?;
    if !mark.exists() {
        if !Tool::Micromamba.is_installed() {
            return Ok(None);
        }
        if folder.exists() {
            fs::remove_dir_all(&folder)
                .with_context(|| format!("cannot remove {}", folder.display()))?;
        }
        fs::create_dir_all(&root).with_context(|| format!("cannot create {}", root.display()))?;
        eprintln!("installing {package} from conda-forge");
        let mut command = Command::new("micromamba");
        command.args([
            "create",
            "--yes",
            "--override-channels",
            "--channel",
            "conda-forge",
            package,
        ]);
        command.arg("--root-prefix").arg(root.join("downloads"));
        command.arg("--prefix").arg(&folder);
        if let Err(error) = tasks::run_build(package, &mut command, &root.join("install.log")) {
            eprintln!("{error:#}\nconda-forge has not supplied {program}");
            return Ok(None);
        }
        fs::write(&mark, "").with_context(|| format!("cannot write {}", mark.display()))?;
    }
    Ok(Some(folder.join("bin").join(program)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ready_made_kubernetes_has_the_minor_version_of_the_built_one() {
        let pins = paths::read("tests/peers/kubernetes/go.mod").unwrap();
        let packages = PACKAGES.iter();
        for (package, _) in packages.filter(|(_, programs)| programs[0].starts_with("kube")) {
            let (_, version) = package.split_once('=').unwrap();
            let (minor, _) = version.rsplit_once('.').unwrap();
            let pin = format!("k8s.io/kubernetes v{minor}.");
            assert!(pins.contains(&pin), "{package}");
        }
    }
}
