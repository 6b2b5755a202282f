//! TLS settings that are not files: versions, cipher suites, and allowed clients.

use std::sync::Arc;

use rustls::SupportedProtocolVersion;
use rustls::crypto::{CryptoProvider, aws_lc_rs};

use crate::error::Error;

/// The supported versions. Older ones are deprecated (RFC 8996).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsVersion {
    Tls12,
    Tls13,
}

/// The names that `--cipher-suites` accepts. As in etcd, these are all the names that Go's `crypto/tls` knows.
const CIPHER_SUITES: &[(&str, rustls::CipherSuite)] = {
    use rustls::CipherSuite as S;
    macro_rules! named {
        ($($suite:ident,)*) => { &[
            ("TLS_AES_128_GCM_SHA256", S::TLS13_AES_128_GCM_SHA256),
            ("TLS_AES_256_GCM_SHA384", S::TLS13_AES_256_GCM_SHA384),
            ("TLS_CHACHA20_POLY1305_SHA256", S::TLS13_CHACHA20_POLY1305_SHA256),
            // Old names of two suites that are also in the list below.
            (
                "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
                S::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
            ),
            (
                "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
                S::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
            ),
            $((stringify!($suite), S::$suite),)*
        ] };
    }
    named! {
        TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
        TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
        TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
        TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
        TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
        TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
        // rustls supports none of the following: they use CBC, RC4 or 3DES, or have no forward
        // secrecy.
        TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA,
        TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256,
        TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA,
        TLS_ECDHE_ECDSA_WITH_RC4_128_SHA,
        TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA,
        TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA,
        TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256,
        TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA,
        TLS_ECDHE_RSA_WITH_RC4_128_SHA,
        TLS_RSA_WITH_3DES_EDE_CBC_SHA,
        TLS_RSA_WITH_AES_128_CBC_SHA,
        TLS_RSA_WITH_AES_128_CBC_SHA256,
        TLS_RSA_WITH_AES_128_GCM_SHA256,
        TLS_RSA_WITH_AES_256_CBC_SHA,
        TLS_RSA_WITH_AES_256_GCM_SHA384,
        TLS_RSA_WITH_RC4_128_SHA,
    }
};

/// Whether the server supports this suite; `None` if the name is unknown.
pub fn supports_cipher_suite(name: &str) -> Option<bool> {
    let (_, suite) = CIPHER_SUITES.iter().find(|(known, _)| *known == name)?;
    let mut supported = aws_lc_rs::ALL_CIPHER_SUITES.iter();
    Some(supported.any(|one| one.suite() == *suite))
}

/// The TLS flags of one [`Side`](crate::Side), without the files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsPolicy {
    /// Clients must present a certificate that the trusted CA has signed.
    pub client_cert_auth: bool,
    /// `--peer-cert-allowed-cn`: allowed common names; empty allows all.
    pub allowed_cns: Vec<String>,
    /// `--client-cert-allowed-hostname`: the certificate must be valid for one of these; empty
    /// allows all.
    pub allowed_hostnames: Vec<String>,
    /// A client must connect from a host or address that is listed in its certificate.
    pub verify_source: bool,
    pub min_version: TlsVersion,
    pub max_version: TlsVersion,
    /// Go's names of the allowed cipher suites; empty allows all.
    pub cipher_suites: Vec<String>,
    /// Do not verify the certificates of servers: with automatic TLS they are self-signed.
    pub trust_any_server: bool,
    /// `--tls-strict-cas`: common names of the CAs for which the fallback verifier is off. A `*` at
    /// the end of a name matches any text, so `*` alone turns the fallback verifier off for all CAs.
    pub strict_cas: Vec<String>,
    /// Protocols offered and accepted inside TLS (RFC 7301).
    pub alpn: Vec<Vec<u8>>,
}

impl Default for TlsPolicy {
    fn default() -> TlsPolicy {
        TlsPolicy {
            client_cert_auth: false,
            allowed_cns: Vec::new(),
            allowed_hostnames: Vec::new(),
            verify_source: false,
            min_version: TlsVersion::Tls12,
            max_version: TlsVersion::Tls13,
            cipher_suites: Vec::new(),
            trust_any_server: false,
            strict_cas: Vec::new(),
            alpn: Vec::new(),
        }
    }
}

