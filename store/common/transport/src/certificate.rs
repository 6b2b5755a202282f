//! Reads certificates without verifying them.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aws_lc_rs::digest::{SHA256, digest};
use rustls::pki_types::CertificateDer;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::tls_files::read_bundle;

/// The fields of a certificate that the server uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// The last common name of the subject. etcd uses it as the user name.
    pub common_name: Option<String>,
    pub dns_names: Vec<String>,
    pub addresses: Vec<IpAddr>,
    pub not_after: SystemTime,
    pub lifetime: Duration,
    /// SHA-256 of the certificate's DER, in lower-case hexadecimal.
    pub fingerprint: String,
}

/// What a certificate on disk is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CertificateRole {
    /// Presented to clients that connect.
    Listening,
    /// Presented to servers that this member connects to.
    Dialling,
    /// A CA that this member trusts.
    Trusted,
}

impl CertificateRole {
    pub fn label(self) -> &'static str {
        match self {
            CertificateRole::Listening => "listening",
            CertificateRole::Dialling => "dialling",
            CertificateRole::Trusted => "trusted",
        }
    }
}

/// A certificate in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadedCertificate {
    pub role: CertificateRole,
    pub certificate: Certificate,
}

impl Certificate {
    pub const NOTICE_MIN: Duration = Duration::from_secs(7 * 24 * 3600);
    const NOTICE_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

    /// Tools renew a certificate before the last fifth of its lifetime.
    pub fn ends_soon(&self, now: SystemTime) -> bool {
        self.not_after < now + (self.lifetime / 5).clamp(Self::NOTICE_MIN, Self::NOTICE_MAX)
    }

    /// Of a client's files: its certificate, the first of its issuers to end, and the last to end of its CAs. It skips
    /// pipes, and files that the connection will report as invalid.
    pub fn of_client(files: &crate::ClientFiles) -> Vec<Certificate> {
        let read = |path: Option<&PathBuf>| {
            path.filter(|path| path.is_file())
                .and_then(|path| read_bundle(path).ok())
                .unwrap_or_default()
        };
        let chain = read(files.pair.as_ref().map(|(certificate, _)| certificate));
        let trusted = read(files.trusted_ca.as_ref());
        let last_ca = trusted
            .iter()
            .filter_map(Certificate::read)
            .max_by_key(|it| it.not_after);
        chain
            .iter()
            .take(1)
            .filter_map(Certificate::read)
            .chain(Certificate::first_issuer_to_end(&chain, &trusted))
            .chain(last_ca)
            .collect()
    }

    /// Follows the issuers of the first certificate by their names. Of several CAs with one name, the last to end counts.
    pub fn first_issuer_to_end(
        chain: &[CertificateDer<'_>],
        trusted: &[CertificateDer<'_>],
    ) -> Option<Certificate> {
        let parsed = Vec::from_iter(
            chain
                .iter()
                .chain(trusted)
                .filter_map(|der| Some((der, X509Certificate::from_der(der).ok()?.1))),
        );
        let path = std::iter::successors(parsed.first(), |(_, child)| {
            let named = parsed.iter().filter(|(_, it)| {
                it.subject() == child.issuer() && it.subject() != child.subject()
            });
            named.max_by_key(|(_, it)| it.validity().not_after)
        });
        path.take(parsed.len())
            .skip(1)
            .filter_map(|(der, _)| Certificate::read(der))
            .min_by_key(|it| it.not_after)
    }

    /// Returns `None` if the bytes are not a certificate.
    pub fn read(der: &CertificateDer<'_>) -> Option<Certificate> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let common_name = parsed
            .subject()
            .iter_common_name()
            .last()
            .and_then(|name| name.as_str().ok())
            .filter(|name| !name.is_empty())
            .map(str::to_owned);
        let (mut dns_names, mut addresses) = (Vec::new(), Vec::new());
        if let Ok(Some(names)) = parsed.subject_alternative_name() {
            for name in &names.value.general_names {
                match name {
                    GeneralName::DNSName(name) => dns_names.push((*name).to_owned()),
                    GeneralName::IPAddress(bytes) => addresses.extend(address(bytes)),
                    _ => {}
                }
            }
        }
        let seconds = parsed.validity().not_after.timestamp();
        let not_after = match u64::try_from(seconds) {
            Ok(seconds) => UNIX_EPOCH.checked_add(Duration::from_secs(seconds))?,
            Err(_) => UNIX_EPOCH,
        };
        let digest = digest(&SHA256, der);
        Some(Certificate {
            common_name,
            dns_names,
            addresses,
            not_after,
            lifetime: Duration::from_secs(
                seconds.abs_diff(parsed.validity().not_before.timestamp()),
            ),
            fingerprint: hex::encode(digest),
        })
    }
}

/// The `SubjectPublicKeyInfo` of a DER certificate, also in DER. `None` if the bytes are not a
/// certificate.
pub fn public_key_of(certificate: &[u8]) -> Option<Vec<u8>> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(parsed.public_key().raw.to_vec())
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(four) = <[u8; 4]>::try_from(bytes) {
        return Some(IpAddr::from(four));
    }
    <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from)
}
