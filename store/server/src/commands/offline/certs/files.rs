//! Writes the certificates and keys of one directory.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::Path;

use anyhow::{Context as _, Result};
use mainstay_transport::issue::CertificateWithKey;
use zeroize::Zeroizing;

use crate::data_dir::{MODE, parent, sync};

const KEY_MODE: u32 = 0o600;
const CERTIFICATE_MODE: u32 = 0o644;

/// Names, contents and modes.
#[derive(Default)]
pub struct Files(Vec<(String, Zeroizing<String>, u32)>);

impl Files {
    pub fn add_certificate(&mut self, name: &str, pem: &str) {
        self.0.push((
            format!("{name}.crt"),
            pem.to_owned().into(),
            CERTIFICATE_MODE,
        ));
    }

    pub fn add_pair(&mut self, name: &str, pair: &CertificateWithKey) {
        self.add_certificate(name, &pair.certificate);
        self.0
            .push((format!("{name}.key"), pair.key.clone().into(), KEY_MODE));
    }

    /// A new directory appears only when it is complete. In an existing one, other files stay.
    pub fn write(&self, dir: &Path) -> Result<()> {
        self.write_and_rename(dir)
            .with_context(|| format!("cannot write {}", dir.display()))?;
        sync(dir)?;
        sync(parent(dir))?;
        let names: Vec<&str> = self.0.iter().map(|(name, ..)| name.as_str()).collect();
        Ok(writeln!(
            io::stdout(),
            "{}: {}",
            dir.display(),
            names.join(" ")
        )?)
    }

    fn write_and_rename(&self, dir: &Path) -> io::Result<()> {
        create_private(parent(dir))?;
        let temporary = tempfile::Builder::new()
            .permissions(Permissions::from_mode(MODE))
            .tempdir_in(parent(dir))?;
        for (name, content, mode) in &self.0 {
            let mut file = File::create_new(temporary.path().join(name))?;
            file.set_permissions(Permissions::from_mode(*mode))?;
            file.write_all(content.as_bytes())?;
            file.sync_all()?;
        }
        if !dir.exists() {
            return fs::rename(temporary.path(), dir);
        }
        let mut names = self.0.iter().map(|(name, ..)| name);
        names.try_for_each(|name| fs::rename(temporary.path().join(name), dir.join(name)))
    }
}

/// Creates the directory, and waits until no other `mainstay certs` uses it.
pub fn lock(dir: &Path) -> Result<File> {
    let lock = create_private(dir).and_then(|()| File::open(dir));
    let lock = lock.and_then(|file| file.lock().map(|()| file));
    lock.with_context(|| format!("cannot use {}", dir.display()))
}

fn create_private(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(MODE).create(dir)
}
