//! TLS for programs that only connect to servers. A [`ClientTls`] does not reload its files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::allowed_names::AllowedNames;
use crate::certificate::Certificate;
use crate::error::{Error, HandshakeError};
use crate::handshake_limiter::HANDSHAKE_TIMEOUT;
use crate::server_verifier::ServerVerifier;
use crate::tls_files::{self, CertAndKey, certified_key};
use crate::trust_store::TrustStore;

/// The flags `--cacert`, `--cert`, `--key` and `--insecure-skip-tls-verify`, as in etcdctl.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientFiles {
    /// Bundle of trusted CAs; by default those of the system.
    pub trusted_ca: Option<PathBuf>,
    /// Client certificate and its key.
    pub pair: Option<(PathBuf, PathBuf)>,
    pub skip_verify: bool,
}

/// TLS configuration of a client.
#[derive(Clone)]
pub struct ClientTls(Arc<ClientConfig>);

impl ClientTls {
    /// Reads the files. `alpn` lists the protocols to offer inside TLS, `h2` for gRPC (RFC 7301).
    pub fn open(files: &ClientFiles, alpn: &[&[u8]]) -> Result<ClientTls, Error> {
        let pair = files.pair.as_ref();
        let pair = pair
            .map(|(cert, key)| CertAndKey::read(cert, key))
            .transpose()?;
        let trusted = match files.skip_verify {
            true => None,
            false => Some(trusted_cas(files.trusted_ca.as_deref())?),
        };
        ClientTls::new(trusted, pair, alpn)
    }

    /// Like `open`, with PEM contents of a Kubernetes Secret: a CA bundle, a certificate and its key.
    /// Error messages call them `ca.crt`, `tls.crt` and `tls.key`.
    pub fn from_pem(bundle: &[u8], pair: (&[u8], &[u8]), alpn: &[&[u8]]) -> Result<Self, Error> {
        let trusted = tls_files::parse_certificates(Path::new("ca.crt"), bundle)?;
        let pair = CertAndKey::parse(pair.0, pair.1)?;
        ClientTls::new(Some(trusted), Some(pair), alpn)
    }

    /// If `trusted` is `None`, the server's certificate is not verified.
    fn new(
        trusted: Option<Vec<CertificateDer<'static>>>,
        pair: Option<CertAndKey>,
        alpn: &[&[u8]],
    ) -> Result<ClientTls, Error> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let verifier = match trusted {
            Some(trusted) => {
                let algorithms = provider.signature_verification_algorithms;
                let trust = Arc::new(TrustStore::new(&trusted, &[], algorithms, &[])?);
                ServerVerifier::with_roots(&trust, &[], &provider, AllowedNames::default())?
            }
            None => ServerVerifier::accept_any(&provider),
        };
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| Error::Verifier(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = match &pair {
            Some(pair) => builder.with_client_cert_resolver(certified_key(pair, &provider)?),
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = alpn.iter().map(|name| name.to_vec()).collect();
        Ok(ClientTls(Arc::new(config)))
    }

    /// For a library that runs the handshake itself.
    pub fn config(&self) -> &ClientConfig {
        &self.0
    }

    /// Runs the handshake. The server's certificate must contain `host`.
    pub async fn connect<S>(&self, stream: S, host: &str) -> Result<TlsStream<S>, HandshakeError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let (stream, _) = perform_handshake(self.0.clone(), stream, host).await?;
        Ok(stream)
    }
}

fn trusted_cas(bundle: Option<&Path>) -> Result<Vec<CertificateDer<'static>>, Error> {
    match bundle {
        Some(path) => tls_files::read_bundle(path),
        None => {
            // Ignore system certificates that cannot be parsed. If one of them was needed, the
            // handshake fails.
            let mut system = rustls_native_certs::load_native_certs().certs;
            system.retain(|der| Certificate::read(der).is_some());
            Ok(system)
        }
    }
}

/// Runs the handshake with a timeout. Also returns the parsed host name.
pub(crate) async fn perform_handshake<S>(
    config: Arc<ClientConfig>,
    stream: S,
    host: &str,
) -> Result<(TlsStream<S>, ServerName<'static>), HandshakeError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let name = server_name(host)?;
    let handshake = TlsConnector::from(config).connect(name.clone(), stream);
    match timeout(HANDSHAKE_TIMEOUT, handshake).await {
        Ok(Ok(stream)) => Ok((stream, name)),
        Ok(Err(error)) => Err(HandshakeError::from_io(&error)),
        Err(_) => Err(HandshakeError::Timeout),
    }
}

pub(crate) fn server_name(host: &str) -> Result<ServerName<'static>, HandshakeError> {
    ServerName::try_from(host.to_owned())
        .map_err(|_| HandshakeError::Other(format!("{host:?} is not a host name")))
}
