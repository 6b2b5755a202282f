//! What reads and writes cost. The unit of work is a byte: 256 KiB take about a millisecond.

use crate::error::Error;

/// The memory of a key in the result of a read, without its text and its value.
pub const KEY_MEMORY: usize = 160;
const VISIT: u64 = 16;
const WRITE: u64 = 256;
const RECORD: u64 = 64;

/// The work to find this many keys in the index. `key_bytes` is the sum of their lengths.
pub fn of_visits(keys: u64, key_bytes: u64) -> u64 {
    keys * VISIT + key_bytes / 8
}

/// The work to put or delete this many keys. `bytes` is the sum of the lengths of keys and values.
pub fn of_writes(keys: u64, bytes: u64) -> u64 {
    keys * WRITE + bytes
}

/// The work to read a record with a value of this length.
pub fn of_record(value_bytes: usize) -> u64 {
    RECORD + value_bytes as u64
}

/// The memory of one response. A read asks before it allocates.
pub trait ReadMemory {
    /// # Errors
    /// [`Error::NoMemory`], which ends the read.
    fn take(&self, bytes: usize) -> Result<(), Error>;

    /// Reports keys and records that the read has visited, whether or not they are in the response.
    ///
    /// # Errors
    /// [`Error::NoMemory`], which ends the read.
    fn visit(&self, _work: u64) -> Result<(), Error> {
        Ok(())
    }

    fn taken(&self) -> usize;

    /// Gives back all but `bytes`.
    fn keep(&self, bytes: usize);
}

/// For reads whose size is limited in another way.
pub struct Uncounted;

impl ReadMemory for Uncounted {
    fn take(&self, _: usize) -> Result<(), Error> {
        Ok(())
    }

    fn taken(&self) -> usize {
        0
    }

    fn keep(&self, _: usize) {}
}

/// A normal batch has several copies of each key, so a long one needs the memory of this many short ones.
pub fn in_short_keys(key: &[u8]) -> u64 {
    1 + key.len() as u64 / 256
}
