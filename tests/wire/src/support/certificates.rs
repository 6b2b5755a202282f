use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use mainstay_pki::{Authority, CertFiles, Leaf, write_atomically};
use rustls::ClientConfig;

use crate::api::tls::client;

/// The certificates of one cluster, signed by one CA, and the TLS settings of its clients.
pub struct Certificates {
    pub ca: PathBuf,
    pub client: CertFiles,
    /// For gRPC.
    pub config: Arc<ClientConfig>,
    /// For HTTP/1.1.
    pub http_config: Arc<ClientConfig>,
    authority: Authority,
    dir: PathBuf,
}

/// The properties of a client certificate. It has no common name: if authentication is enabled, a common
/// name would authenticate the client as the user of that name.
pub fn client_leaf() -> Leaf {
    Leaf {
        common_name: String::new(),
        for_servers: false,
        ..Leaf::default()
    }
}

/// The TLS flags for a command like etcdctl.
pub fn command_flags(ca: &Path, client: &CertFiles) -> [String; 3] {
    [
        format!("--cacert={}", ca.display()),
        format!("--cert={}", client.cert.display()),
        format!("--key={}", client.key.display()),
    ]
}

impl Certificates {
    pub fn new(dir: &Path) -> Result<Self> {
        let authority = Authority::new("wire")?;
        let ca = dir.join("ca.crt");
        write_atomically(&ca, &authority.pem())?;
        let client = authority.write(dir, "client", &client_leaf())?;
        Ok(Self {
            config: client::config(&ca, Some(&client), &[b"h2"])?,
            http_config: client::config(&ca, Some(&client), &[b"http/1.1"])?,
            ca,
            client,
            authority,
            dir: dir.to_owned(),
        })
    }

    /// Gives all new clients a certificate with this common name.
    pub fn select(&mut self, common_name: &str) -> Result<()> {
        let name = format!("client-{common_name}");
        let file = |extension: &str| self.dir.join(format!("{name}.{extension}"));
        self.client = CertFiles {
            cert: file("crt"),
            key: file("key"),
        };
        if !self.client.cert.exists() {
            let leaf = Leaf {
                common_name: common_name.to_owned(),
                ..client_leaf()
            };
            self.authority.write(&self.dir, &name, &leaf)?;
        }
        self.config = client::config(&self.ca, Some(&self.client), &[b"h2"])?;
        self.http_config = client::config(&self.ca, Some(&self.client), &[b"http/1.1"])?;
        Ok(())
    }

    /// The TLS flags for a command like etcdctl.
    pub fn command_flags(&self) -> [String; 3] {
        command_flags(&self.ca, &self.client)
    }

    /// The CA that signed all certificates.
    pub fn authority(&self) -> &Authority {
        &self.authority
    }

    /// Creates a member's certificate and returns the flags for it.
    pub fn issue_for_member(&self, name: &str) -> Result<Vec<String>> {
        let pair = self.authority.write(&self.dir, name, &Leaf::default())?;
        Ok(mainstay_pki::member_flags(&self.ca, &pair))
    }
}

impl std::fmt::Debug for Certificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Certificates")
            .field("ca", &self.ca)
            .finish_non_exhaustive()
    }
}
