//! `mainstay snapshot decrypt`: turns an encrypted backup into a file that etcd and the other commands read.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;
use mainstay_archive::{Key, encrypted_backup};
use mainstay_snapshot::bbolt::{Form, Output};

use crate::commands::backup_file::{NewBackup, open_as_stored};

#[derive(Debug, Args)]
pub struct Arguments {
    /// The encrypted backup: a file, a URL, or `-`.
    file: PathBuf,
    /// The decrypted backup: a file, a URL, or `-`. It is compressed only if its name ends in `.zst`.
    to: PathBuf,
    /// A file with the key, or `-`.
    #[arg(long, value_name = "FILE")]
    encryption_key_file: PathBuf,
}

pub fn run(arguments: &Arguments) -> Result<()> {
    let key = Key::read(&arguments.encryption_key_file)?;
    let encrypted = open_as_stored(&arguments.file)?;
    let decrypted = NewBackup::create(&arguments.to)?;
    encrypted_backup::decrypt(&encrypted, &key, decrypted.file())
        .with_context(|| format!("cannot decrypt {}", arguments.file.display()))?;
    let backup = match Form::of_file(decrypted.file())? == decrypted.form() {
        true => decrypted,
        false => convert(decrypted, &arguments.to)?,
    };
    backup.file().sync_all()?;
    backup.finish("")
}

fn convert(other_form: NewBackup, to: &Path) -> Result<NewBackup> {
    let backup = NewBackup::create(to)?;
    let mut output = Output::new(backup.file(), backup.form())?;
    mainstay_connect::backup::unpack(other_form.file(), &mut output)?;
    output.finish()?;
    Ok(backup)
}
