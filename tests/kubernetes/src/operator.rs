//! End-to-end tests of the operator. Helm installs the operator on the Kubernetes node, and the
//! operator creates, changes and repairs clusters while clients write and read.
//!
//! The checkers of `tests/model` verify the responses that clients received, as in the chaos tests.

mod access;
mod archive;
mod backups;
mod cluster;
mod content;
mod etcdctl;
mod install;
mod load;
mod members;
mod plugin;
mod s3;
mod same_name;
mod scenarios;
mod times;

use std::path::PathBuf;

use anyhow::Result;
use serde_json::json;

use crate::image;
use crate::node::{Node, Options};
use crate::objects::restricted_namespace;
use crate::tally::Tally;
use cluster::Cluster;
use install::Release;
pub use scenarios::Platform;

/// The version to which scenarios update the members. Only the number is new: the image of this version
/// contains the current server program.
const NEXT_VERSION: &str = "0.1.1";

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
    /// The basic operations of clusters: create, scale, replace a failed leader, update, recover, restore, delete. Every change of
    /// the project must pass these tests, and `cargo xtask test` runs them.
    Core,
    /// The sample for cert-manager, with the controllers of cert-manager.
    CertManager,
    /// Users, roles and key sets.
    Access,
    /// Backups, on a cluster with one member.
    Backups,
    /// All of the above except `Platform` and `CertManager`, and more scenarios.
    Standard,
    /// Like `Standard`, with more measurements and all samples, including that for cert-manager.
    Long,
}

/// Runs the tests on a new node and stops the node afterwards. Returns true if all cases passed. `only` is for [`Tally::only`].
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
    if scope >= TestScope::Backups {
        images.push(s3::write_archive(&programs.s3_server)?);
    }
    let mut options = options.clone();
    if let TestScope::Platform(platform) = scope {
        options.ip_families = platform.ip_families();
    }
    let paths = images.iter().map(|image| image.to_path_buf());
    options.images.extend(paths);
    let mut tally = Tally::only(only);
    if let Some(node) = tally.step("start the node", || Node::up(&options)) {
        let result = run_on(&mut tally, &node, programs, scope);
        tally.step("no program of the node has exited", || {
            result.and(node.check())
        });
        tally.step("stop the node", || node.down());
    }
    Ok(tally.close())
}

/// Installs the operator on a running node, applies the smallest sample and waits until its cluster
/// is ready. For manual use, see `cargo xtask kube up`.
pub fn install_with_sample(node: &Node, programs: &Programs) -> Result<()> {
    println!("operator: installing the chart");
    Release::new(node, programs).install()?;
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

/// Runs the tests on a node that is running.
fn run_on(tally: &mut Tally, node: &Node, programs: &Programs, scope: TestScope) -> Result<()> {
    let release = Release::new(node, programs);
    // In these namespaces, Kubernetes rejects pods that violate the restricted Pod Security standard.
    let namespaces = [cluster::NAMESPACE, install::NAMESPACE];
    node.kubectl.apply(&namespaces.map(restricted_namespace))?;
    if let TestScope::Platform(platform) = scope {
        platform.prepare(&node.kubectl)?;
    }
    if tally.step("helm install", || release.install()).is_none() {
        return Ok(());
    }
    let cluster = Cluster::new(&node.kubectl, "db");
    if scope == TestScope::Access || scope >= TestScope::Standard {
        access::run(tally, &node.kubectl);
    }
    if matches!(scope, TestScope::CertManager | TestScope::Long) {
        scenarios::cert_manager(tally, node, programs);
    }
    if !matches!(scope, TestScope::Access | TestScope::CertManager) {
        run_with_cluster(tally, node, programs, scope, &cluster, &release);
        tally.case("delete the cluster", || cluster.delete());
    }
    tally.case("helm uninstall keeps the CRDs", || release.uninstall());
    times::print();
    Ok(())
}

/// Creates the cluster and runs the tests that use it.
fn run_with_cluster(
    tally: &mut Tally,
    node: &Node,
    programs: &Programs,
    scope: TestScope,
    cluster: &Cluster,
    release: &Release,
) {
    let created = match scope {
        TestScope::Backups => tally.step("create a cluster with one member", || {
            cluster.apply_and_wait(1, &json!({})).map(drop)
        }),
        TestScope::Platform(platform) => platform.run(tally, cluster),
        _ => scenarios::run_core(tally, cluster, scope),
    };
    if created.is_none() {
        return;
    }
    if scope >= TestScope::Standard {
        scenarios::run_on_same_cluster(tally, cluster, release, scope);
        let checkout = &programs.checkout;
        scenarios::run_on_separate_clusters(tally, &cluster.kubectl, checkout, scope);
    }
    if scope >= TestScope::Backups {
        tally.case("a lost cluster is restored from its archive, twice", || {
            archive::lose_and_restore(&cluster.kubectl, 2)
        });
        backups::run(tally, cluster, node.folder.volumes());
        tally.case("a cluster is restored under its own name", || {
            same_name::run(&cluster.kubectl)
        });
    } else if scope == TestScope::Core {
        tally.case("a backup is restored", || {
            backups::restore_once(cluster, node.folder.volumes())
        });
    }
}
