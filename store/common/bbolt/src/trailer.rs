//! The checksum at the end of a backup: the SHA-256 of everything before it.
//!
//! The length of a database is a multiple of the sector size. So a file has a checksum if it is 32
//! bytes longer than such a multiple (etcd's rule).

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;

use aws_lc_rs::digest::{Context, SHA256};

use crate::Error;

/// Length of the checksum in bytes.
pub const BYTES: u64 = 32;
const SECTOR_BYTES: u64 = 512;
/// Bytes read at a time.
const READ_BYTES: usize = 256 * 1024;

/// Computes the SHA-256 of bytes while they are written.
/// On processors without instructions for SHA, this library is much faster than the crate `sha2`.
#[derive(Clone)]
pub struct Hasher(Context);

impl Default for Hasher {
    fn default() -> Hasher {
        Hasher(Context::new(&SHA256))
    }
}

impl Hasher {
    pub fn add(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub fn finish(self) -> [u8; BYTES as usize] {
        let mut sum = [0; BYTES as usize];
        sum.copy_from_slice(self.0.finish().as_ref());
        sum
    }
}

/// Whether a file of this length ends with a checksum.
pub fn has_checksum(file_bytes: u64) -> bool {
    file_bytes % SECTOR_BYTES == BYTES
}

/// Length of the database in a file of this length.
pub fn database_bytes(file_bytes: u64) -> u64 {
    match has_checksum(file_bytes) {
        true => file_bytes - BYTES,
        false => file_bytes,
    }
}

/// Reads the whole file and verifies the checksum at its end.
///
/// Returns [`Error::NoChecksum`] if the file has no checksum, and [`Error::Checksum`] if the checksum is wrong.
pub fn verify(file: &File) -> Result<(), Error> {
    verify_with_progress(file, &|_| {})
}

/// Like [`verify`]. Calls `progress` with the length of each part that it has read.
pub fn verify_with_progress(file: &File, progress: &dyn Fn(u64)) -> Result<(), Error> {
    let bytes = file.metadata()?.len();
    if !has_checksum(bytes) {
        return Err(Error::NoChecksum);
    }
    let mut expected = [0; BYTES as usize];
    file.read_exact_at(&mut expected, database_bytes(bytes))?;
    let found = sum(file, database_bytes(bytes), progress)?;
    if found != expected {
        return Err(Error::Checksum {
            expected: hex::encode(expected),
            found: hex::encode(found),
        });
    }
    Ok(())
}

/// Adds the checksum to a database file that has none.
pub fn append_in_place(file: &File) -> Result<(), Error> {
    let bytes = file.metadata()?.len();
    Ok(file.write_all_at(&sum(file, bytes, &|_| {})?, bytes)?)
}

/// SHA-256 of the first `length` bytes of a file.
fn sum(file: &File, length: u64, progress: &dyn Fn(u64)) -> Result<[u8; BYTES as usize], Error> {
    let mut hasher = Hasher::default();
    let mut buffer = vec![0; READ_BYTES];
    let mut at = 0;
    while at < length {
        let want = (length - at).min(READ_BYTES as u64);
        let part = buffer.get_mut(..usize::try_from(want).unwrap_or(READ_BYTES));
        let part = part.unwrap_or_default();
        file.read_exact_at(part, at)?;
        hasher.add(part);
        at += want;
        progress(want);
    }
    Ok(hasher.finish())
}

/// Copies a database and appends the checksum.
pub fn append(from: &mut impl Read, to: &mut impl Write) -> io::Result<()> {
    let mut hasher = Hasher::default();
    let mut buffer = vec![0; READ_BYTES];
    loop {
        let read = from.read(&mut buffer)?;
        let Some(part) = buffer.get(..read).filter(|part| !part.is_empty()) else {
            break;
        };
        hasher.add(part);
        to.write_all(part)?;
    }
    to.write_all(&hasher.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(bytes: &[u8]) -> File {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(bytes).unwrap();
        file
    }

    #[test]
    fn a_checksum_is_detected_by_the_file_length_and_verified() {
        let database = vec![7; 4096];
        let mut whole = Vec::new();
        append(&mut database.as_slice(), &mut whole).unwrap();
        assert_eq!(whole.len(), 4096 + 32);
        verify(&file(&whole)).unwrap();
        assert!(matches!(verify(&file(&database)), Err(Error::NoChecksum)));
        assert!(matches!(
            verify(&file(&whole[..4000])),
            Err(Error::NoChecksum)
        ));
        for at in [0, 4095, 4096, 4127] {
            let mut flipped = whole.clone();
            flipped[at] ^= 0x10;
            assert!(matches!(
                verify(&file(&flipped)),
                Err(Error::Checksum { .. })
            ));
        }
    }
}
