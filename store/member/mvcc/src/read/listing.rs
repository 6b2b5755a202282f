//! The result of a range request, encoded piece by piece. The index gives the place and the length of each record.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};
use mainstay_proto::{etcdserverpb::RangeRequest, mvccpb::KeyValue};
use prost::{Message, encoding, length_delimiter_len};

use crate::{
    error::Error,
    format::{record::Record, revision::Revision},
    read::{
        kept::KeptRecords,
        pinned_read::PinnedRead,
        reader::Reader,
        selection::{Item, Selection},
    },
    store::Store,
    work::{KEY_MEMORY, ReadMemory},
};

#[derive(Clone, Copy, Debug)]
pub struct ListFormat {
    /// The number of the repeated field in the message; below 16.
    pub field: u32,
    /// A list without values takes this many bytes from the index at once. It finds the other keys while they are sent.
    pub key_bytes_max: usize,
}

/// With a `Revision` as a field, this would need half as much again.
#[derive(Clone, Copy)]
struct Entry {
    main: i64,
    sub: u32,
    encoded_bytes: u32,
}

impl Item for Entry {}

impl Entry {
    fn revision(&self) -> Revision {
        Revision::new(self.main, self.sub)
    }
}

/// No later write or compaction changes it. The public fields are those of [`crate::RangeResult`].
pub struct Listing {
    pub count: i64,
    pub more: bool,
    pub revision: i64,
    entries: VecDeque<Entry>,
    /// The first entries, if they are encoded already.
    encoded: Bytes,
    remaining_bytes: usize,
    /// The part of the first entry that earlier pieces had.
    begun_bytes: usize,
    /// All of that entry, encoded.
    begun: Option<Vec<u8>>,
    keeps_begun: bool,
    field: u32,
    keys_only: bool,
    kept: KeptRecords,
    unread_keys: Option<UnreadKeys>,
}

/// Where the index has the rest of a list without values.
struct UnreadKeys {
    from: Bytes,
    range_end: Bytes,
    revision: i64,
}

impl UnreadKeys {
    /// Returns the rest. `None` if a compaction or a snapshot has taken the keys from the index; their records still have them.
    fn read(self, store: &Store, unread: &mut [(Entry, KeyValue)]) -> Option<UnreadKeys> {
        let pinned = store.pin(self.revision).ok()?;
        let kvs = pinned
            .range_chunk(&self.from, &self.range_end, unread.len(), true)
            .ok()?;
        let last = kvs.get(unread.len().checked_sub(1)?)?;
        let from = PinnedRead::next_key(&last.key);
        for ((_, place), kv) in unread.iter_mut().zip(kvs) {
            *place = kv;
        }
        Some(UnreadKeys { from, ..self })
    }
}

fn differs() -> Error {
    Error::corrupt("records of a list differ from the index")
}

fn field_bytes(content_bytes: usize) -> usize {
    1 + length_delimiter_len(content_bytes) + content_bytes
}

impl Store {
    /// Like [`Store::range_within`], but `memory` counts no values.
    pub fn list(
        &self,
        request: &RangeRequest,
        format: ListFormat,
        memory: &dyn ReadMemory,
    ) -> Result<Listing, Error> {
        self.read_range(request, memory, |reader| {
            self.list_with(reader, request, format)
        })
    }

    pub(super) fn list_with(
        &self,
        reader: &Reader<'_>,
        request: &RangeRequest,
        format: ListFormat,
    ) -> Result<Listing, Error> {
        let at = reader.read_revision(request.revision)?;
        let selection = Selection::new(reader, request, &at);
        let encodes_keys = request.keys_only && selection.is_plain();
        let mut encoded = Vec::new();
        let mut unread_keys = None;
        let mut selected = selection.run(|hit| {
            let kv = hit.latest.keys_only_kv(hit.key);
            let of_value = match hit.latest.value_len as usize {
                length if length > 0 && !request.keys_only => field_bytes(length),
                _ => 0,
            };
            let bytes = field_bytes(kv.encoded_len() + of_value);
            if encodes_keys && encoded.len() < format.key_bytes_max {
                reader.memory.take(bytes)?;
                encoding::message::encode(format.field, &kv, &mut encoded);
            } else if encodes_keys && unread_keys.is_none() && reader.held.is_none() {
                unread_keys = Some(UnreadKeys {
                    from: kv.key,
                    range_end: request.range_end.clone(),
                    revision: at.upto.main,
                });
            }
            Ok(Entry {
                main: hit.latest.main,
                sub: hit.latest.sub,
                encoded_bytes: bytes as u32,
            })
        })?;
        selected.items.shrink_to_fit();
        encoded.shrink_to_fit();
        // In this order, no compaction can have removed a record before it is kept.
        let kept = self.keep_records();
        reader.ensure_not_compacted(&at)?;
        Ok(Listing {
            count: selected.count,
            more: selected.more,
            revision: at.current,
            remaining_bytes: selected
                .items
                .iter()
                .map(|entry| entry.encoded_bytes as usize)
                .sum(),
            entries: selected.items.into(),
            encoded: encoded.into(),
            begun_bytes: 0,
            begun: None,
            keeps_begun: false,
            field: format.field,
            keys_only: request.keys_only,
            kept,
            unread_keys,
        })
    }
}

