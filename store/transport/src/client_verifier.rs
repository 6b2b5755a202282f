//! Verifies client certificates: a trusted CA must have signed them, and they must contain one of
//! the names that the flags allow.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, RootCertStore};
use rustls::{Error as TlsError, SignatureScheme};

use crate::certificate::Certificate;
use crate::error::Error;
use crate::policy::TlsPolicy;
use crate::signatures;
use crate::tls_files::FileContents;
use crate::trust_store::{Purpose, TrustStore};

/// Verifies with webpki. If webpki refuses, tries the rules of Go, which etcd uses (`trust_store.rs`).
/// Then checks that the certificate contains an allowed name.
#[derive(Debug)]
struct ClientVerifier {
    /// `None` if webpki can use none of the trusted CAs now.
    webpki: Option<Arc<dyn ClientCertVerifier>>,
    trust: Arc<TrustStore>,
    algorithms: WebPkiSupportedAlgorithms,
    /// Sent to clients, so that they can choose the right certificate.
    subjects: Vec<DistinguishedName>,
    common_names: Vec<String>,
    hostnames: Vec<ServerName<'static>>,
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
        let webpki = self.webpki.as_ref();
        let webpki_verdict = webpki.map(|webpki| {
            let verified = webpki.verify_client_cert(end_entity, intermediates, now);
            verified.map(drop)
        });
        let go_verdict = || {
            let trust = &self.trust;
            trust.verify(end_entity, intermediates, Purpose::Client, now)
        };
        webpki_or_go(webpki_verdict, go_verdict)?;
        match self.has_allowed_names(end_entity) {
            true => Ok(ClientCertVerified::assertion()),
            false => Err(CertificateError::ApplicationVerificationFailure.into()),
        }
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

/// Accepts what webpki accepts. If webpki refuses, Go's rules decide, except for a certificate that
/// webpki knows to be revoked.
pub(crate) fn webpki_or_go(
    webpki: Option<Result<(), TlsError>>,
    go_verdict: impl FnOnce() -> Result<(), CertificateError>,
) -> Result<(), TlsError> {
    let webpki_error = match webpki {
        Some(Ok(())) => return Ok(()),
        Some(Err(error)) => error,
        None => return Ok(go_verdict()?),
    };
    if webpki_error == TlsError::InvalidCertificate(CertificateError::Revoked) {
        return Err(webpki_error);
    }
    match go_verdict() {
        Ok(()) => Ok(()),
        // webpki's reason may be more precise.
        Err(CertificateError::UnknownIssuer) if !is_format_error(&webpki_error) => {
            Err(webpki_error)
        }
        Err(reason) => Err(reason.into()),
    }
}

/// True if webpki refused the certificate only because of its format.
fn is_format_error(webpki_error: &TlsError) -> bool {
    use CertificateError::{BadEncoding, Other};
    matches!(
        webpki_error,
        TlsError::InvalidCertificate(BadEncoding | Other(_))
    )
}

impl ClientVerifier {
    /// True if the certificate contains one of `common_names` and one of `hostnames`. An empty list is
    /// not checked.
    fn has_allowed_names(&self, end_entity: &CertificateDer<'_>) -> bool {
        let has_common_name = self.common_names.is_empty()
            || Certificate::read(end_entity)
                .and_then(|certificate| certificate.common_name)
                .is_some_and(|name| self.common_names.contains(&name));
        let has_hostname = self.hostnames.is_empty()
            || rustls::server::ParsedCertificate::try_from(end_entity).is_ok_and(|parsed| {
                let contains = |name: &ServerName<'_>| {
                    rustls::client::verify_server_name(&parsed, name).is_ok()
                };
                self.hostnames.iter().any(contains)
            });
        has_common_name && has_hostname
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
    let webpki = match roots(trust, Purpose::Client)? {
        None => None,
        Some(roots) => {
            let mut builder = WebPkiClientVerifier::builder_with_provider(roots, provider.clone());
            if !contents.crls.is_empty() {
                // A revocation list covers only the certificates of its own issuer. Certificates of
                // other issuers count as not revoked.
                builder = builder
                    .with_crls(contents.crls.clone())
                    .allow_unknown_revocation_status();
            }
            let built = builder.build();
            Some(built.map_err(|error| Error::Verifier(error.to_string()))?)
        }
    };
    let mut hostnames = Vec::new();
    for name in &policy.allowed_hostnames {
        let name = ServerName::try_from(name.clone())
            .map_err(|_| Error::Verifier(format!("{name:?} is not a host name")))?;
        hostnames.push(name);
    }
    Ok(Some(Arc::new(ClientVerifier {
        webpki,
        trust: trust.clone(),
        algorithms: provider.signature_verification_algorithms,
        subjects: trust.subjects(),
        common_names: policy.allowed_cns.clone(),
        hostnames,
    })))
}

/// The trusted CAs for webpki; `None` if webpki can use none of them now.
pub(crate) fn roots(
    trust: &TrustStore,
    purpose: Purpose,
) -> Result<Option<Arc<RootCertStore>>, Error> {
    let mut store = RootCertStore::empty();
    for certificate in trust.roots_for_webpki(purpose, UnixTime::now()) {
        store
            .add(certificate.clone())
            .map_err(|error| Error::Verifier(format!("trusted CA: {error}")))?;
    }
    Ok((!store.is_empty()).then(|| Arc::new(store)))
}
