//! A backup file with the encryption of an archive. All functions block.

use std::fs::File;
use std::io::{self, Seek as _, Write};

use anyhow::{Result, bail};
use mainstay_cli::progress;

use crate::{Key, encryption};

/// All backups are encrypted under this name, so that a person can rename a file.
const NAME: &str = "backup";

/// The id of the key that the backup needs. `None` if the backup is not encrypted. Leaves the file at its start.
pub fn key_id(mut backup: &File) -> io::Result<Option<String>> {
    backup.rewind()?;
    let id = encryption::key_id(backup)?;
    backup.rewind()?;
    Ok(id)
}

pub fn encrypt(mut backup: &File, key: &Key, to: impl Write) -> Result<()> {
    backup.rewind()?;
    let bar = progress::bytes("encrypting", backup.metadata()?.len());
    key.encrypt(NAME, bar.wrap_read(backup), to)
}

/// After an error, `to` can have the start of the backup.
pub fn decrypt(backup: &File, key: &Key, to: impl Write) -> Result<()> {
    match (key_id(backup)?, key.id()) {
        (None, _) => bail!("it is not encrypted"),
        (Some(needed), given) if needed != given => {
            bail!("wrong key: it needs the key with the id {needed}, not {given}")
        }
        _ => {
            let bar = progress::bytes("decrypting", backup.metadata()?.len());
            key.decrypt(NAME, bar.wrap_read(backup), to)
        }
    }
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    use super::*;

    /// `cluster.db` of `4f24a158-backup.tar.gz`, encrypted.
    const FROZEN: &str = "../../../tests/chaos/data/encrypted-backup.db";
    const FROZEN_KEY: &str = "the key of all frozen archives, which is no secret";
    const FROZEN_SHA256: &str = "365af7506f7b8596d7313ed96a2275e1478ce23eb784265deb3a7ab99c2304be";

    fn key(text: &str) -> Key {
        Key::new(text.as_bytes()).unwrap()
    }

    #[test]
    fn the_frozen_backup_opens_only_with_its_key() {
        let (file, mut plain) = (File::open(FROZEN).unwrap(), Vec::new());
        decrypt(&file, &key(FROZEN_KEY), &mut plain).unwrap();
        assert_eq!(hex::encode(Sha256::digest(&plain)), FROZEN_SHA256);
        let error = decrypt(&file, &key(&FROZEN_KEY.to_uppercase()), io::sink()).unwrap_err();
        let start = format!(
            "wrong key: it needs the key with the id {}",
            key(FROZEN_KEY).id()
        );
        assert!(error.to_string().starts_with(&start), "{error}");
    }
}
