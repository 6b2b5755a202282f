//! Errors of TLS: unusable files, and failed handshakes.

pub(crate) mod unsupported;

use std::io;
use std::path::PathBuf;

use rustls::CertificateError;

use unsupported::Unsupported;

/// Errors in the TLS files or flags. Messages never contain secrets.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read {path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("cannot write {path}: {source}")]
    Write { path: PathBuf, source: io::Error },
    #[error("{path} contains no {what}")]
    Empty { path: PathBuf, what: &'static str },
    #[error("{path} is malformed: {reason}")]
    Malformed { path: PathBuf, reason: String },
    #[error("{path} {reason}")]
    Unusable { path: PathBuf, reason: String },
    #[error(
        "certificate {cert} and key {key} do not match: {reason}; the key must belong to the first certificate in the file"
    )]
    KeyMismatch {
        cert: PathBuf,
        key: PathBuf,
        reason: String,
    },
    #[error("no trusted CA file is given to verify {0}")]
    NoTrustedCa(&'static str),
    #[error("a revocation list needs a trusted CA file")]
    CrlWithoutCa,
    #[error("{0}")]
    Verifier(String),
    #[error("unexpected TLS cipher suite {0:?}")]
    UnknownSuite(String),
    #[error("none of the given cipher suites works with the given TLS versions")]
    NoSuite,
    #[error("minimum TLS version is above the maximum")]
    Versions,
    #[error("cannot create a self-signed certificate: {0}")]
    SelfSigned(String),
}

/// Why a TLS handshake failed, or why an open connection was closed later because its certificate
/// was no longer valid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HandshakeError {
    #[error("the handshake timed out")]
    Timeout,
    #[error("closed to make room: too many handshakes are in progress")]
    TooManyHandshakes,
    #[error("the connection was closed during the handshake")]
    Closed,
    #[error("the other side does not speak TLS")]
    NotTls,
    #[error("the client does not use TLS, but this URL does: use https://")]
    PlainClient,
    #[error("the client uses TLS, but this URL does not: use http:// and no certificate options")]
    TlsClient,
    /// A key or a signature of the other side is not supported.
    #[error("{0}")]
    Unsupported(String),
    #[error("the two sides have no TLS version or cipher suite in common")]
    Incompatible,
    #[error("the two sides have no protocol inside TLS (ALPN) in common")]
    NoProtocol,
    #[error("no certificate was presented")]
    NoCertificate,
    #[error("the certificate is signed by an unknown authority")]
    UnknownAuthority,
    #[error("the certificate has expired")]
    Expired,
    #[error("the certificate is not valid yet")]
    NotYetValid,
    #[error("the certificate is revoked")]
    Revoked,
    #[error("the certificate is not for this purpose")]
    WrongPurpose,
    #[error("the certificate is valid for other names only")]
    WrongName,
    #[error("the certificate has no allowed name")]
    NotAllowed,
    #[error("the other side refused the handshake: {0}")]
    Alert(String),
    #[error("{0}")]
    Other(String),
}

impl HandshakeError {
    /// Finds the reason in the I/O error of a handshake.
    pub(crate) fn from_io(error: &io::Error) -> HandshakeError {
        let inner = error
            .get_ref()
            .and_then(|e| e.downcast_ref::<rustls::Error>());
        match inner {
            Some(error) => HandshakeError::from_tls(error),
            None => match error.kind() {
                io::ErrorKind::UnexpectedEof
                | io::ErrorKind::ConnectionReset
                | io::ErrorKind::BrokenPipe
                | io::ErrorKind::ConnectionAborted => HandshakeError::Closed,
                _ => HandshakeError::Other(error.to_string()),
            },
        }
    }

    pub(crate) fn from_tls(error: &rustls::Error) -> HandshakeError {
        use rustls::Error as Tls;
        match error {
            Tls::InvalidMessage(_) | Tls::InappropriateMessage { .. } => HandshakeError::NotTls,
            Tls::PeerIncompatible(_) => HandshakeError::Incompatible,
            Tls::NoApplicationProtocol => HandshakeError::NoProtocol,
            Tls::NoCertificatesPresented => HandshakeError::NoCertificate,
            Tls::InvalidCertificate(error) => HandshakeError::from_certificate(error),
            Tls::AlertReceived(alert) => HandshakeError::Alert(format!("{alert:?}")),
            other => HandshakeError::Other(other.to_string()),
        }
    }

    fn from_certificate(error: &CertificateError) -> HandshakeError {
        match error {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                HandshakeError::UnknownAuthority
            }
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                HandshakeError::Expired
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                HandshakeError::NotYetValid
            }
            CertificateError::Revoked => HandshakeError::Revoked,
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
                HandshakeError::WrongPurpose
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                HandshakeError::WrongName
            }
            CertificateError::ApplicationVerificationFailure => HandshakeError::NotAllowed,
            CertificateError::Other(other) if other.0.is::<Unsupported>() => {
                HandshakeError::Unsupported(other.0.to_string())
            }
            other => HandshakeError::Other(other.to_string()),
        }
    }

    /// The value of the metric label `reason`.
    pub fn label(&self) -> &'static str {
        match self {
            HandshakeError::Timeout => "slow",
            HandshakeError::TooManyHandshakes => "crowded",
            HandshakeError::Closed => "closed",
            HandshakeError::NotTls | HandshakeError::PlainClient => "not_tls",
            HandshakeError::TlsClient => "unexpected_tls",
            HandshakeError::Unsupported(_) => "unsupported",
            HandshakeError::Incompatible => "incompatible",
            HandshakeError::NoProtocol => "no_protocol",
            HandshakeError::NoCertificate => "no_certificate",
            HandshakeError::UnknownAuthority => "unknown_authority",
            HandshakeError::Expired => "expired",
            HandshakeError::NotYetValid => "not_yet_valid",
            HandshakeError::Revoked => "revoked",
            HandshakeError::WrongPurpose => "wrong_purpose",
            HandshakeError::WrongName => "wrong_name",
            HandshakeError::NotAllowed => "not_allowed",
            HandshakeError::Alert(_) => "alert",
            HandshakeError::Other(_) => "other",
        }
    }
}

/// The innermost source of an error. The outer ones often only say that something failed.
pub fn root_cause(error: &dyn std::error::Error) -> String {
    let mut reason = error;
    while let Some(source) = reason.source() {
        reason = source;
    }
    reason.to_string()
}
