//! Runs a real kube-apiserver on loopback, without controllers and nodes.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::background::Background;
use crate::command;
use crate::ports::free_port;

/// An administrator's token.
pub const TOKEN: &str = "administrator";

/// YAML objects that make an API server look like OpenShift. With these objects, the API server also rejects a pod
/// if OpenShift would reject the pod's user id or group ids.
pub const OPENSHIFT: &str = include_str!("openshift.yaml");

/// A running API server. Dropping it kills the process.
#[derive(Debug)]
pub struct ApiServer {
    pub process: Background,
    /// The kubeconfig of an administrator.
    pub kubeconfig: PathBuf,
    pub address: SocketAddr,
}

impl ApiServer {
    /// Starts `program` without waiting until it is ready. Its files are in `folder`. Services have the
    /// same IP family as `address`. `datastore` has the flags that tell kube-apiserver where etcd is.
    pub fn start(
        program: &Path,
        folder: &Path,
        address: IpAddr,
        datastore: &[String],
    ) -> Result<ApiServer> {
        let file = |name: &str| folder.join(name).display().to_string();
        let key = file("sa.key");
        command::output(Command::new("openssl").args(["genrsa", "-out", &key, "2048"]))?;
        let tokens = format!("{TOKEN},admin,admin,\"system:masters\"\n");
        fs::write(file("tokens.csv"), tokens)?;
        let address = SocketAddr::new(address, free_port()?);
        let services = match address.is_ipv4() {
            true => "10.96.0.0/16",
            false => "fd00:10:96::/112",
        };
        let flags = [
            format!("--cert-dir={}", file("certs")),
            format!("--secure-port={}", address.port()),
            format!("--bind-address={}", address.ip()),
            format!("--advertise-address={}", address.ip()),
            format!("--service-cluster-ip-range={services}"),
            format!("--token-auth-file={}", file("tokens.csv")),
            "--authorization-mode=RBAC".into(),
            "--service-account-issuer=https://kubernetes.default".into(),
            format!("--service-account-signing-key-file={key}"),
            format!("--service-account-key-file={key}"),
            // No controller creates service accounts and endpoints here.
            "--disable-admission-plugins=ServiceAccount".into(),
            "--endpoint-reconciler-type=none".into(),
        ];
        let mut server = Command::new(program);
        server.args(datastore).args(flags);
        let server = ApiServer {
            process: Background::start(&mut server, &folder.join("apiserver.log"))?,
            kubeconfig: folder.join("kubeconfig"),
            address,
        };
        fs::write(&server.kubeconfig, server.kubeconfig_of(TOKEN, "default"))?;
        Ok(server)
    }

    /// A kubeconfig for the user with this token. `namespace` is its default namespace.
    pub fn kubeconfig_of(&self, token: &str, namespace: &str) -> String {
        format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: test\n\
             clusters: [{{name: test, cluster: {{server: \"https://{}\", \
             insecure-skip-tls-verify: true}}}}]\n\
             users: [{{name: test, user: {{token: {token}}}}}]\n\
             contexts: [{{name: test, context: {{cluster: test, user: test, namespace: {namespace}}}}}]\n",
            self.address
        )
    }
}
