//! The key with which the backups in a bucket are encrypted, like the archive beside them.

use std::fs::File;
use std::path::Path;

use anyhow::Result;
use mainstay_archive::Key;

use crate::commands::backup_file;

const VARIABLE: &str = "MAINSTAY_ENCRYPTION_KEY_FILE";

/// `None` if the release has no key, or no bucket.
pub fn read() -> Result<Option<Key>> {
    let file = std::env::var_os(VARIABLE);
    file.map(|file| Key::read(Path::new(&file))).transpose()
}

/// Opens a backup, and decrypts it if that is needed.
pub fn open(path: &Path) -> Result<File> {
    backup_file::open_with_key(path, read()?.as_ref())
}
