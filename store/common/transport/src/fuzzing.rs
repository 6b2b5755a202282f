//! Gives `tests/fuzz` access to the fallback verifier.

use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, UnixTime};

use crate::trust_store::{Purpose, TrustStore};

/// Whether the fallback verifier accepts `leaf` as the certificate of a client.
pub fn fallback_accepts(
    root: &CertificateDer<'static>,
    intermediates: &[CertificateDer<'_>],
    leaf: &CertificateDer<'_>,
    now: UnixTime,
) -> bool {
    let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
    TrustStore::new(std::slice::from_ref(root), &[], algorithms, &[])
        .is_ok_and(|trust| trust.verify(leaf, intermediates, Purpose::Client, now) == Some(Ok(())))
}
