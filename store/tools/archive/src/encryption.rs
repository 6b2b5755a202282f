//! Authenticated encryption of files, in pieces, so that a file of any size needs little memory.

use std::io::{Read, Write};
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;

const MAGIC: &[u8; 8] = b"MSTYENC1";
const ID_BYTES: usize = 8;
const SALT_BYTES: usize = 32;
const PIECE_BYTES: usize = 1 << 20;
const KEY_BYTES_MIN: usize = 32;
const KEY_BYTES_MAX: usize = 4096;

/// The key of an archive, or of backups. Each file has a key of its own, which is derived from this one.
#[derive(Clone)]
pub struct Key(hmac::Key);

impl Key {
    pub fn read(path: &Path) -> Result<Key> {
        let mut bytes = Vec::new();
        let read = mainstay_cli::stdio::open(path, "--encryption-key-file").and_then(|file| {
            Ok(file
                .take(KEY_BYTES_MAX as u64 + 1)
                .read_to_end(&mut bytes)?)
        });
        let key = read.and_then(|_| Key::new(&bytes));
        key.with_context(|| path.display().to_string())
    }

    /// Ignores what editors add: a byte order mark, and white space at both ends.
    pub fn new(bytes: &[u8]) -> Result<Key> {
        let key = bytes
            .strip_prefix("\u{feff}".as_bytes())
            .unwrap_or(bytes)
            .trim_ascii();
        ensure!(
            key.len() >= KEY_BYTES_MIN && bytes.len() <= KEY_BYTES_MAX,
            "a key has {KEY_BYTES_MIN} to {KEY_BYTES_MAX} characters; `head -c 32 /dev/urandom | base64` makes one"
        );
        Ok(Key(hmac::Key::new(hmac::HMAC_SHA256, key)))
    }

    /// Names the key without revealing it.
    pub fn id(&self) -> String {
        let tag = hmac::sign(&self.0, b"id");
        hex::encode(&tag.as_ref()[..ID_BYTES])
    }

    /// The name is part of the key, so one file cannot stand in for another.
    fn of_file(&self, name: &str, salt: &[u8]) -> Result<LessSafeKey> {
        let tag = hmac::sign(&self.0, &[b"file", salt, name.as_bytes()].concat());
        Ok(LessSafeKey::new(UnboundKey::new(
            &AES_256_GCM,
            tag.as_ref(),
        )?))
    }

    pub(crate) fn encrypt(
        &self,
        name: &str,
        mut from: impl Read,
        mut to: impl Write,
    ) -> Result<()> {
        let salt: [u8; SALT_BYTES] = rand::random();
        to.write_all(&[MAGIC, self.id().as_bytes(), &salt].concat())?;
        let key = self.of_file(name, &salt)?;
        for index in 0.. {
            let mut piece = read(&mut from, PIECE_BYTES)?;
            let is_last = piece.len() < PIECE_BYTES;
            key.seal_in_place_append_tag(nonce(index, is_last), Aad::empty(), &mut piece)?;
            to.write_all(&piece)?;
            if is_last {
                break;
            }
        }
        Ok(())
    }

    pub(crate) fn decrypt(
        &self,
        name: &str,
        mut from: impl Read,
        mut to: impl Write,
    ) -> Result<()> {
        ensure!(
            read(&mut from, MAGIC.len())? == MAGIC,
            "it is not encrypted, or is damaged"
        );
        let id = self.id();
        ensure!(
            read(&mut from, id.len())? == id.as_bytes(),
            "it has another key"
        );
        let key = self.of_file(name, &read(&mut from, SALT_BYTES)?)?;
        let full = PIECE_BYTES + AES_256_GCM.tag_len();
        for index in 0.. {
            let mut piece = read(&mut from, full)?;
            let is_last = piece.len() < full;
            let plain = key.open_in_place(nonce(index, is_last), Aad::empty(), &mut piece);
            to.write_all(plain.map_err(|_| anyhow!("it is damaged, cut off or renamed"))?)?;
            if is_last {
                break;
            }
        }
        Ok(())
    }
}

/// The id of the key with which a file is encrypted. `None` if it is not encrypted.
pub(crate) fn key_id(mut from: impl Read) -> std::io::Result<Option<String>> {
    if read(&mut from, MAGIC.len())? != MAGIC {
        return Ok(None);
    }
    let id = read(&mut from, 2 * ID_BYTES)?;
    Ok(Some(id.escape_ascii().to_string()))
}

/// Returns fewer bytes only at the end.
fn read(from: &mut impl Read, bytes: usize) -> std::io::Result<Vec<u8>> {
    let mut piece = Vec::new();
    from.take(bytes as u64).read_to_end(&mut piece)?;
    Ok(piece)
}

/// The last piece is marked, so that a file cannot end early.
fn nonce(index: u64, is_last: bool) -> Nonce {
    let mut nonce = [u8::from(is_last); NONCE_LEN];
    nonce[..8].copy_from_slice(&index.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "0123456789abcdef0123456789abcdef";

    fn decrypt(key: &str, name: &str, file: &[u8]) -> Result<Vec<u8>> {
        let mut plain = Vec::new();
        Key::new(key.as_bytes())?.decrypt(name, file, &mut plain)?;
        Ok(plain)
    }

    #[test]
    fn only_the_whole_file_opens_under_its_name_and_key() {
        for length in [0, 5, PIECE_BYTES, PIECE_BYTES + 1] {
            let (plain, mut file) = (vec![7; length], Vec::new());
            Key::new(TEXT.as_bytes())
                .unwrap()
                .encrypt("a", &plain[..], &mut file)
                .unwrap();
            let as_saved = format!("\u{feff}{TEXT}\r\n");
            assert!(decrypt(&as_saved, "a", &file).unwrap() == plain);
            assert!(decrypt(TEXT, "b", &file).is_err());
            assert!(decrypt(&TEXT.to_uppercase(), "a", &file).is_err());
            for cut in [1, 16, 17] {
                assert!(
                    decrypt(TEXT, "a", &file[..file.len() - cut]).is_err(),
                    "{length} {cut}"
                );
            }
        }
    }

    #[test]
    fn a_short_key_is_refused() {
        assert!(Key::new(b"secret\n").is_err());
    }
}