impl Listing {
    pub fn remaining_bytes(&self) -> usize {
        self.remaining_bytes
    }

    fn lengths(&self) -> impl Iterator<Item = usize> {
        self.entries
            .iter()
            .map(|entry| entry.encoded_bytes as usize)
    }

    pub fn longest_record_bytes(&self) -> usize {
        self.lengths().max().unwrap_or(0)
    }

    /// The length of the next records that fit into `bytes_max`, or of a part of the next one.
    pub fn next_bytes(&self, bytes_max: usize) -> usize {
        let mut lengths = self.lengths();
        let mut bytes = lengths.next().unwrap_or(0) - self.begun_bytes;
        while let Some(length) = lengths.next()
            && self.begun_bytes == 0
            && bytes + length <= bytes_max
        {
            bytes += length;
        }
        bytes.min(bytes_max)
    }

    /// `bytes` is a result of [`Listing::next_bytes`].
    pub fn encode_next(&mut self, bytes: usize, out: &mut Vec<u8>) -> Result<(), Error> {
        match self.entries.front() {
            Some(first) if bytes < first.encoded_bytes as usize => {
                self.encode_part(*first, bytes, out)
            }
            _ => self.encode_records(bytes, out),
        }
    }

    /// Without this, a record is read again for each part, so that a slow client holds only that part.
    pub fn keep_begun_record(&mut self, keeps: bool) {
        self.keeps_begun = keeps;
        self.begun.take_if(|_| !keeps);
    }

    fn encode_whole(&mut self, entry: Entry) -> Result<Vec<u8>, Error> {
        self.unread_keys = None;
        let mut unread = [(entry, KeyValue::default())];
        self.read(&mut unread)?;
        let [(_, kv)] = unread;
        let mut whole = Vec::with_capacity(entry.encoded_bytes as usize);
        encoding::message::encode(self.field, &kv, &mut whole);
        Ok(whole)
    }

    fn encode_part(&mut self, first: Entry, bytes: usize, out: &mut Vec<u8>) -> Result<(), Error> {
        let whole = self
            .begun
            .take()
            .map_or_else(|| self.encode_whole(first), Ok)?;
        let part = whole.get(self.begun_bytes..self.begun_bytes + bytes);
        out.extend_from_slice(
            part.filter(|_| whole.len() == first.encoded_bytes as usize)
                .ok_or_else(differs)?,
        );
        self.encoded.advance(bytes.min(self.encoded.len()));
        self.remaining_bytes -= bytes;
        self.begun_bytes = (self.begun_bytes + bytes) % whole.len();
        self.entries.pop_front_if(|_| self.begun_bytes == 0);
        self.begun = (self.keeps_begun && self.begun_bytes > 0).then_some(whole);
        Ok(())
    }

    fn encode_records(&mut self, bytes: usize, out: &mut Vec<u8>) -> Result<(), Error> {
        let end = out.len() + bytes;
        let rest = self.remaining_bytes - bytes;
        let mut unread = Vec::new();
        while self.remaining_bytes > rest
            && let Some(entry) = self.entries.pop_front()
        {
            let length = entry.encoded_bytes as usize;
            self.remaining_bytes -= length;
            if let Some(encoded) = self.encoded.get(..length) {
                out.extend_from_slice(encoded);
                self.encoded.advance(length);
            } else {
                unread.push((entry, KeyValue::default()));
            }
            // Short records need far more memory before they are encoded.
            if unread.len() * KEY_MEMORY > bytes || self.remaining_bytes == rest {
                self.read(&mut unread)?;
                for (_, kv) in unread.drain(..) {
                    encoding::message::encode(self.field, &kv, out);
                }
            }
        }
        match out.len() == end {
            true => Ok(()),
            false => Err(differs()),
        }
    }

    fn read(&mut self, unread: &mut [(Entry, KeyValue)]) -> Result<(), Error> {
        if let Some(keys) = self.unread_keys.take_if(|_| !unread.is_empty()) {
            self.unread_keys = keys.read(self.kept.store(), unread);
        }
        if self.unread_keys.is_some() {
            return Ok(());
        }
        let place = |(entry, _): &(Entry, KeyValue)| (entry.revision(), entry.encoded_bytes);
        let take = |(entry, kv): &mut (Entry, KeyValue), found: Option<Record>| {
            *kv = found
                .map_or_else(|| self.kept.record(entry.revision()), Ok)?
                .into_kv();
            if self.keys_only {
                // The key shares its memory with the value.
                kv.key = Bytes::copy_from_slice(&kv.key);
                kv.value = Bytes::new();
            }
            Ok(())
        };
        self.kept
            .store()
            .inner()
            .read_many(unread.iter_mut(), place, take)
    }
}

#[cfg(test)]
mod tests;
