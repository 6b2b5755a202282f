//! The certificates of a cluster with stores. A certificate selects the store of a connection.

use std::{
    io,
    net::{IpAddr, Ipv4Addr},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use hyper_util::rt::TokioIo;
use mainstay_pki::{Authority, Leaf, write_atomically};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};

pub const ROOT: &str = "root";

pub struct Certificates {
    authority: Authority,
    ca: PathBuf,
    /// The flags with which a member requires these certificates from its clients.
    pub flags: Vec<String>,
}

/// The certificate of a client.
#[derive(Clone, Debug)]
pub struct Identity {
    config: Arc<ClientConfig>,
    is_withheld: Arc<AtomicBool>,
}

impl Certificates {
    /// # Errors
    /// If the files cannot be written.
    pub fn new(directory: &Path) -> anyhow::Result<Certificates> {
        std::fs::create_dir_all(directory)?;
        let (authority, ca) = (Authority::new("chaos")?, directory.join("ca.crt"));
        write_atomically(&ca, &authority.pem())?;
        let mut flags = mainstay_pki::member_flags(
            &ca,
            &authority.write(directory, "member", &Leaf::default())?,
        );
        flags.retain(|flag| !flag.starts_with("--peer-"));
        Ok(Certificates {
            authority,
            ca,
            flags,
        })
    }

    /// # Errors
    /// If the certificate cannot be issued.
    pub fn identity(&self, common_name: &str) -> anyhow::Result<Identity> {
        let leaf = Leaf {
            common_name: common_name.to_owned(),
            ..Leaf::default()
        };
        let ((certificate, key), mut roots) =
            (self.authority.issue(&leaf)?, RootCertStore::empty());
        roots.add(CertificateDer::from_pem_file(&self.ca)?)?;
        let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes())?];
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(key.as_bytes())?)?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Identity {
            config: Arc::new(config),
            is_withheld: Arc::default(),
        })
    }

    /// Writes a certificate of root. Returns the flags with which a command uses it, without their dashes.
    ///
    /// # Errors
    /// If the files cannot be written.
    pub fn root_flags(&self, directory: &Path) -> anyhow::Result<Vec<String>> {
        let leaf = Leaf {
            common_name: ROOT.to_owned(),
            ..Leaf::default()
        };
        let files = self.authority.write(directory, ROOT, &leaf)?;
        let flags = [
            ("cacert", &self.ca),
            ("cert", &files.cert),
            ("key", &files.key),
        ];
        Ok(flags
            .map(|(name, path)| format!("{name}={}", path.display()))
            .into())
    }
}

impl std::fmt::Debug for Certificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.ca.fmt(f)
    }
}

impl Identity {
    /// While the certificate is withheld, its clients cannot connect. Before its store exists, it would select the default store.
    pub fn set_withheld(&self, is_withheld: bool) {
        self.is_withheld.store(is_withheld, Ordering::Relaxed);
    }

    /// A channel to a port on loopback. Its first request connects.
    #[must_use]
    pub fn channel(&self, endpoint: &Endpoint, port: u16) -> Channel {
        let connector = TlsConnector::from(self.config.clone());
        let is_withheld = self.is_withheld.clone();
        endpoint.connect_with_connector_lazy(tower::service_fn(move |_| {
            let connector = connector.clone();
            let is_withheld = is_withheld.load(Ordering::Relaxed);
            async move {
                if is_withheld {
                    return Err(io::ErrorKind::ConnectionRefused.into());
                }
                let address = IpAddr::from(Ipv4Addr::LOCALHOST);
                let stream = TcpStream::connect((address, port)).await?;
                stream.set_nodelay(true)?;
                io::Result::Ok(TokioIo::new(
                    connector.connect(address.into(), stream).await?,
                ))
            }
        }))
    }
}
