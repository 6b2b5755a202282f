//! The checksum at the end of a backup: the SHA-256 of everything before it.
//!
//! The length of a database is a multiple of the sector size. So a file has a checksum if it is 32
//! bytes longer than such a multiple (etcd's rule). The lengths and the checksum are those of the unpacked file.

use std::fs::File;
use std::io;

use aws_lc_rs::digest::{Context, SHA256};

use crate::{Error, Input};

/// Length of the checksum in bytes.
pub const BYTES: u64 = 32;
const SECTOR_BYTES: u64 = 512;

pub type Checksum = [u8; BYTES as usize];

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

    pub fn finish(self) -> Checksum {
        let mut sum = Checksum::default();
        sum.copy_from_slice(self.0.finish().as_ref());
        sum
    }
}

impl io::Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.add(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether a file of this length ends with a checksum.
pub fn has_checksum(file_bytes: u64) -> bool {
    file_bytes % SECTOR_BYTES == BYTES
}

/// Length of the database in a file of this length.
pub(crate) fn database_bytes(file_bytes: u64) -> u64 {
    match has_checksum(file_bytes) {
        true => file_bytes - BYTES,
        false => file_bytes,
    }
}

/// The checksum that a file claims. Returns [`Error::NoChecksum`] if the file has none.
pub fn read(input: &Input) -> Result<Checksum, Error> {
    if !has_checksum(input.bytes()) {
        return Err(Error::NoChecksum);
    }
    let mut checksum = Checksum::default();
    input.read_exact_at(&mut checksum, database_bytes(input.bytes()))?;
    Ok(checksum)
}

/// Reads the whole file and verifies the checksum at its end.
///
/// Returns [`Error::NoChecksum`] if the file has no checksum, and [`Error::Checksum`] if the checksum is wrong.
pub fn verify(file: &File) -> Result<(), Error> {
    verify_with_progress(&Input::open(file)?, &|_| {})
}

/// Like [`verify`]. Calls `progress` with the length of each part that it has read.
pub fn verify_with_progress(input: &Input, progress: &dyn Fn(u64)) -> Result<(), Error> {
    let expected = read(input)?;
    let found = sum(input, progress)?;
    if found != expected {
        return Err(Error::Checksum {
            expected: hex::encode(expected),
            found: hex::encode(found),
        });
    }
    Ok(())
}

/// The SHA-256 of the database.
pub(crate) fn sum(input: &Input, mut progress: impl FnMut(u64)) -> Result<Checksum, Error> {
    let mut hasher = Hasher::default();
    input.read_parts(database_bytes(input.bytes()), |part| {
        hasher.add(part);
        progress(part.len() as u64);
        Ok(())
    })?;
    Ok(hasher.finish())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn file(bytes: &[u8]) -> File {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(bytes).unwrap();
        file
    }

    #[test]
    fn a_checksum_is_detected_by_the_file_length_and_verified() {
        let database = vec![7; 4096];
        let mut hasher = Hasher::default();
        hasher.add(&database);
        let whole = [&database[..], &hasher.finish()].concat();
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
