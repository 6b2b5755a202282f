//! Verifies the chain of a certificate: first with webpki, the verifier of rustls, and then with the
//! fallback verifier (`trust_store.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::VerifierBuilderError;
use rustls::{CertificateError, Error as TlsError, RootCertStore};

use crate::error::Error;
use crate::trust_store::{Purpose, TrustStore};

/// `V` is webpki's verifier for clients or for servers.
#[derive(Debug)]
pub(crate) struct ChainVerifier<V: ?Sized> {
    /// Each verifier with the number of intermediates that its roots allow. webpki ignores this
    /// limit of a root, so a verifier gets no more intermediates than that.
    webpki: Vec<(usize, Arc<V>)>,
    trust: Arc<TrustStore>,
    purpose: Purpose,
}

impl<V: ?Sized> ChainVerifier<V> {
    pub fn new(
        trust: &Arc<TrustStore>,
        purpose: Purpose,
        build: impl Fn(Arc<RootCertStore>) -> Result<Arc<V>, VerifierBuilderError>,
    ) -> Result<Self, Error> {
        let mut stores = BTreeMap::new();
        for (intermediates_max, root) in trust.roots_for_webpki(purpose, UnixTime::now()) {
            let store = stores.entry(intermediates_max);
            let added = store.or_insert_with(RootCertStore::empty).add(root.clone());
            added.map_err(|error| Error::Verifier(format!("trusted CA: {error}")))?;
        }
        let mut webpki = Vec::new();
        for (intermediates_max, roots) in stores {
            let verifier = build(Arc::new(roots));
            let verifier = verifier.map_err(|error| Error::Verifier(error.to_string()))?;
            webpki.push((intermediates_max, verifier));
        }
        Ok(ChainVerifier {
            webpki,
            trust: trust.clone(),
            purpose,
        })
    }

    /// Accepts what webpki accepts. If webpki refuses, the fallback verifier decides, except for a
    /// certificate that webpki knows to be revoked. `with_webpki` verifies `leaf` with the given
    /// verifier and intermediates.
    pub fn verify<T>(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        with_webpki: impl Fn(&V, &[CertificateDer<'_>]) -> Result<T, TlsError>,
    ) -> Result<(), TlsError> {
        let unknown_issuer = TlsError::from(CertificateError::UnknownIssuer);
        let mut webpki_error = unknown_issuer.clone();
        for (intermediates_max, verifier) in &self.webpki {
            let allowed = intermediates.get(..*intermediates_max);
            match with_webpki(verifier, allowed.unwrap_or(intermediates)) {
                Ok(_) => return Ok(()),
                Err(error) if error == CertificateError::Revoked.into() => return Err(error),
                Err(error) if error == unknown_issuer => {}
                Err(error) => webpki_error = error,
            }
        }
        match self.trust.verify(leaf, intermediates, self.purpose, now) {
            None => Err(webpki_error),
            // webpki's reason may be more precise.
            Some(Err(CertificateError::UnknownIssuer)) if !is_format_error(&webpki_error) => {
                Err(webpki_error)
            }
            Some(verdict) => Ok(verdict?),
        }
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
