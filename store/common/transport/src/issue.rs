//! Creates CAs and certificates. They use ECDSA with P-256, which is fast and which all TLS libraries support.

use std::time::SystemTime;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData,
};
use time::{Duration, OffsetDateTime};

/// Why a certificate cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot create a certificate: {0}")]
    Make(#[from] rcgen::Error),
    #[error("{0}")]
    InvalidCa(&'static str),
}

/// Certificates are already valid this long before their creation, because the clocks of nodes differ.
const SKEW: Duration = Duration::hours(1);

/// A certificate and its private key, in PEM.
#[derive(Clone)]
pub struct CertificateWithKey {
    pub certificate: String,
    pub key: String,
}

impl std::fmt::Debug for CertificateWithKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CertificateWithKey")
    }
}

/// The use of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A server certificate of a member. Members also use it as a client certificate.
    Member,
    /// A server certificate that no client can use.
    Server,
    /// A client certificate.
    Client,
}

/// The content of a new certificate.
#[derive(Clone, Debug)]
pub struct CertificateRequest {
    /// In a client certificate this is the name of the user, as in etcd. It may be empty.
    pub common_name: String,
    /// DNS names and IP addresses.
    pub names: Vec<String>,
    pub purpose: Purpose,
    /// How long the certificate is valid, from now on.
    pub lifetime: Duration,
}

/// Creates a self-signed CA.
pub fn new_ca(
    common_name: &str,
    lifetime: Duration,
    now: SystemTime,
) -> Result<CertificateWithKey, Error> {
    let mut params = CertificateParams::new(Vec::new())?;
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![
        KeyUsagePurpose::DigitalSignature,
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::CrlSign,
    ];
    set_validity(&mut params, now, lifetime);
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let certificate = params.self_signed(&key)?;
    Ok(CertificateWithKey {
        certificate: certificate.pem(),
        key: key.serialize_pem(),
    })
}

/// Creates a certificate with a new key, signed by `ca`.
pub fn issue_leaf(
    ca: &CertificateWithKey,
    request: &CertificateRequest,
    now: SystemTime,
) -> Result<CertificateWithKey, Error> {
    let mut params = CertificateParams::new(request.names.clone())?;
    params.distinguished_name = DistinguishedName::new();
    if !request.common_name.is_empty() {
        let name = &mut params.distinguished_name;
        name.push(DnType::CommonName, &request.common_name);
    }
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![
        KeyUsagePurpose::DigitalSignature,
        KeyUsagePurpose::KeyEncipherment,
    ];
    params.extended_key_usages = match request.purpose {
        Purpose::Member => vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ],
        Purpose::Server => vec![ExtendedKeyUsagePurpose::ServerAuth],
        Purpose::Client => vec![ExtendedKeyUsagePurpose::ClientAuth],
    };
    set_validity(&mut params, now, request.lifetime);
    let signer = KeyPair::from_pem(&ca.key)?;
    let issuer = Issuer::from_ca_cert_pem(&ca.certificate, signer)?;
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let certificate = params.signed_by(&key, &issuer)?;
    Ok(CertificateWithKey {
        certificate: certificate.pem(),
        key: key.serialize_pem(),
    })
}

/// When a CA expires. Fails if the certificate and key cannot sign other certificates.
pub fn ca_expiry(ca: &CertificateWithKey) -> Result<OffsetDateTime, Error> {
    let unreadable = || Error::InvalidCa("this is not a certificate in PEM format");
    let pem = x509_parser::pem::parse_x509_pem(ca.certificate.as_bytes());
    let (_, pem) = pem.map_err(|_| unreadable())?;
    let certificate = pem.parse_x509().map_err(|_| unreadable())?;
    if !certificate.is_ca() {
        return Err(Error::InvalidCa("the certificate is not that of a CA"));
    }
    let key = KeyPair::from_pem(&ca.key)
        .map_err(|_| Error::InvalidCa("its key is not an unencrypted key in PEM format"))?;
    if key.der_bytes() != certificate.public_key().subject_public_key.as_ref() {
        return Err(Error::InvalidCa("the certificate belongs to another key"));
    }
    Ok(certificate.validity().not_after.to_datetime())
}

/// The host names and IP addresses in a PEM certificate. `None` if the text is no certificate.
pub fn hosts_of(certificate: &str) -> Option<Vec<String>> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(certificate.as_bytes()).ok()?;
    let certificate = crate::Certificate::read(&pem.contents.into())?;
    let addresses = certificate.addresses.iter().map(ToString::to_string);
    Some(addresses.chain(certificate.dns_names).collect())
}

fn set_validity(params: &mut CertificateParams, now: SystemTime, lifetime: Duration) {
    let now = OffsetDateTime::from(now);
    params.not_before = now - SKEW;
    params.not_after = now + lifetime;
}
