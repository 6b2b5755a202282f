//! Verifies the signatures of certificates and handshakes, for certificates of every X.509 version.
//! We cannot leave this check to webpki, because it supports only version 3.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use rustls::{CertificateError, DigitallySignedStruct, Error as TlsError, PeerMisbehaved};
use x509_parser::asn1_rs::{Any, FromDer};
use x509_parser::prelude::{SubjectPublicKeyInfo, X509Certificate};

use crate::error::unsupported;

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// True if the certificate's signature is valid for the issuer's public key.
pub(crate) fn is_signed_by(
    issuer_key: &SubjectPublicKeyInfo<'_>,
    certificate: &X509Certificate<'_>,
    algorithms: &WebPkiSupportedAlgorithms,
) -> bool {
    let Some(id) = signature_algorithm(certificate.as_raw()) else {
        return false;
    };
    let supported = algorithms.all.iter().copied();
    let message = certificate.tbs_certificate.as_ref();
    certificate.signature_algorithm == certificate.tbs_certificate.signature
        && is_valid_signature(
            issuer_key,
            supported.filter(|algorithm| *algorithm.signature_alg_id() == *id),
            message,
            &certificate.signature_value.data,
        )
}

/// Verifies the handshake signature of TLS 1.2, which proves that the other side has the private
/// key.
pub(crate) fn verify_tls12(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, TlsError> {
    let (_, certificate) =
        X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    let mut schemes = algorithms.mapping.iter();
    let (_, candidates) = schemes
        .find(|(scheme, _)| *scheme == signed.scheme)
        .ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    let key = certificate.public_key();
    match is_valid_signature(key, candidates.iter().copied(), message, signed.signature()) {
        true => Ok(HandshakeSignatureValid::assertion()),
        false => Err(unsupported::of_leaf(&certificate)
            .unwrap_or(CertificateError::BadSignature)
            .into()),
    }
}

/// Like [`verify_tls12`], for TLS 1.3.
pub(crate) fn verify_tls13(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, TlsError> {
    let (_, certificate) =
        X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    let key = SubjectPublicKeyInfoDer::from(certificate.public_key().raw);
    verify_tls13_signature_with_raw_key(message, &key, signed, algorithms)
        .map_err(|error| unsupported::of_leaf(&certificate).map_or(error, TlsError::from))
}

fn is_valid_signature(
    key: &SubjectPublicKeyInfo<'_>,
    mut algorithms: impl Iterator<Item = Algorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key_algorithm = der_contents(key.raw).and_then(|(contents, _)| der_contents(contents));
    let Some((key_algorithm, _)) = key_algorithm else {
        return false;
    };
    let key = &key.subject_public_key.data;
    algorithms.any(|algorithm| {
        *algorithm.public_key_alg_id() == *key_algorithm
            && algorithm.verify_signature(key, message, signature).is_ok()
    })
}

/// The algorithm of the certificate's signature, without its DER header.
fn signature_algorithm(certificate: &[u8]) -> Option<&[u8]> {
    let (contents, _) = der_contents(certificate)?;
    let (_, after_tbs) = der_contents(contents)?;
    Some(der_contents(after_tbs)?.0)
}

/// The contents of the first DER value, and what follows it.
pub(crate) fn der_contents(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (rest, value) = Any::from_der(der).ok()?;
    Some((value.data, rest))
}
