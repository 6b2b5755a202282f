//! End-to-end tests of the operator. Helm installs the operator on the Kubernetes node, and the
//! operator creates, changes and repairs clusters while clients write and read.
//!
//! The checkers of `tests/model` verify the responses that clients received, as in the chaos tests.

mod access;
mod archive;
mod archived_host;
pub(crate) mod backups;
pub(crate) mod cluster;
mod content;
mod etcdctl;
pub(crate) mod install;
pub(crate) mod load;
mod members;
mod migration;
pub(crate) mod plugin;
pub(crate) mod s3;
mod same_name;
mod scenarios;
pub(crate) mod times;
mod upgrade;

use std::path::{Path, PathBuf};

use anyhow::Result;
use mainstay_harness::stage::{self, Stage};
use serde_json::json;

use crate::image;
use crate::kubectl::Kubectl;
use crate::node::{Node, Options};
use crate::objects::restricted_namespace;
use cluster::Cluster;
use install::Release;
pub use scenarios::Platform;

/// The version to which scenarios update the members. Only the number is new: the image of this version
/// contains the current server program.
const NEXT_VERSION: &str = "0.5.1";

/// Programs and files that the tests need in addition to a node.
#[derive(Clone, Debug)]
pub struct Programs {
    /// The server program for the image of [`NEXT_VERSION`].
    pub server: PathBuf,
    /// The root of the source tree.
    pub checkout: PathBuf,
    pub helm: PathBuf,
    /// An S3-compatible server (versitygw) for the backup tests.
    pub s3_server: PathBuf,
    /// The controllers of cert-manager.
    pub cert_manager: PathBuf,
}

/// Which tests to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TestScope {
    /// A few operations on a special platform, such as OpenShift or a network with only IPv6.
    Platform(Platform),
    /// `Core` and `Access`, on one node.
    CoreAndAccess,
    /// The basic operations of clusters: create, scale, replace a failed leader, update, recover, restore, delete.
    Core,
    /// The sample for cert-manager, with the controllers of cert-manager.
    CertManager,
    /// A running etcd moves in.
    Migration,
    /// Clusters of earlier releases get this operator and then new members.
    Upgrade,
    /// Users, roles and key sets.
    Access,
    /// Backups, on a cluster with one member.
    Backups,
    /// All of the above except `Platform`, `CertManager`, `Migration` and `Upgrade`, and more scenarios.
    Standard,
    /// Like `Standard`, with more measurements, `Migration`, and all samples, including that for cert-manager.
    Long,
}

/// Runs the tests on a new node and stops the node afterwards. Returns true if all cases passed. `only` is for [`stage::run`].
pub fn run(
    options: &Options,
    programs: &Programs,
    scope: TestScope,
    only: &[String],
) -> Result<bool> {
    let next_image = if scope == TestScope::Platform(Platform::Arm64) {
        let server = programs.checkout.join("dist/arm64/mainstay");
        image::emulated_arm64_program("mainstay", NEXT_VERSION, &server)?
    } else {
        image::program("mainstay", NEXT_VERSION, &programs.server)?
    };
    let mut images = vec![
        next_image.write_temporary()?,
        scenarios::manual::write_archive()?,
    ];
    if matches!(scope, TestScope::Migration | TestScope::Long) {
        images.push(migration::etcd::write_archive()?);
    }
    if scope >= TestScope::Backups {
        images.push(s3::write_archive(&programs.s3_server)?);
    }
    if scope == TestScope::Upgrade {
        images.extend(upgrade::write_images()?);
    }
    let mut options = options.clone();
    if let TestScope::Platform(platform) = scope {
        options.ip_families = platform.ip_families();
    }
    let paths = images.iter().map(|image| image.to_path_buf());
    options.images.extend(paths);
    let conclusion = stage::run(only, |first| {
        let node_options = options.clone();
        let node = first.step("start the node", move |()| Node::up(&node_options));
        add_cases(&node, &options, programs, scope);
        node.step("no program of the node has exited", |node| node.check());
        node.finish("stop the node", Node::down);
    });
    times::print();
    Ok(!conclusion.has_failed())
}

