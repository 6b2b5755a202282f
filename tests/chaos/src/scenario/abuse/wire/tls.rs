//! TLS connections of clients that trust the members' certificate authority.

use std::{io, net::Ipv4Addr, sync::Arc};

use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::{super::test_cluster::TLS_ADDRESS, dial_at};

/// A client configuration that trusts one CA. Session resumption is disabled, so that every
/// connection needs a full handshake.
pub fn client_config(ca_pem: &str) -> anyhow::Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(ca_pem.as_bytes())?)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    config.resumption = rustls::client::Resumption::disabled();
    Ok(Arc::new(config))
}

pub async fn dial(port: u16, config: Arc<ClientConfig>) -> io::Result<TlsStream<TcpStream>> {
    let address = Ipv4Addr::from(TLS_ADDRESS);
    let stream = dial_at(address, port).await?;
    let name = ServerName::from(std::net::IpAddr::V4(address));
    TlsConnector::from(config).connect(name, stream).await
}
