//! Verifies the certificate of a server that this member connects to. The certificate must be signed
//! by a trusted CA and must contain the host name.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, Error as TlsError, SignatureScheme};

use crate::client_verifier::{roots, webpki_or_go};
use crate::error::Error;
use crate::signatures;
use crate::trust_store::{Purpose, TrustStore};

/// Verifies the certificate of a server.
#[derive(Debug)]
pub(crate) struct ServerVerifier {
    algorithms: WebPkiSupportedAlgorithms,
    rule: Rule,
}

#[derive(Debug)]
enum Rule {
    /// Accepts any certificate. Members use this rule with `--peer-auto-tls`, where all certificates are
    /// self-signed. Clients use it if they skip verification. The server only needs to prove that it has
    /// the private key, as in etcd. This protects against eavesdropping, but not against a server that
    /// pretends to be another.
    Any,
    /// Verifies with webpki. If webpki refuses the certificate, tries Go's rules (`trust_store.rs`).
    Trusted {
        /// `None` if webpki can use none of the trusted CAs now.
        webpki: Option<Arc<WebPkiServerVerifier>>,
        trust: Arc<TrustStore>,
    },
}

impl ServerVerifier {
    pub fn accept_any(provider: &CryptoProvider) -> Arc<ServerVerifier> {
        Arc::new(ServerVerifier {
            algorithms: provider.signature_verification_algorithms,
            rule: Rule::Any,
        })
    }

    pub fn with_roots(
        trust: &Arc<TrustStore>,
        crls: &[CertificateRevocationListDer<'static>],
        provider: &Arc<CryptoProvider>,
    ) -> Result<Arc<ServerVerifier>, Error> {
        let webpki = match roots(trust, Purpose::Server)? {
            None => None,
            Some(roots) => {
                let mut builder =
                    WebPkiServerVerifier::builder_with_provider(roots, provider.clone());
                if !crls.is_empty() {
                    builder = builder
                        .with_crls(crls.iter().cloned())
                        .allow_unknown_revocation_status();
                }
                let built = builder.build();
                Some(built.map_err(|error| Error::Verifier(error.to_string()))?)
            }
        };
        let trust = trust.clone();
        Ok(Arc::new(ServerVerifier {
            algorithms: provider.signature_verification_algorithms,
            rule: Rule::Trusted { webpki, trust },
        }))
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        if let Rule::Trusted { webpki, trust } = &self.rule {
            let verified = webpki.as_ref().map(|webpki| {
                let verified = webpki.verify_server_cert(
                    end_entity,
                    intermediates,
                    server_name,
                    ocsp_response,
                    now,
                );
                verified.map(drop)
            });
            webpki_or_go(verified, || {
                trust.verify(end_entity, intermediates, Purpose::Server, now)
            })?;
            verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        signatures::verify_tls12(message, cert, dss, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        signatures::verify_tls13(message, cert, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
