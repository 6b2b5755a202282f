//! `mainstay snapshot decrypt`: turns an encrypted backup into a file that etcd and the other commands read.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::Args;
use mainstay_archive::{Key, encrypted_backup};

use crate::commands::backup_file::{NewBackup, open_as_stored};

#[derive(Debug, Args)]
pub struct Arguments {
    /// The encrypted backup: a file, a URL, or `-`.
    file: PathBuf,
    /// The decrypted backup: a file, a URL, or `-`.
    to: PathBuf,
    /// A file with the key, or `-`.
    #[arg(long, value_name = "FILE")]
    encryption_key_file: PathBuf,
}

pub fn run(arguments: &Arguments) -> Result<()> {
    let key = Key::read(&arguments.encryption_key_file)?;
    let encrypted = open_as_stored(&arguments.file)?;
    let backup = NewBackup::create(&arguments.to)?;
    encrypted_backup::decrypt(&encrypted, &key, backup.file())
        .with_context(|| format!("cannot decrypt {}", arguments.file.display()))?;
    backup.file().sync_all()?;
    backup.finish("")
}
