//! Runs etcdctl against a cluster's client Service, with the certificate from a Secret.
//!
//! Service names do not resolve outside of the node. Therefore etcdctl connects to a TCP proxy on a loopback
//! address. This proxy is called the relay. It forwards the connections, like `kubectl port-forward`. The
//! certificates of members are valid for the loopback address.

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_harness::command;
use tempfile::TempDir;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use super::cluster::{Cluster, LIMIT};
use crate::expect::expect_error;
use crate::kubectl::wait_output;

/// The time limit of a command. It is longer than a leader election takes on a busy machine.
const TIMEOUT_FLAG: &str = "--command-timeout=15s";

/// The relay gives up a connection attempt after this time. The Service may still forward a connection to a
/// deleted pod, which does not respond. The next connection may reach another pod.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// etcdctl for one cluster.
pub struct Etcdctl {
    program: PathBuf,
    /// Contains the certificates.
    folder: TempDir,
    /// The address of the relay to the cluster.
    pub address: SocketAddr,
    /// Runs the relay until this value is dropped.
    relay: Runtime,
}

impl Etcdctl {
    /// Uses the client certificate that the operator issues for administrators.
    pub fn open(cluster: &Cluster) -> Result<Self> {
        Self::with_secret(cluster, &cluster.administrator_secret())
    }

    /// Uses the certificate in this Secret. Later changes of the Secret have no effect.
    pub fn with_secret(cluster: &Cluster, secret: &str) -> Result<Self> {
        Self::for_address(cluster, secret, cluster.client_address()?)
    }

    /// Connects to one member instead of the Service.
    pub fn for_pod(cluster: &Cluster, pod: &str) -> Result<Self> {
        let address = cluster.field("pod", pod, "{.status.podIP}")?;
        let address = SocketAddr::new(address.parse()?, 2379);
        Self::for_address(cluster, &cluster.administrator_secret(), address)
    }

    /// Connects to `target` with the certificate in a Secret.
    pub fn for_address(cluster: &Cluster, secret: &str, target: SocketAddr) -> Result<Self> {
        let only_this_user = Permissions::from_mode(0o700);
        let folder = tempfile::Builder::new()
            .prefix("mainstay-etcdctl-")
            .permissions(only_this_user)
            .tempdir()?;
        let contents = cluster.credentials(secret)?;
        for (name, content) in ["ca.crt", "tls.crt", "tls.key"].iter().zip(contents) {
            fs::write(folder.path().join(name), content)?;
        }
        let relay = Runtime::new().context("cannot start the runtime of the relay")?;
        let address = listen(&relay, target)?;
        Ok(Self {
            program: cluster.kubectl.program.with_file_name("etcdctl"),
            folder,
            address,
            relay,
        })
    }

    /// Keeps the certificate, and connects to another address.
    pub fn redirect(&mut self, target: SocketAddr) -> Result<()> {
        self.address = listen(&self.relay, target)?;
        Ok(())
    }

    /// The endpoint and the certificate.
    pub fn flags(&self) -> [String; 4] {
        let file = |name: &str| self.folder.path().join(name).display().to_string();
        [
            format!("--endpoints=https://{}", self.address),
            format!("--cacert={}", file("ca.crt")),
            format!("--cert={}", file("tls.crt")),
            format!("--key={}", file("tls.key")),
        ]
    }

    /// Runs a command and returns its standard output. Returns an error if it fails.
    pub fn run(&self, arguments: &[&str]) -> Result<String> {
        command::output(
            Command::new(&self.program)
                .args(self.flags())
                .arg(TIMEOUT_FLAG)
                .args(arguments),
        )
    }

    pub fn put(&self, key: &str, value: &str) -> Result<()> {
        self.run(&["put", key, value]).map(drop)
    }

    /// Writes a key, but waits only a short time for a response. Returns true if the cluster has
    /// confirmed the write.
    pub fn try_put(&self, key: &str, value: &str) -> bool {
        let timeouts = ["--dial-timeout=1s", "--command-timeout=2s"];
        let put = [&timeouts[..], &["put", key, value]].concat();
        self.run(&put).is_ok()
    }

    /// Returns an error if the key does not have this value.
    pub fn expect_value(&self, key: &str, value: &str) -> Result<()> {
        let found = self.run(&["get", "--print-value-only", key])?;
        ensure!(found.trim() == value, "{key} is {found:?}, not {value:?}");
        Ok(())
    }

    /// Waits until a key has this value. If `value` is `None`, waits until the key does not exist.
    pub fn wait_value(&self, key: &str, value: Option<&str>) -> Result<()> {
        let what = format!("{key} is {value:?}");
        let expected = value.map(|value| format!("{key}\n{value}\n"));
        let expected = expected.unwrap_or_default();
        let read = || self.run(&["get", key]);
        wait_output(&what, LIMIT, read, |output| output == expected).map(drop)
    }

    /// Checks that the command fails, and that its error contains `message`.
    pub fn expect_error(&self, arguments: &[&str], message: &str) -> Result<()> {
        expect_error(self.run(arguments), message)
    }
}

fn listen(relay: &Runtime, target: SocketAddr) -> Result<SocketAddr> {
    let listener = relay.block_on(TcpListener::bind("127.0.0.1:0"));
    let listener = listener.context("cannot listen on loopback")?;
    let address = listener.local_addr()?;
    relay.spawn(forward(listener, target));
    Ok(address)
}

/// Forwards all connections to another address.
async fn forward(listener: TcpListener, target: SocketAddr) {
    while let Ok((mut incoming, _)) = listener.accept().await {
        // If the target does not respond, only this connection is closed.
        tokio::spawn(async move {
            let connect = timeout(CONNECT_TIMEOUT, TcpStream::connect(target));
            let mut outgoing = connect.await??;
            incoming.set_nodelay(true)?;
            outgoing.set_nodelay(true)?;
            copy_bidirectional(&mut incoming, &mut outgoing).await?;
            anyhow::Ok(())
        });
    }
}
