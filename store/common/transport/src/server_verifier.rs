//! Verifies the certificate of a server that this member connects to. The certificate must be signed
//! by a trusted CA and must contain the host name.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error as TlsError, SignatureScheme};

use crate::allowed_names::AllowedNames;
use crate::chain::ChainVerifier;
use crate::error::Error;
use crate::trust_store::{Purpose, TrustStore};
use crate::{host_name, signatures};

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
    /// Accepts a certificate that a trusted CA has signed.
    Trusted(ChainVerifier<WebPkiServerVerifier>, AllowedNames),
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
        names: AllowedNames,
    ) -> Result<Arc<ServerVerifier>, Error> {
        let chain = ChainVerifier::new(trust, Purpose::Server, |roots| {
            WebPkiServerVerifier::builder_with_provider(roots, provider.clone())
                .with_crls(crls.iter().cloned())
                .allow_unknown_revocation_status()
                .build()
        })?;
        Ok(Arc::new(ServerVerifier {
            algorithms: provider.signature_verification_algorithms,
            rule: Rule::Trusted(chain, names),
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
        if let Rule::Trusted(chain, names) = &self.rule {
            chain.verify(end_entity, intermediates, now, |webpki, allowed| {
                match webpki.verify_server_cert(
                    end_entity,
                    allowed,
                    server_name,
                    ocsp_response,
                    now,
                ) {
                    // It compares the name last, so the chain is valid.
                    Err(TlsError::InvalidCertificate(
                        CertificateError::NotValidForNameContext { .. },
                    )) => Ok(()),
                    result => result.map(drop),
                }
            })?;
            host_name::verify(end_entity, server_name)?;
            names.verify(end_entity)?;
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
