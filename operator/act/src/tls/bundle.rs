//! Reads certificates from PEM texts and joins them into bundles.

use std::time::SystemTime;

use mainstay_transport::Certificate;
use pem::{EncodeConfig, LineEnding, Pem};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The fields of a certificate that the operator uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    /// SHA-256 of the DER form in lower-case hexadecimal, as in the metrics of members.
    pub fingerprint: String,
    pub not_after: SystemTime,
    pub common_name: String,
    /// DNS names and IP addresses, sorted.
    pub names: Vec<String>,
}

/// The certificates of a PEM text, in order. Invalid ones are skipped.
pub fn read_certificates(pem: &[u8]) -> Vec<CertificateInfo> {
    let ders = CertificateDer::pem_slice_iter(pem).filter_map(Result::ok);
    let certificates = ders.filter_map(|der| Certificate::read(&der));
    certificates
        .map(|certificate| {
            let addresses = certificate.addresses.iter().map(ToString::to_string);
            let mut names = certificate.dns_names.to_vec();
            names.extend(addresses);
            names.sort();
            CertificateInfo {
                fingerprint: certificate.fingerprint,
                not_after: certificate.not_after,
                common_name: certificate.common_name.unwrap_or_default(),
                names,
            }
        })
        .collect()
}

/// Whether the first certificate in `authority` has signed the first certificate in `leaf`. Both arguments are PEM texts.
pub fn is_signed_by(leaf: &[u8], authority: &[u8]) -> bool {
    let first_der = |pem: &[u8]| {
        let mut ders = CertificateDer::pem_slice_iter(pem);
        ders.next().and_then(Result::ok)
    };
    let (Some(leaf), Some(authority)) = (first_der(leaf), first_der(authority)) else {
        return false;
    };
    let (Ok((_, leaf)), Ok((_, authority))) = (
        X509Certificate::from_der(&leaf),
        X509Certificate::from_der(&authority),
    ) else {
        return false;
    };
    leaf.issuer() == authority.subject()
        && leaf.verify_signature(Some(authority.public_key())).is_ok()
}

/// Joins PEM texts. Each certificate appears once. Malformed blocks are skipped, as members skip them.
pub fn bundle(parts: &[&str]) -> String {
    let mut blocks = Vec::new();
    for part in parts {
        // A block must begin a line, also after a byte order mark or a file without a last line end.
        let text = part.replace("-----BEGIN", "\n-----BEGIN");
        for der in CertificateDer::pem_slice_iter(text.as_bytes()).filter_map(Result::ok) {
            let block = Pem::new("CERTIFICATE", der.to_vec());
            if !blocks.contains(&block) {
                blocks.push(block);
            }
        }
    }
    let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
    blocks
        .iter()
        .map(|it| pem::encode_config(it, config))
        .collect()
}
