//! Verifies client certificates: a trusted CA must have signed them, and they must contain one of
//! the names that the flags allow.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName};
use rustls::{Error as TlsError, SignatureScheme};

use crate::allowed_names::AllowedNames;
use crate::chain::ChainVerifier;
use crate::error::Error;
use crate::policy::TlsPolicy;
use crate::signatures;
use crate::tls_files::FileContents;
use crate::trust_store::{Purpose, TrustStore};

/// Verifies the chain, then checks that the certificate contains an allowed name.
#[derive(Debug)]
struct ClientVerifier {
    chain: ChainVerifier<dyn ClientCertVerifier>,
    algorithms: WebPkiSupportedAlgorithms,
    /// Sent to clients, so that they can choose the right certificate.
    subjects: Vec<DistinguishedName>,
    names: AllowedNames,
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, TlsError> {
        let chain = &self.chain;
        chain.verify(end_entity, intermediates, now, |webpki, intermediates| {
            webpki.verify_client_cert(end_entity, intermediates, now)
        })?;
        self.names.verify(end_entity)?;
        Ok(ClientCertVerified::assertion())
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

/// Builds the verifier of client certificates; `None` if clients need no certificate. Clients need
/// a certificate if a trusted CA is given, even without `--client-cert-auth`. etcd has the same rule.
pub(crate) fn build(
    contents: &FileContents,
    trust: Option<&Arc<TrustStore>>,
    policy: &TlsPolicy,
    provider: &Arc<CryptoProvider>,
) -> Result<Option<Arc<dyn ClientCertVerifier>>, Error> {
    let Some(trust) = trust else {
        return match policy.client_cert_auth {
            true => Err(Error::NoTrustedCa("client certificates")),
            false if !contents.crls.is_empty() => Err(Error::CrlWithoutCa),
            false => Ok(None),
        };
    };
    let chain = ChainVerifier::new(trust, Purpose::Client, |roots| {
        // A revocation list covers only the certificates of its own issuer. Certificates of other
        // issuers count as not revoked.
        WebPkiClientVerifier::builder_with_provider(roots, provider.clone())
            .with_crls(contents.crls.clone())
            .allow_unknown_revocation_status()
            .build()
    })?;
    Ok(Some(Arc::new(ClientVerifier {
        chain,
        algorithms: provider.signature_verification_algorithms,
        subjects: trust.subjects(),
        names: AllowedNames::of(policy)?,
    })))
}
