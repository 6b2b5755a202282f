use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use mainstay_harness::cluster;
use mainstay_harness::member::Member;
use mainstay_harness::ports::free_port;
use mainstay_pki::{Authority, CertFiles, Leaf, write_atomically};
use tempfile::TempDir;
use time::Duration as Validity;
use tonic::transport::Channel;

use super::client;
use crate::support::certificates::command_flags;
use crate::support::http_endpoint::HttpEndpoint;
use crate::support::plain_http;

const READY_WAIT: Duration = Duration::from_secs(60);
/// With this flag, members create their own certificates.
const AUTO_TLS: &str = "--auto-tls";

/// The key for signed tokens. HS256 needs at least 32 bytes.
const TOKENS_KEY: &str = "a key for tests only, it protects no real data";

/// The host name that a client certificate must contain.
const CLIENT_HOST: &str = "localhost";

/// Serial number of the client certificate that the rotation test revokes.
pub const LATER_REVOKED_SERIAL: u64 = 99;
/// Serial number that is already in the revocation list when the members start.
pub const REVOKED_SERIAL: u64 = 13;

/// Three members with TLS on all listeners, and their certificates.
pub struct TlsCluster {
    /// Signs the certificates for connections between clients and members.
    pub client_ca: Authority,
    /// Signs the certificates for connections between members.
    pub peer_ca: Authority,
    pub members: Vec<Member>,
    /// Ports of the plain listeners for metrics.
    pub metrics_ports: Vec<u16>,
    /// Ports of the listeners for metrics over TLS.
    pub secure_metrics_ports: Vec<u16>,
    /// Port for HTTP requests to the member `m1`, whose client port serves only gRPC.
    pub http_port: u16,
    /// A valid client certificate.
    pub client: CertFiles,
    dir: TempDir,
}

impl TlsCluster {
    /// Starts the members and waits until they are ready.
    pub async fn start(binary: &Path) -> Result<TlsCluster> {
        TlsCluster::start_with(binary, true).await
    }

    /// Like [`Self::start`], but the members accept every client certificate of their CA. They check neither
    /// its host name nor a revocation list. Use this function for etcd. [`Self::start`] does not work with etcd, because
    /// etcd expects the revocation list in a different format.
    pub async fn start_for_any_client(binary: &Path) -> Result<TlsCluster> {
        TlsCluster::start_with(binary, false).await
    }

    async fn start_with(binary: &Path, restrict_clients: bool) -> Result<TlsCluster> {
        let cluster = TlsCluster::with_certificates()?;
        let crl = cluster.path("clients.crl");
        write_atomically(&crl, &cluster.client_ca.revocation_list(&[REVOKED_SERIAL])?)?;
        let ca_bundle = cluster.client_ca_bundle();
        let mut flags = vec![
            format!("--trusted-ca-file={}", ca_bundle.display()),
            "--client-cert-auth".to_owned(),
        ];
        if restrict_clients {
            flags.push(format!("--client-cert-allowed-hostname={CLIENT_HOST}"));
            flags.push(format!("--client-crl-file={}", crl.display()));
        }
        cluster.spawn(binary, &flags).await
    }

    /// Like [`Self::start`], but clients need no certificates. With `signed_tokens`, members issue
    /// signed tokens (JWT) to users.
    pub async fn start_without_client_certificates(
        binary: &Path,
        signed_tokens: bool,
    ) -> Result<TlsCluster> {
        let cluster = TlsCluster::with_certificates()?;
        let mut flags = Vec::new();
        if signed_tokens {
            let key = cluster.path("tokens.key");
            write_atomically(&key, TOKENS_KEY)?;
            let key = key.display();
            flags.push(format!(
                "--auth-token=jwt,sign-method=HS256,ttl=10m,priv-key={key}"
            ));
        }
        cluster.spawn(binary, &flags).await
    }

    /// Starts members that create their own certificates.
    pub async fn start_with_auto_tls(binary: &Path) -> Result<TlsCluster> {
        let flags = [AUTO_TLS, "--peer-auto-tls"].map(str::to_owned);
        TlsCluster::with_certificates()?.spawn(binary, &flags).await
    }

    /// Creates the CAs and the certificates, but starts nothing.
    fn with_certificates() -> Result<TlsCluster> {
        let dir = tempfile::Builder::new().prefix("mainstay-tls-").tempdir()?;
        let (client_ca, peer_ca) = (Authority::new("clients")?, Authority::new("members")?);
        let client = client_ca.write(dir.path(), "client", &client_leaf(1))?;
        write_atomically(&dir.path().join("clients.ca"), &client_ca.pem())?;
        write_atomically(&dir.path().join("members.ca"), &peer_ca.pem())?;
        for name in ["m0", "m1", "m2"] {
            client_ca.write(dir.path(), name, &Leaf::default())?;
            peer_ca.write(dir.path(), &format!("{name}.peer"), &Leaf::default())?;
        }
        Ok(TlsCluster {
            client_ca,
            peer_ca,
            members: Vec::new(),
            metrics_ports: Vec::new(),
            secure_metrics_ports: Vec::new(),
            http_port: free_port()?,
            client,
            dir,
        })
    }

