//! Finds out why a key, a signature or a file of a TLS flag could not be used. The libraries report
//! most of these cases as a wrong signature or as a key that does not match.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, OtherError};
use x509_parser::oid_registry as oid;
use x509_parser::prelude::{FromDer as _, SubjectPublicKeyInfo, X509Certificate};
use x509_parser::public_key::PublicKey;

use crate::error::Error;

const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;
const SUPPORTED: &str = "RSA with 2048 to 8192 bits, ECDSA with P-256, P-384 or P-521, or Ed25519";

/// A certificate uses an algorithm or a key size that is not supported.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Unsupported(pub String);

/// Says what is wrong with the kind or the size of a key; `None` if both are supported.
fn key_problem(key: &SubjectPublicKeyInfo<'_>) -> Option<String> {
    let algorithm = &key.algorithm.algorithm;
    let kind = if let Ok(PublicKey::RSA(rsa)) = key.parsed() {
        let mut bytes = rsa.modulus.iter().skip_while(|byte| **byte == 0);
        let high_bits = bytes.next().map_or(0, |byte| byte.ilog2() as usize + 1);
        let bits = high_bits + 8 * bytes.count();
        (!RSA_BITS.contains(&bits)).then(|| format!("an RSA key of {bits} bits"))?
    } else if *algorithm == oid::OID_KEY_TYPE_EC_PUBLIC_KEY {
        let curves = [
            oid::OID_EC_P256,
            oid::OID_NIST_EC_P384,
            oid::OID_NIST_EC_P521,
        ];
        match key
            .algorithm
            .parameters
            .as_ref()
            .map(|curve| curve.as_oid())
        {
            Some(Ok(curve)) if curves.contains(&curve) => return None,
            Some(Ok(curve)) => format!("an ECDSA key with the curve {curve}"),
            _ => "an ECDSA key without a named curve".to_owned(),
        }
    } else if *algorithm == oid::OID_SIG_ED25519 {
        return None;
    } else {
        format!("a key of the algorithm {algorithm}")
    };
    Some(format!(
        "has {kind}, which is not supported; issue it again with {SUPPORTED}"
    ))
}

/// If the handshake signature of this certificate's owner was refused, this may be the reason.
pub(crate) fn of_leaf(leaf: &X509Certificate<'_>) -> Option<CertificateError> {
    let problem = key_problem(leaf.public_key())?;
    Some(error(format!("the certificate {problem}")))
}

/// Why the signature of `issuer` in `certificate` was refused.
pub(crate) fn of_issuer(
    issuer: &X509Certificate<'_>,
    certificate: &X509Certificate<'_>,
) -> CertificateError {
    if let Some(problem) = key_problem(issuer.public_key()) {
        return error(format!("the certificate of the CA {problem}"));
    }
    let hash = match certificate
        .signature_algorithm
        .algorithm
        .to_id_string()
        .as_str()
    {
        "1.2.840.113549.1.1.4" => "MD5",
        "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" => "SHA-1",
        _ => return CertificateError::BadSignature,
    };
    error(format!(
        "the certificate is signed with {hash}, which is not supported; sign it again with SHA-256"
    ))
}

fn error(text: String) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(Unsupported(text))))
}

/// Fails if the first certificate of a file cannot be presented, whatever its private key is.
pub(crate) fn check_own(path: &Path, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
    let reason = match chain.first().map(|der| X509Certificate::from_der(der)) {
        Some(Ok((_, leaf))) => key_problem(leaf.public_key()),
        _ => Some("has a damaged certificate".to_owned()),
    };
    let path = path.to_owned();
    reason.map_or(Ok(()), |reason| Err(Error::Unusable { path, reason }))
}

/// The error for a file from which `what` could not be read: a `certificate` or a `private key`.
pub(crate) fn of_file(path: &Path, bytes: &[u8], what: &'static str) -> Error {
    let path = path.to_owned();
    match other_content(bytes, what) {
        Some(reason) => Error::Unusable {
            path,
            reason: reason.to_owned(),
        },
        None => Error::Empty { path, what },
    }
}

fn other_content(bytes: &[u8], what: &str) -> Option<&'static str> {
    const ENCRYPTED: &str = "has an encrypted key, which is not supported; decrypt it with \
        `openssl pkey -in FILE -out NEW_FILE`";
    const CONTENTS: [(&str, &str); 10] = [
        ("BEGIN ENCRYPTED PRIVATE KEY", ENCRYPTED),
        ("Proc-Type: 4,ENCRYPTED", ENCRYPTED),
        (
            "BEGIN OPENSSH PRIVATE KEY",
            "has a key in the format of OpenSSH; TLS needs a key in PEM",
        ),
        (
            "BEGIN DSA PRIVATE KEY",
            "has a DSA key, which is not supported",
        ),
        (
            "CERTIFICATE REQUEST-",
            "has a certificate request; use the certificate that the CA issued, and its key",
        ),
        ("PUBLIC KEY-", "has only a public key"),
        (
            "PRIVATE KEY-",
            "has a private key but no certificate; are the two files swapped?",
        ),
        (
            "BEGIN CERTIFICATE-",
            "has a certificate but no private key; are the two files swapped?",
        ),
        (
            "BEGIN PKCS7-",
            "is in the format PKCS #7; convert it with `openssl pkcs7 -print_certs -in FILE`",
        ),
        ("BEGIN X509 CRL-", "has only a revocation list"),
    ];
    // Both start with a DER sequence whose length is in the long form.
    if matches!(bytes, [0x30, 0x80..=0x84, ..]) {
        return Some(
            "is binary (DER or PKCS #12); convert it to PEM with `openssl x509`, `openssl pkey` or \
             `openssl pkcs12`",
        );
    }
    let text = String::from_utf8_lossy(bytes);
    let found = CONTENTS.iter().find(|(marker, _)| text.contains(marker));
    let (marker, reason) = found?;
    // The right kind of block is there, so it must be damaged.
    let is_expected = marker.contains(&format!("{}-", what.to_uppercase()));
    Some(if is_expected {
        "has a damaged PEM block; is the file complete?"
    } else {
        reason
    })
}
