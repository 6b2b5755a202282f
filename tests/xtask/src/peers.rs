//! `cargo xtask peers`: builds the *peers*: etcd, Kubernetes and other programs that the tests run
//! Mainstay against. `tests/peers` pins their versions. `conda.rs` lists those that need no build.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result};

use crate::cache::{self, replace_link};
use crate::{conda, go, paths, tasks};

/// The usual Kubernetes. The modules `kubernetes-<version>` pin the oldest and the newest supported version.
const KUBERNETES: &str = "kubernetes";

pub const NEWEST_KUBERNETES: &str = "1.38";

/// Programs that have little to do in the tests. They are built without optimisation, which is faster.
const UNOPTIMISED: &[&str] = &["promtool", "coredns", "versitygw", "helm", "actionlint"];

/// A Go module below `tests/peers`.
struct Module {
    name: &'static str,
    /// The names of the programs and their Go packages.
    programs: &'static [(&'static str, &'static str)],
}

const MODULES: &[Module] = &[
    Module {
        name: "etcd",
        programs: &[
            ("etcd", "go.etcd.io/etcd/server/v3"),
            ("etcdctl", "go.etcd.io/etcd/etcdctl/v3"),
            ("etcdutl", "go.etcd.io/etcd/etcdutl/v3"),
            ("benchmark", "go.etcd.io/etcd/v3/tools/benchmark"),
        ],
    },
    Module {
        name: KUBERNETES,
        programs: &[
            ("kube-apiserver", "k8s.io/kubernetes/cmd/kube-apiserver"),
            ("kubectl", "k8s.io/kubernetes/cmd/kubectl"),
            (
                "kube-controller-manager",
                "k8s.io/kubernetes/cmd/kube-controller-manager",
            ),
            ("kube-scheduler", "k8s.io/kubernetes/cmd/kube-scheduler"),
            ("kubelet", "k8s.io/kubernetes/cmd/kubelet"),
            ("kube-proxy", "k8s.io/kubernetes/cmd/kube-proxy"),
            ("kubeadm", "k8s.io/kubernetes/cmd/kubeadm"),
        ],
    },
    Module {
        name: "helm",
        programs: &[("helm", "helm.sh/helm/v3/cmd/helm")],
    },
    Module {
        name: "prometheus",
        programs: &[("promtool", "github.com/prometheus/prometheus/cmd/promtool")],
    },
    Module {
        name: "coredns",
        // Our own main package, which has only a few plugins.
        programs: &[("coredns", ".")],
    },
    Module {
        name: "csi",
        programs: &[("csi-plugin", ".")],
    },
    Module {
        name: "s3",
        programs: &[("versitygw", "github.com/versity/versitygw/cmd/versitygw")],
    },
    Module {
        name: "cert-manager",
        // Our own main package, because Go cannot download the official one.
        programs: &[("cert-manager", ".")],
    },
    Module {
        name: "actionlint",
        programs: &[("actionlint", "github.com/rhysd/actionlint/cmd/actionlint")],
    },
];

/// The programs of etcd.
pub const ETCD: &[&str] = &["etcd", "etcdctl", "etcdutl", "benchmark"];

/// The programs of a Kubernetes node, and helm.
pub const NODE: &[&str] = &[
    "etcd",
    "etcdctl",
    "kube-apiserver",
    "kubectl",
    "kube-controller-manager",
    "kube-scheduler",
    "kubelet",
    "kube-proxy",
    "coredns",
    "helm",
];

/// The programs that worker nodes need in addition to [`NODE`].
pub const WORKERS: &[&str] = &["csi-plugin"];

/// The programs that the test of `docs/kubeadm.md` needs in addition to [`NODE`].
pub const KUBEADM: &[&str] = &["kubeadm", "etcdutl"];

/// The S3-compatible server for the backup tests of the operator.
pub const S3: &[&str] = &["versitygw"];

/// cert-manager's controllers, for the test of our sample that uses cert-manager.
pub const CERT_MANAGER: &[&str] = &["cert-manager"];

/// The programs that `tests/charts` needs.
pub const CHARTS: &[&str] = &[
    "etcd",
    "kube-apiserver",
    "kubectl",
    "helm",
    "promtool",
    "actionlint",
];

/// The programs that the suites of the store need: etcd, and an API server that runs on Mainstay.
pub const STORE: &[&str] = &[
    "etcd",
    "etcdctl",
    "etcdutl",
    "benchmark",
    "kube-apiserver",
    "kubectl",
];

/// The folder that [`ensure`] fills with links to the peers. Its name is a hash of all pinned versions.
pub fn folder() -> Result<PathBuf> {
    let modules: Vec<&str> = MODULES.iter().map(|module| module.name).collect();
    let built = hash_of(&paths::checkout()?.join("tests/peers"), &modules)?;
    let hash = cache::hash(format!("{built} {:?}", conda::PACKAGES).as_bytes());
    Ok(paths::cache()?.join("peers").join(hash))
}

