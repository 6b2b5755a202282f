//! A node whose datastore is the static pod that kubeadm generates. `manual.rs` has the tests on such a node.

mod manual;

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use mainstay_harness::command;
use serde_json::{Value, json};

use crate::NAME;
use crate::addresses::IpFamilies;
use crate::folder::Folder;
use crate::node_config::NodeConfig;

pub use manual::run;

/// kubeadm's folders. Only the node sees their content.
pub(crate) const MANIFESTS: &str = "/etc/kubernetes/manifests";
pub(crate) const CERTIFICATES: &str = "/etc/kubernetes/pki";

/// The version of Kubernetes for which kubeadm writes the first manifest. Without one, kubeadm would ask the internet.
const VERSION: &str = "v1.34.3";

/// Lets kubeadm write the certificates and the manifest of etcd. Must run in the node's namespaces.
pub(crate) fn write_static_pod(node: &NodeConfig) -> Result<()> {
    let config = node.folder.join("etc/kubeadm.yaml");
    write_config(&config, &node.folder, node.ip_families, json!({}))?;
    for phase in [
        "certs etcd-ca",
        "certs etcd-server",
        "certs etcd-peer",
        "certs etcd-healthcheck-client",
        "certs apiserver-etcd-client",
        "etcd local",
    ] {
        let mut kubeadm = Command::new(node.peers.join("kubeadm"));
        kubeadm.args(["init", "phase"]).args(phase.split(' '));
        command::output(kubeadm.arg("--config").arg(&config))?;
    }
    Ok(())
}

/// `cluster` has fields of the ClusterConfiguration.
fn write_config(
    path: &Path,
    folder: &Folder,
    families: IpFamilies,
    mut cluster: Value,
) -> Result<()> {
    const API: &str = "kubeadm.k8s.io/v1beta4";
    let socket = format!("unix://{}", folder.containerd_socket().display());
    let init = json!({
        "apiVersion": API, "kind": "InitConfiguration",
        "localAPIEndpoint": {"advertiseAddress": families.node()},
        "nodeRegistration": {"name": NAME, "criSocket": socket},
    });
    cluster["apiVersion"] = json!(API);
    cluster["kind"] = json!("ClusterConfiguration");
    if cluster["kubernetesVersion"].is_null() {
        cluster["kubernetesVersion"] = json!(VERSION);
    }
    mainstay_pki::write_atomically(path, &format!("{init}\n---\n{cluster}\n"))
}
