//! Finds the last write of each key with a fixed amount of memory for the keys.
//!
//! When the keys no longer fit, a hash divides the writes among temporary files. All writes of a key are in one file, in their
//! order. Each file is then treated in the same way.

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::path::Path;

use anyhow::{Context as _, Result};

use crate::files::temporary;

/// The memory for keys.
const MEMORY_BYTES: usize = 16 << 20;
/// What an entry of the map needs besides its key.
const ENTRY_BYTES: usize = 96;
const PARTS: usize = 64;
/// In a file, this number marks a delete.
const DELETE: u64 = u64::MAX;
const FAILURE: &str = "cannot write a temporary file";

#[derive(Clone, Copy)]
pub struct Put {
    /// Its place among all writes.
    pub number: u64,
    pub lease: i64,
}

/// The puts that no later write has replaced or deleted.
#[derive(Default)]
pub struct Survivors {
    /// One bit for each write.
    bits: Vec<u8>,
    pub count: usize,
    pub leases: BTreeSet<i64>,
}

impl Survivors {
    pub fn contains(&self, number: u64) -> bool {
        let byte = self.bits.get((number / 8) as usize);
        byte.is_some_and(|byte| byte & 1 << (number % 8) != 0)
    }

    fn add(&mut self, put: Put) {
        let index = (put.number / 8) as usize;
        self.bits.resize(self.bits.len().max(index + 1), 0);
        self.bits[index] |= 1 << (put.number % 8);
        self.count += 1;
        self.leases.insert(put.lease);
    }
}

pub struct LastWrites<'a> {
    scratch: &'a Path,
    bytes_max: usize,
    bytes: usize,
    puts: HashMap<Box<[u8]>, Put>,
    /// Empty as long as the keys fit into `puts`.
    parts: Vec<BufWriter<File>>,
    /// Each level has its own, or all keys of a part would stay together.
    hasher: RandomState,
}

impl<'a> LastWrites<'a> {
    pub fn new(scratch: &'a Path) -> LastWrites<'a> {
        LastWrites::with_limit(scratch, MEMORY_BYTES)
    }

    fn with_limit(scratch: &'a Path, bytes_max: usize) -> LastWrites<'a> {
        LastWrites {
            scratch,
            bytes_max,
            bytes: 0,
            puts: HashMap::new(),
            parts: Vec::new(),
            hasher: RandomState::new(),
        }
    }

    /// `None` is a delete.
    pub fn add(&mut self, key: &[u8], put: Option<Put>) -> Result<()> {
        if !self.parts.is_empty() {
            return self.write(key, put).context(FAILURE);
        }
        match (put, self.puts.get_mut(key)) {
            (Some(put), Some(known)) => *known = put,
            (Some(put), None) => {
                self.puts.insert(key.into(), put);
                self.bytes += ENTRY_BYTES + key.len();
            }
            (None, Some(_)) => {
                self.puts.remove(key);
                self.bytes -= ENTRY_BYTES + key.len();
            }
            (None, None) => {}
        }
        if self.bytes > self.bytes_max && self.puts.len() > 1 {
            for _ in 0..PARTS {
                self.parts.push(BufWriter::new(temporary(self.scratch)?));
            }
            for (key, put) in std::mem::take(&mut self.puts) {
                self.add(&key, Some(put))?;
            }
        }
        Ok(())
    }

    fn write(&mut self, key: &[u8], put: Option<Put>) -> Result<()> {
        let part = &mut self.parts[self.hasher.hash_one(key) as usize % PARTS];
        let (number, lease) = put.map_or((DELETE, 0), |put| (put.number, put.lease));
        let header = [key.len() as u64, number, lease.cast_unsigned()];
        part.write_all(header.map(u64::to_le_bytes).as_flattened())?;
        Ok(part.write_all(key)?)
    }

    pub fn finish(self) -> Result<Survivors> {
        let mut survivors = Survivors::default();
        self.collect(&mut survivors)?;
        Ok(survivors)
    }

    fn collect(self, survivors: &mut Survivors) -> Result<()> {
        self.puts.into_values().for_each(|put| survivors.add(put));
        for part in self.parts {
            let flushed = part.into_inner().map_err(|error| error.into_error());
            let mut of_part = LastWrites::with_limit(self.scratch, self.bytes_max);
            of_part.add_all(flushed.context(FAILURE)?)?;
            of_part.collect(survivors)?;
        }
        Ok(())
    }

    fn add_all(&mut self, mut part: File) -> Result<()> {
        part.rewind()?;
        let mut reader = BufReader::new(part);
        let mut key = Vec::new();
        while !reader.fill_buf()?.is_empty() {
            let mut header = [[0; size_of::<u64>()]; 3];
            reader.read_exact(header.as_flattened_mut())?;
            let [key_bytes, number, lease] = header.map(u64::from_le_bytes);
            key.resize(key_bytes.try_into()?, 0);
            reader.read_exact(&mut key)?;
            let lease = lease.cast_signed();
            self.add(&key, (number != DELETE).then_some(Put { number, lease }))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn the_result_does_not_depend_on_the_memory() {
        const WRITES: u64 = 3000;
        let scratch = tempfile::tempdir().unwrap();
        // Without files, with one level of them, with two, and with less memory than one key needs.
        for (bytes_max, keys) in [(MEMORY_BYTES, 500), (5000, 500), (1000, 700), (1, 6)] {
            let mut random = StdRng::seed_from_u64(keys);
            let mut found = LastWrites::with_limit(scratch.path(), bytes_max);
            let mut expected = HashMap::new();
            for number in 0..WRITES {
                let key = random.random_range(0..keys).to_string();
                let lease = random.random_range(-50..5000);
                let put = random.random_bool(0.7).then_some(Put { number, lease });
                found.add(key.as_bytes(), put).unwrap();
                assert!(found.bytes <= bytes_max || found.puts.len() <= 1);
                expected.insert(key, put);
            }
            assert_eq!(found.parts.is_empty(), bytes_max == MEMORY_BYTES);
            let found = found.finish().unwrap();
            let expected = Vec::from_iter(expected.into_values().flatten());
            let numbers = BTreeSet::from_iter((0..WRITES).filter(|it| found.contains(*it)));
            assert_eq!(numbers, expected.iter().map(|put| put.number).collect());
            assert_eq!(found.leases, expected.iter().map(|put| put.lease).collect());
            assert_eq!(found.count, expected.len());
        }
    }
}