/// Installs or builds the named peers (all, if `names` is empty) unless they exist already, and returns a
/// folder with links to them.
///
/// Each module has a folder whose name contains a hash of its pinned versions, so a new helm version
/// does not rebuild etcd. The link `current` points to the returned folder. Finished programs are
/// renamed into place, so an interrupted build leaves no partial program.
pub fn ensure(names: &[&str]) -> Result<PathBuf> {
    let known = MODULES.iter().flat_map(|module| module.programs);
    let known: Vec<&str> = known.map(|(name, _)| *name).collect();
    tasks::check_names("peer", names, &known)?;
    let sources = paths::checkout()?.join("tests/peers");
    let root = paths::cache()?.join("peers");
    let folder = folder()?;
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    // The links are relative, so the cache can be moved.
    let link = |name: &str, program: &Path| {
        let target = Path::new("..").join(program.strip_prefix(&root)?);
        replace_link(&folder.join(name), &target)
    };
    for module in MODULES {
        let built = root.join(format!(
            "{}-{}",
            module.name,
            hash_of(&sources, &[module.name])?
        ));
        for (name, package) in module.programs {
            // A program that is already built gets a link even if `names` does not contain it. So `current` has
            // all built programs.
            let program = built.join(name);
            if program.exists() {
                link(name, &program)?;
            } else if !names.is_empty() && !names.contains(name) {
                continue;
            } else if let Some(ready_made) = conda::ensure(name)? {
                link(name, &ready_made)?;
            } else {
                build(name, package, &sources.join(module.name), &built)?;
                link(name, &program)?;
            }
        }
    }
    replace_link(&root.join("current"), folder.strip_prefix(&root)?)?;
    Ok(folder)
}

/// Like [`ensure`], with the programs of another version of Kubernetes, such as `1.38`. `current` keeps the usual version.
pub fn ensure_with_kubernetes(version: &str, names: &[&str]) -> Result<PathBuf> {
    let is_replaced = |name: &&str| package_of(KUBERNETES, name).is_some();
    let (replaced, others): (Vec<&str>, Vec<&str>) = names.iter().copied().partition(is_replaced);
    let mut folder = PathBuf::new();
    for name in replaced {
        folder = build_version(KUBERNETES, version, name)?;
    }
    // `ensure` would build everything for an empty list.
    for name in others {
        replace_link(&folder.join(name), &ensure(&[name])?.join(name))?;
    }
    Ok(folder)
}

/// Returns the API server of another version of Kubernetes, and builds it if necessary.
pub fn ensure_api_server(version: &str) -> Result<PathBuf> {
    if let Some(ready_made) = conda::ensure_api_server(version)? {
        return Ok(ready_made);
    }
    Ok(build_version(KUBERNETES, version, "kube-apiserver")?.join("kube-apiserver"))
}

/// Returns the folder with `etcd` and `etcdutl` of an older version, and builds them if necessary.
pub fn ensure_etcd(version: &str) -> Result<PathBuf> {
    if version == "3.4" {
        // Go cannot download this version as a module. Its etcdctl does the work of etcdutl.
        let etcd = conda::install("etcd=3.4.16", "etcd")?.context("etcd 3.4 needs micromamba")?;
        replace_link(&etcd.with_file_name("etcdutl"), Path::new("etcdctl"))?;
        return Ok(etcd.with_file_name(""));
    }
    build_version("etcd", version, "etcd")?;
    build_version("etcd", version, "etcdutl")
}

fn package_of(product: &str, program: &str) -> Option<&'static str> {
    let module = MODULES.iter().find(|module| module.name == product)?;
    let (_, package) = module.programs.iter().find(|(name, _)| *name == program)?;
    Some(package)
}

/// Builds a program of the module `<product>-<version>` unless it is built already, and returns its folder.
fn build_version(product: &str, version: &str, name: &str) -> Result<PathBuf> {
    let (sources, module) = (
        paths::checkout()?.join("tests/peers"),
        format!("{product}-{version}"),
    );
    let hash =
        hash_of(&sources, &[&module]).with_context(|| format!("tests/peers has no {module}"))?;
    let folder = paths::cache()?.join(format!("peers/{module}-{hash}"));
    if !folder.join(name).exists() {
        let package =
            package_of(product, name).with_context(|| format!("{product} has no {name}"))?;
        build(name, package, &sources.join(module), &folder)?;
    }
    Ok(folder)
}

