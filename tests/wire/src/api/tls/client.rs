use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use hyper_util::rt::TokioIo;
use mainstay_pki::CertFiles;
use mainstay_proto::etcdserverpb::{PutRequest, kv_client::KvClient};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;

/// How long to wait for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The TLS settings of a client: its CA file, its certificate and its protocols.
pub fn config(
    ca: &std::path::Path,
    pair: Option<&CertFiles>,
    alpn: &[&[u8]],
) -> Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(ca)? {
        roots.add(certificate?)?;
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots);
    let mut config = match pair {
        Some(pair) => {
            let chain: Result<Vec<_>, _> = CertificateDer::pem_file_iter(&pair.cert)?.collect();
            builder.with_client_auth_cert(chain?, PrivateKeyDer::from_pem_file(&pair.key)?)?
        }
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = alpn.iter().map(|name| name.to_vec()).collect();
    Ok(Arc::new(config))
}

pub async fn dial(port: u16, config: Arc<ClientConfig>) -> std::io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(("127.0.0.1", port)).await?;
    // Without this, each request waits 40 ms for the acknowledgement of the previous packet.
    stream.set_nodelay(true)?;
    let name = ServerName::from(std::net::IpAddr::from([127, 0, 0, 1]));
    TlsConnector::from(config).connect(name, stream).await
}

/// Connects a gRPC channel. Its requests fail after `RESPONSE_TIMEOUT` without a response.
pub async fn channel(port: u16, config: Arc<ClientConfig>) -> Result<Channel> {
    let endpoint = Endpoint::from_static("http://127.0.0.1").timeout(RESPONSE_TIMEOUT);
    channel_with_endpoint(endpoint, port, config).await
}

/// Like [`channel`], with the settings of `endpoint`.
pub async fn channel_with_endpoint(
    endpoint: Endpoint,
    port: u16,
    config: Arc<ClientConfig>,
) -> Result<Channel> {
    let connect = service_fn(move |_| {
        let config = config.clone();
        async move { dial(port, config).await.map(TokioIo::new) }
    });
    let channel = endpoint.connect_with_connector(connect).await;
    channel.context("no connection")
}

pub async fn put(channel: &Channel, key: &str) -> Result<()> {
    let request = PutRequest {
        key: key.to_owned().into(),
        value: "value".into(),
        ..PutRequest::default()
    };
    KvClient::new(channel.clone()).put(request).await?;
    Ok(())
}