    /// Starts the members with these flags and waits until they are ready.
    async fn spawn(mut self, binary: &Path, flags: &[String]) -> Result<TlsCluster> {
        let mut members = cluster::new_members(binary, self.dir(), 3, free_port)?;
        for member in &mut members {
            member.secure = true;
        }
        cluster::form(&mut members);
        let http_url = format!("https://127.0.0.1:{}", self.http_port);
        members[1].set_flags([format!("--listen-client-http-urls={http_url}")]);
        for mut member in members {
            let plain = free_port()?;
            let secure = free_port()?;
            member.set_flags([format!(
                "--listen-metrics-urls=http://127.0.0.1:{plain},https://127.0.0.1:{secure}"
            )]);
            if !flags.iter().any(|flag| flag == AUTO_TLS) {
                member.set_flags(certificate_flags(self.dir(), &member.name));
            }
            member.flags.extend_from_slice(flags);
            member.start()?;
            self.members.push(member);
            self.metrics_ports.push(plain);
            self.secure_metrics_ports.push(secure);
        }
        let probe = async |at: usize, _: &Member| is_ready(self.metrics_ports[at]).await;
        cluster::wait_ready(&mut self.members, READY_WAIT, tokio::time::sleep, probe).await?;
        Ok(self)
    }

    /// Connects to the first member with this client certificate.
    pub async fn connect(&self, certificate: &CertFiles) -> Result<Channel> {
        let config = client::config(&self.client_ca_bundle(), Some(certificate), &[b"h2"])?;
        client::channel(self.members[0].client_port, config).await
    }

    /// Where the first member serves HTTP/1.1, for a client with this certificate.
    pub fn http_endpoint(&self, certificate: &CertFiles) -> Result<HttpEndpoint> {
        let ca_bundle = self.client_ca_bundle();
        let config = client::config(&ca_bundle, Some(certificate), &[b"http/1.1"])?;
        let port = self.members[0].client_port;
        Ok(HttpEndpoint::new(port, Some(config)))
    }

    /// Issues a client certificate with this common name.
    pub fn client_named(&self, name: &str) -> Result<CertFiles> {
        let leaf = Leaf {
            common_name: name.to_owned(),
            ..client_leaf(40)
        };
        let file = format!("cn-{name}");
        self.client_ca.write(self.dir(), &file, &leaf)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The CA bundle for connections between clients and members. Clients and members both trust it.
    pub fn client_ca_bundle(&self) -> PathBuf {
        self.path("clients.ca")
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The TLS flags for a command like etcdctl.
    pub fn command_flags(&self) -> [String; 3] {
        command_flags(&self.client_ca_bundle(), &self.client)
    }

    pub fn endpoints(&self) -> String {
        let urls: Vec<String> = self.members.iter().map(Member::client_url).collect();
        urls.join(",")
    }

    /// The value of the Prometheus series `sample` on a member, or 0 if the member does not report it.
    pub async fn metric(&self, member: usize, sample: &str) -> Result<f64> {
        let value = plain_http::metric(self.metrics_ports[member], sample).await?;
        Ok(value.unwrap_or(0.0))
    }
}

/// Flags for the members' certificates, and for TLS between members.
fn certificate_flags(dir: &Path, name: &str) -> Vec<String> {
    let path = |file: String| dir.join(file).display().to_string();
    vec![
        format!("--cert-file={}", path(format!("{name}.crt"))),
        format!("--key-file={}", path(format!("{name}.key"))),
        format!("--peer-cert-file={}", path(format!("{name}.peer.crt"))),
        format!("--peer-key-file={}", path(format!("{name}.peer.key"))),
        format!("--peer-trusted-ca-file={}", path("members.ca".into())),
        "--peer-client-cert-auth".into(),
    ]
}

/// A certificate for clients only.
pub fn client_leaf(serial: u64) -> Leaf {
    Leaf {
        serial,
        common_name: format!("client-{serial}"),
        names: vec![CLIENT_HOST.into()],
        not_before: Validity::hours(-1),
        for_servers: false,
        ..Leaf::default()
    }
}

/// Whether a member is ready to serve. The check includes a linearizable read. `port` is the member's metrics port.
pub async fn is_ready(port: u16) -> bool {
    let response = plain_http::call(port, "GET", "/readyz").await;
    response.is_ok_and(|response| response.status == 200)
}
