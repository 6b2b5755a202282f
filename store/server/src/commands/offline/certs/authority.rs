//! The two CAs in the directory `ca`: one for the port of the clients, one for that between members.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use mainstay_transport::issue::{
    CertificateRequest, CertificateWithKey, ca_expiry, issue_leaf, new_ca,
};
use time::{Duration, OffsetDateTime};

use super::files::Files;

/// The names of the files, and the common names.
const AUTHORITIES: [(&str, &str); 2] = [("ca", "Mainstay CA"), ("peer-ca", "Mainstay peer CA")];
const LIFETIME_MIN: Duration = Duration::days(3650);
const FILE_BYTES_MAX: u64 = 1 << 20;

pub struct Authority {
    /// The name of its files, without the extension.
    pub name: &'static str,
    pair: CertificateWithKey,
    expiry: OffsetDateTime,
}

pub fn open_or_create(dir: &Path, lifetime: Duration, now: SystemTime) -> Result<[Authority; 2]> {
    let ca_dir = dir.join("ca");
    if !ca_dir.exists() {
        // New CAs would sign certificates that the existing members and clients do not trust.
        ensure!(
            !dir.join("members").exists() && !dir.join("clients").exists(),
            "{} has certificates but no CAs; copy the directory `ca` back, or choose another --dir",
            dir.display()
        );
        let mut files = Files::default();
        for (name, common_name) in AUTHORITIES {
            files.add_pair(name, &new_ca(common_name, lifetime.max(LIFETIME_MIN), now)?);
        }
        files.write(&ca_dir)?;
    }
    let [ca, peer_ca] = AUTHORITIES.map(|(name, _)| Authority::open(&ca_dir, name, now));
    Ok([ca?, peer_ca?])
}

impl Authority {
    fn open(dir: &Path, name: &'static str, now: SystemTime) -> Result<Authority> {
        let path = dir.join(format!("{name}.crt"));
        let pair = CertificateWithKey {
            certificate: read(&path)?,
            key: read(&path.with_extension("key"))?,
        };
        let expiry = ca_expiry(&pair).with_context(|| path.display().to_string())?;
        ensure!(
            expiry > now,
            "{} expired on {}; create new CAs with another --dir",
            path.display(),
            expiry.date()
        );
        Ok(Authority { name, pair, expiry })
    }

    pub fn certificate(&self) -> &str {
        &self.pair.certificate
    }

    pub fn issue(
        &self,
        mut request: CertificateRequest,
        now: SystemTime,
    ) -> Result<CertificateWithKey> {
        let remaining = self.expiry - OffsetDateTime::from(now);
        if request.lifetime > remaining + Duration::DAY {
            let (ca, date) = (self.name, self.expiry.date());
            let name = match request.common_name.as_str() {
                "" => "a nameless client",
                name => name,
            };
            eprintln!(
                "warning: the certificate of {name} expires on {date}, together with {ca}.crt"
            );
        }
        request.lifetime = request.lifetime.min(remaining);
        Ok(issue_leaf(&self.pair, &request, now)?)
    }
}

fn read(path: &Path) -> Result<String> {
    let mut text = String::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text))
        .with_context(|| format!("cannot read {}", path.display()))?;
    // Editors add a byte order mark.
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}
