//! What a list takes from the index.

use bytes::Bytes;
use prost::{Message, encoding, length_delimiter_len};

use super::ListFormat;
use crate::{
    error::Error,
    format::revision::Revision,
    read::{reader::Hit, selection::Item},
    work::ReadMemory,
};

/// With a `Revision` as a field, this would need half as much again.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    main: i64,
    sub: u32,
    pub encoded_bytes: u32,
}

impl Item for Entry {}

impl Item for () {}

impl Entry {
    pub fn new(hit: &Hit, keys_only: bool) -> Entry {
        let of_value = match hit.latest.value_len as usize {
            length if length > 0 && !keys_only => field_bytes(length),
            _ => 0,
        };
        let kv = hit.latest.keys_only_kv(hit.key.clone());
        Entry {
            main: hit.latest.main,
            sub: hit.latest.sub,
            encoded_bytes: field_bytes(kv.encoded_len() + of_value) as u32,
        }
    }

    pub fn revision(&self) -> Revision {
        Revision::new(self.main, self.sub)
    }
}

fn field_bytes(content_bytes: usize) -> usize {
    1 + length_delimiter_len(content_bytes) + content_bytes
}

/// Consecutive entries in the order of keys. Without values, the index has all that a record needs.
pub(super) struct Chunk {
    format: ListFormat,
    pub encodes_keys: bool,
    pub entries: Vec<Entry>,
    pub encoded: Vec<u8>,
    /// The first key that did not fit.
    pub next: Option<Bytes>,
}

impl Chunk {
    pub fn new(format: ListFormat, encodes_keys: bool) -> Chunk {
        Chunk {
            format,
            encodes_keys,
            entries: Vec::new(),
            encoded: Vec::new(),
            next: None,
        }
    }

    fn bytes(&self) -> usize {
        size_of_val(&self.entries[..]) + self.encoded.len()
    }

    pub fn add(&mut self, hit: Hit, entry: Entry, memory: &dyn ReadMemory) -> Result<(), Error> {
        let before = self.bytes();
        if before >= self.format.index_bytes_max {
            self.next.get_or_insert(hit.key);
            return Ok(());
        }
        self.push(hit, entry);
        memory.take(self.bytes() - before)
    }

    /// Like [`Chunk::add`], without a limit.
    pub fn push(&mut self, hit: Hit, entry: Entry) {
        self.entries.push(entry);
        if self.encodes_keys {
            let kv = hit.latest.keys_only_kv(hit.key);
            encoding::message::encode(self.format.field, &kv, &mut self.encoded);
        }
    }
}
