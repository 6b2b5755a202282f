//! Certificates and kubeconfigs for all programs and users of the node. They are created again for each
//! new node.

use std::path::{Path, PathBuf};

use anyhow::Result;
use mainstay_pki::{Authority, CertFiles, Leaf, write_atomically};
use serde_json::json;
use time::Duration;

use crate::NAME;
use crate::addresses::IpFamilies;
use crate::folder::{Folder, create_folder};
use crate::workers::name::WorkerName;

const LIFETIME: Duration = Duration::days(365);

/// The names in the API server's certificate. The certificate also has the addresses of the node and of the
/// Service `kubernetes`.
const SERVER_NAMES: &[&str] = &[
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
    "localhost",
    "127.0.0.1",
];

/// Users of the API server. Each entry has a file name, a user name and a group. The users get their
/// permissions from the default RBAC rules of Kubernetes.
const USERS: &[(&str, &str, &str)] = &[
    ("admin", "admin", "system:masters"),
    ("controller-manager", "system:kube-controller-manager", ""),
    ("scheduler", "system:kube-scheduler", ""),
    ("proxy", "system:kube-proxy", ""),
];

/// Writes certificates, keys and one kubeconfig for each user to the folder `pki`. Also writes the
/// administrator's kubeconfig to [`Folder::kubeconfig`].
///
/// The key of the authority is not kept. So with `has_workers`, each possible worker gets its certificate now.
pub fn write(folder: &Folder, families: IpFamilies, has_workers: bool) -> Result<()> {
    let dir = folder.join("pki");
    create_folder(&dir)?;
    let authority = Authority::new("mainstay-node-ca")?;
    let ca = dir.join("ca.crt");
    write_atomically(&ca, &authority.pem())?;
    let issue = |file: &str, user: &str, group: &str, names: &[&str]| -> Result<CertFiles> {
        let leaf = Leaf {
            common_name: user.to_owned(),
            organization: (!group.is_empty()).then(|| group.to_owned()),
            names: names.iter().map(|name| (*name).to_owned()).collect(),
            not_after: LIFETIME,
            ..Leaf::default()
        };
        authority.write(&dir, file, &leaf)
    };
    let node = families.node().to_string();
    let addresses = [node.as_str(), families.all()[0].first_service];
    let names = [SERVER_NAMES, &addresses].concat();
    issue("server", "kube-apiserver", "", &names)?;
    issue(
        "kubelet-client",
        "kube-apiserver-kubelet",
        "system:masters",
        &[],
    )?;
    issue("service-accounts", "service-accounts", "", &[])?;
    issue("datastore", "datastore", "", &["127.0.0.1", "localhost"])?;
    for (name, user, group) in USERS {
        let pair = issue(name, user, group, &[])?;
        write_kubeconfig(
            folder.join(&format!("pki/{name}.kubeconfig")),
            families,
            &ca,
            &pair,
        )?;
        if *name == "admin" {
            write_kubeconfig(folder.kubeconfig(), families, &ca, &pair)?;
        }
    }
    let workers = WorkerName::all().filter(|_| has_workers);
    let workers = workers.map(|name| (name.to_string(), name.address().to_string()));
    for (name, address) in workers.chain([(NAME.to_owned(), node)]) {
        let (file, user) = (kubelet_file(&name), format!("system:node:{name}"));
        let pair = issue(&file, &user, "system:nodes", &[&name, &address])?;
        write_kubeconfig(dir.join(format!("{file}.kubeconfig")), families, &ca, &pair)?;
    }
    Ok(())
}

/// The name of a kubelet's certificate, key and kubeconfig, without the extension.
pub fn kubelet_file(node: &str) -> String {
    format!("kubelet-{node}")
}

/// Writes a kubeconfig with the paths of a user's certificate and key. The file is JSON, which is also valid YAML.
fn write_kubeconfig(
    path: PathBuf,
    families: IpFamilies,
    ca: &Path,
    pair: &CertFiles,
) -> Result<()> {
    let server = format!("https://{}", families.api_server());
    let config = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": NAME, "cluster": {"server": server, "certificate-authority": ca}}],
        "users": [{"name": "user", "user": {
            "client-certificate": pair.cert, "client-key": pair.key}}],
        "contexts": [{"name": NAME, "context": {"cluster": NAME, "user": "user"}}],
        "current-context": NAME,
    });
    write_atomically(&path, &format!("{config:#}\n"))
}