impl TlsPolicy {
    pub(crate) fn versions(&self) -> Result<Vec<&'static SupportedProtocolVersion>, Error> {
        let all = [
            (TlsVersion::Tls13, &rustls::version::TLS13),
            (TlsVersion::Tls12, &rustls::version::TLS12),
        ];
        let range = self.min_version..=self.max_version;
        let chosen: Vec<_> = all
            .into_iter()
            .filter(|(version, _)| range.contains(version))
            .map(|(_, supported)| supported)
            .collect();
        match chosen.is_empty() {
            true => Err(Error::Versions),
            false => Ok(chosen),
        }
    }

    /// The cryptography provider with the allowed cipher suites. As in Go, the given names restrict
    /// only TLS 1.2; the suites of TLS 1.3 are always allowed.
    pub(crate) fn provider(&self) -> Result<Arc<CryptoProvider>, Error> {
        let mut provider = aws_lc_rs::default_provider();
        if self.cipher_suites.is_empty() {
            return Ok(Arc::new(provider));
        }
        let mut allowed = Vec::new();
        for name in &self.cipher_suites {
            let known = CIPHER_SUITES.iter().find(|(known, _)| known == name);
            allowed.push(known.ok_or_else(|| Error::UnknownSuite(name.clone()))?.1);
        }
        provider
            .cipher_suites
            .retain(|suite| suite.tls13().is_some() || allowed.contains(&suite.suite()));
        let versions = self.versions()?;
        let usable = |suite: &rustls::SupportedCipherSuite| {
            versions
                .iter()
                .any(|version| version.version == suite.version().version)
        };
        match provider.cipher_suites.iter().any(usable) {
            true => Ok(Arc::new(provider)),
            false => Err(Error::NoSuite),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suites(policy: &TlsPolicy) -> Vec<rustls::CipherSuite> {
        let provider = policy.provider().unwrap();
        provider.cipher_suites.iter().map(|s| s.suite()).collect()
    }

    #[test]
    fn cipher_suites_are_selected_by_their_go_names() {
        let policy = TlsPolicy {
            cipher_suites: vec!["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256".into()],
            ..TlsPolicy::default()
        };
        let allowed = suites(&policy);
        assert!(allowed.contains(&rustls::CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256));
        assert!(!allowed.contains(&rustls::CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384));
        assert!(allowed.contains(&rustls::CipherSuite::TLS13_AES_128_GCM_SHA256));
        let unknown = TlsPolicy {
            cipher_suites: vec!["TLS_NULL".into()],
            ..TlsPolicy::default()
        };
        assert!(matches!(unknown.provider(), Err(Error::UnknownSuite(name)) if name == "TLS_NULL"));
    }

    #[test]
    fn unsupported_cipher_suites_are_ignored() {
        let policy = |suites: &[&str], max_version| TlsPolicy {
            cipher_suites: suites.iter().map(ToString::to_string).collect(),
            max_version,
            ..TlsPolicy::default()
        };
        let old = "TLS_RSA_WITH_AES_256_GCM_SHA384";
        let new = "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384";
        assert_eq!(
            (supports_cipher_suite(old), supports_cipher_suite(new)),
            (Some(false), Some(true))
        );
        assert_eq!(supports_cipher_suite("TLS_NULL"), None);
        assert_eq!(suites(&policy(&[old, new], TlsVersion::Tls12)).len(), 4);
        // The suites of TLS 1.3 remain.
        assert_eq!(suites(&policy(&[old], TlsVersion::Tls13)).len(), 3);
        let none = policy(&[old], TlsVersion::Tls12).provider();
        assert!(matches!(none, Err(Error::NoSuite)));
    }

    #[test]
    fn minimum_and_maximum_version_select_a_range() {
        let versions = |min, max| {
            let policy = TlsPolicy {
                min_version: min,
                max_version: max,
                ..TlsPolicy::default()
            };
            policy.versions().map(|versions| versions.len()).ok()
        };
        assert_eq!(versions(TlsVersion::Tls12, TlsVersion::Tls13), Some(2));
        assert_eq!(versions(TlsVersion::Tls13, TlsVersion::Tls13), Some(1));
        assert_eq!(versions(TlsVersion::Tls13, TlsVersion::Tls12), None);
    }
}