/// Runs `go` on the program in this folder below `tests`, with the libraries of the module `etcd`.
pub fn go_on_client(folder: &str, arguments: &[&OsStr]) -> Result<Command> {
    let tests = paths::checkout()?.join("tests");
    let mut go = go::command()?;
    go.current_dir(tests.join("peers/etcd"))
        .env("CGO_ENABLED", "0");
    go.args(arguments)
        .args(["-trimpath", "-gcflags=all=-dwarf=false"]);
    for file in fs::read_dir(tests.join(folder))? {
        go.arg(file?.path());
    }
    Ok(go)
}

/// Hashes the files `go.mod`, `go.sum` and `main.go` (if it exists) of the named modules.
fn hash_of(sources: &Path, names: &[&str]) -> Result<String> {
    let mut bytes = Vec::new();
    for module in names {
        for file in ["go.mod", "go.sum", "main.go"] {
            let path = sources.join(module).join(file);
            if file == "main.go" && !path.exists() {
                continue;
            }
            let content =
                fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
            bytes.extend(content);
        }
    }
    Ok(cache::hash(&bytes))
}

/// Builds a program of the Go module in the folder `module`, and puts it into `folder`.
fn build(name: &str, package: &str, module: &Path, folder: &Path) -> Result<()> {
    let begin = Instant::now();
    let partial_path = folder.join(format!("{name}.partial-{}", std::process::id()));
    fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    eprintln!("peers: building {name}");
    let mut command = go::command_in(module)?;
    command
        .args([
            "build",
            "-trimpath",
            "-ldflags",
            &linker_flags(package, module)?,
        ])
        .arg(match UNOPTIMISED.contains(&name) {
            true => "-gcflags=all=-dwarf=false -N -l",
            false => "-gcflags=all=-dwarf=false",
        })
        // Without this tag, promtool includes the clients of all cloud providers. Other programs ignore the tag.
        .args(["-tags", "remove_all_sd", "-o"])
        .arg(&partial_path)
        .arg(package)
        // The official releases are static and built without cgo too.
        .env("CGO_ENABLED", "0");
    tasks::run_build(name, &mut command, &folder.join(format!("{name}.log")))?;
    fs::rename(&partial_path, folder.join(name)).context("cannot move the program into place")?;
    eprintln!("peers: {name} built in {} s", begin.elapsed().as_secs());
    Ok(())
}

/// The flags for Go's linker. They set the version of Kubernetes programs, which would otherwise report v0.0.0.
fn linker_flags(package: &str, module: &Path) -> Result<String> {
    let mut flags = String::from("-s -w");
    if package.starts_with("k8s.io/kubernetes/") {
        let pins = fs::read_to_string(module.join("go.mod"))?;
        let version = pins
            .split_whitespace()
            .skip_while(|word| *word != "k8s.io/kubernetes")
            .nth(1);
        let version = version.context("go.mod pins no version of Kubernetes")?;
        let numbers: Vec<&str> = version.trim_start_matches('v').split('.').collect();
        for (name, value) in [
            ("gitVersion", version),
            ("gitMajor", numbers[0]),
            ("gitMinor", numbers[1]),
        ] {
            flags.push_str(&format!(" -X k8s.io/component-base/version.{name}={value}"));
        }
    }
    Ok(flags)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes `go.mod` and `go.sum` of a module.
    fn write_module(modules: &Path, name: &str, version: &str) {
        fs::create_dir_all(modules.join(name)).unwrap();
        for file in ["go.mod", "go.sum"] {
            fs::write(modules.join(name).join(file), version).unwrap();
        }
    }

    #[test]
    fn a_new_helm_version_does_not_change_the_hash_of_etcd() {
        let modules = std::env::temp_dir().join(format!("peers-{}", std::process::id()));
        write_module(&modules, "etcd", "1");
        write_module(&modules, "helm", "1");
        let etcd = hash_of(&modules, &["etcd"]).unwrap();
        let all = hash_of(&modules, &["etcd", "helm"]).unwrap();
        write_module(&modules, "helm", "2");
        assert_eq!(hash_of(&modules, &["etcd"]).unwrap(), etcd);
        assert_ne!(hash_of(&modules, &["etcd", "helm"]).unwrap(), all);
        fs::remove_dir_all(&modules).unwrap();
    }

    /// The suite `charts` gets cert-manager's CRDs from the module `definitions`, so that it need not download
    /// the dependencies of cert-manager's controllers.
    #[test]
    fn cert_manager_and_its_crds_have_the_same_version() {
        let version = |module: &str| {
            let text = paths::read(&format!("tests/peers/{module}/go.mod")).unwrap();
            let mut lines = text.lines();
            let line = lines.find(|line| line.contains("github.com/cert-manager/cert-manager "));
            line.unwrap().trim().to_owned()
        };
        assert_eq!(version("cert-manager"), version("definitions"));
    }
}
