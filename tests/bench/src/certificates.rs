//! Certificates for the TLS workloads.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use mainstay_client::TlsFiles;
use mainstay_pki::{Authority, CertFiles, Leaf, write_atomically};

/// A certificate authority, one certificate for all members, and one for the client.
pub struct Certificates {
    ca: PathBuf,
    member: CertFiles,
    client: CertFiles,
}

impl Certificates {
    pub fn new(folder: &Path) -> Result<Certificates> {
        let dir = folder.join("tls");
        fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let authority = Authority::new("bench")?;
        let ca = dir.join("ca.crt");
        write_atomically(&ca, &authority.pem())?;
        let member = authority.write(&dir, "member", &Leaf::default())?;
        let client = authority.write(&dir, "client", &Leaf::default())?;
        Ok(Certificates { ca, member, client })
    }

    pub fn member_flags(&self) -> Vec<String> {
        mainstay_pki::member_flags(&self.ca, &self.member)
    }

    pub fn client_files(&self) -> TlsFiles {
        TlsFiles {
            trusted_ca: Some(self.ca.clone()),
            pair: Some((self.client.cert.clone(), self.client.key.clone())),
            skip_verify: false,
        }
    }

    /// Flags for `benchmark` and `etcdctl`.
    pub fn client_flags(&self) -> Vec<String> {
        vec![
            format!("--cacert={}", self.ca.display()),
            format!("--cert={}", self.client.cert.display()),
            format!("--key={}", self.client.key.display()),
        ]
    }
}