/// Installs the operator on a running node, applies the smallest sample and waits until its cluster
/// is ready. For manual use, see `cargo xtask kube up`.
pub fn install_with_sample(node: &Node, programs: &Programs) -> Result<()> {
    println!("operator: installing the chart");
    Release::new(&node.kubectl, programs).install()?;
    let sample = programs.checkout.join("deploy/samples/minimal.yaml");
    println!("operator: applying {}", sample.display());
    let apply = format!("apply --server-side -f {}", sample.display());
    node.kubectl.run(&apply)?;
    let cluster = Cluster::new(&node.kubectl, "db");
    let took = cluster.wait_ready(3)?;
    println!("operator: ready after {:.0} s\n", took.as_secs_f64());
    println!("{}", node.kubectl.output("get msc")?);
    Ok(())
}

/// Adds the cases from the installation of the operator to its removal.
fn add_cases(node: &Stage<Node>, options: &Options, programs: &Programs, scope: TestScope) {
    let release = Release::new(&Kubectl::new(&options.peers, &options.folder), programs);
    let to_install = release.clone();
    let installed = node.step("helm install", move |node| {
        // In these namespaces, Kubernetes rejects pods that violate the restricted Pod Security standard.
        let namespaces = [cluster::NAMESPACE, install::NAMESPACE];
        node.kubectl.apply(&namespaces.map(restricted_namespace))?;
        if let TestScope::Platform(platform) = scope {
            platform.prepare(&node.kubectl)?;
        }
        match scope {
            TestScope::Upgrade => upgrade::install_previous(&to_install)?,
            _ => to_install.install()?,
        }
        Ok(node.kubectl.clone())
    });
    if scope == TestScope::Upgrade {
        upgrade::add_cases(&installed, release.clone());
    }
    if matches!(scope, TestScope::Access | TestScope::CoreAndAccess) || scope >= TestScope::Standard
    {
        access::add_cases(&installed);
    }
    if matches!(scope, TestScope::CertManager | TestScope::Long) {
        scenarios::cert_manager(&installed, options.folder.clone(), programs.clone());
    }
    if matches!(scope, TestScope::Migration | TestScope::Long) {
        migration::add_cases(&installed);
    }
    if !matches!(
        scope,
        TestScope::Access | TestScope::CertManager | TestScope::Migration | TestScope::Upgrade
    ) {
        let cluster = installed.map(|kubectl| Cluster::new(kubectl, "db"));
        let volumes = options.folder.volumes();
        add_with_cluster(&cluster, scope, &release, &programs.checkout, volumes);
        cluster.case("delete the cluster", |cluster| cluster.delete());
    }
    installed.case("helm uninstall keeps the CRDs", move |_| {
        release.uninstall()
    });
}

/// Adds the cases that create the cluster and that use it. `volumes` is the node's folder for volumes.
fn add_with_cluster(
    cluster: &Stage<Cluster>,
    scope: TestScope,
    release: &Release,
    checkout: &Path,
    volumes: PathBuf,
) {
    let created = match scope {
        TestScope::Backups => cluster.step("create a cluster with one member", |cluster| {
            cluster.apply_and_wait(1, &json!({}))?;
            Ok(cluster.clone())
        }),
        TestScope::Platform(platform) => return platform.add_cases(cluster),
        _ => scenarios::add_core(cluster, scope),
    };
    let kubectl = created.map(|cluster| cluster.kubectl.clone());
    if scope >= TestScope::Standard {
        scenarios::add_on_same_cluster(&created, release.clone(), scope);
        scenarios::add_on_separate_clusters(&kubectl, checkout.to_owned(), scope);
    }
    if scope >= TestScope::Backups {
        kubectl.case(
            "a lost cluster is restored from its archive, twice",
            |kubectl| archive::lose_and_restore(kubectl, 2),
        );
        kubectl.case("a lost host gets its stores back", |kubectl| {
            archived_host::lose(kubectl)
        });
        backups::add_cases(&created, volumes);
        kubectl.case("a cluster is restored under its own name", |kubectl| {
            same_name::run(kubectl)
        });
    } else {
        created.case("a backup is restored", |cluster| {
            backups::restore_once(cluster, volumes)
        });
    }
}
