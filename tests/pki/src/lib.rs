//! A certificate authority for tests. It issues valid certificates, and certificates that a server or
//! client must refuse. Do not use it to protect real data.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams,
    SerialNumber,
};
use time::{Duration, OffsetDateTime};

pub struct Authority(CertifiedIssuer<'static, KeyPair>);

/// The content of a certificate. By default it is valid for clients, and for servers on loopback.
#[derive(Clone, Debug)]
pub struct Leaf {
    pub serial: u64,
    pub common_name: String,
    /// The group of a Kubernetes user.
    pub organization: Option<String>,
    /// DNS names and addresses.
    pub names: Vec<String>,
    /// The validity period, relative to now.
    pub not_before: Duration,
    pub not_after: Duration,
    pub for_servers: bool,
    pub for_clients: bool,
}

impl Default for Leaf {
    fn default() -> Leaf {
        Leaf {
            serial: 7,
            common_name: "member".into(),
            organization: None,
            names: vec!["127.0.0.1".into(), "localhost".into()],
            not_before: Duration::days(-1),
            not_after: Duration::days(1),
            for_servers: true,
            for_clients: true,
        }
    }
}

/// The PEM files of a certificate and its key.
#[derive(Clone, Debug)]
pub struct CertFiles {
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl Authority {
    pub fn new(name: &str) -> Result<Authority> {
        Authority::valid_for(name, Duration::days(365))
    }

    /// An authority whose own certificate expires after `validity`.
    pub fn valid_for(name: &str, validity: Duration) -> Result<Authority> {
        let mut params = CertificateParams::new(Vec::new())?;
        let now = OffsetDateTime::now_utc();
        (params.not_before, params.not_after) = (now - Duration::days(2), now + validity);
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate()?;
        Ok(Authority(CertifiedIssuer::self_signed(params, key)?))
    }

    /// The certificate to trust, as PEM.
    pub fn pem(&self) -> String {
        self.0.pem()
    }

    /// A certificate and its key, as PEM.
    pub fn issue(&self, leaf: &Leaf) -> Result<(String, String)> {
        let mut params = CertificateParams::new(leaf.names.clone())?;
        params.serial_number = Some(SerialNumber::from(leaf.serial));
        let name = &mut params.distinguished_name;
        name.push(DnType::CommonName, &leaf.common_name);
        if let Some(organization) = &leaf.organization {
            name.push(DnType::OrganizationName, organization);
        }
        let now = OffsetDateTime::now_utc();
        (params.not_before, params.not_after) = (now + leaf.not_before, now + leaf.not_after);
        for (enabled, purpose) in [
            (leaf.for_servers, ExtendedKeyUsagePurpose::ServerAuth),
            (leaf.for_clients, ExtendedKeyUsagePurpose::ClientAuth),
        ] {
            if enabled {
                params.extended_key_usages.push(purpose);
            }
        }
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &self.0)?;
        Ok((certificate.pem(), key.serialize_pem()))
    }

    /// Issues a certificate into the files `NAME.crt` and `NAME.key` and replaces each atomically.
    pub fn write(&self, dir: &Path, name: &str, leaf: &Leaf) -> Result<CertFiles> {
        let files = CertFiles {
            cert: dir.join(format!("{name}.crt")),
            key: dir.join(format!("{name}.key")),
        };
        let (cert, key) = self.issue(leaf)?;
        write_atomically(&files.cert, &cert)?;
        write_atomically(&files.key, &key)?;
        Ok(files)
    }

    /// A certificate revocation list with these serial numbers, as PEM.
    pub fn revocation_list(&self, serials: &[u64]) -> Result<String> {
        let now = OffsetDateTime::now_utc();
        let entry = |serial: &u64| RevokedCertParams {
            serial_number: SerialNumber::from(*serial),
            revocation_time: now,
            reason_code: None,
            invalidity_date: None,
        };
        let params = CertificateRevocationListParams {
            this_update: now - Duration::hours(1),
            next_update: now + Duration::days(1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        Ok(params.signed_by(&self.0)?.pem()?)
    }
}

/// The TLS flags of a member, as in kubeadm's manifest. The member uses the certificate in `files`.
/// Clients and other members need a certificate that `ca` signed.
pub fn member_flags(ca: &Path, files: &CertFiles) -> Vec<String> {
    let (ca, cert, key) = (ca.display(), files.cert.display(), files.key.display());
    let mut flags = Vec::new();
    for prefix in ["", "peer-"] {
        flags.push(format!("--{prefix}cert-file={cert}"));
        flags.push(format!("--{prefix}key-file={key}"));
        flags.push(format!("--{prefix}trusted-ca-file={ca}"));
        flags.push(format!("--{prefix}client-cert-auth=true"));
    }
    flags
}

/// Replaces a file with a rename, so that a reader gets either the old text or the complete new one.
pub fn write_atomically(path: &Path, text: &str) -> Result<()> {
    let temporary_path = path.with_extension("new");
    let write = || {
        fs::write(&temporary_path, text)?;
        fs::rename(&temporary_path, path)
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}
