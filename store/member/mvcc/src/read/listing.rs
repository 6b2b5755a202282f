//! The result of a range request, encoded piece by piece. The index gives the place and the length of each record.
//!
//! A long list in the order of keys has only some of these entries in memory, and finds the others when it needs them.

mod entries;

use std::{collections::VecDeque, ops::ControlFlow};

use bytes::{Buf, Bytes};
use mainstay_proto::{etcdserverpb::RangeRequest, mvccpb::KeyValue};
use prost::encoding;

use self::entries::{Chunk, Entry};
use crate::{
    error::Error,
    format::record::Record,
    index::bounds::Bounds,
    read::{
        held::{Hold, Position},
        kept::KeptRecords,
        reader::Reader,
        selection::Selection,
    },
    store::Store,
    work::{KEY_MEMORY, ReadMemory, Uncounted},
};

#[derive(Clone, Copy, Debug)]
pub struct ListFormat {
    /// The number of the repeated field in the message; below 16.
    pub field: u32,
    /// A list in the order of keys takes this many bytes from the index at a time.
    pub index_bytes_max: usize,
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
    longest_record_bytes: usize,
    /// The part of the first entry that earlier pieces had.
    begun_bytes: usize,
    /// All of that entry, encoded.
    begun: Option<Vec<u8>>,
    keeps_begun: bool,
    format: ListFormat,
    keys_only: bool,
    kept: KeptRecords,
    later: Option<Later>,
}

/// Where the index has the entries that are not in memory.
struct Later {
    hold: Hold,
    at: Position,
    from: Bytes,
    range_end: Bytes,
    keys: usize,
}

fn differs() -> Error {
    Error::corrupt("records of a list differ from the index")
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

    /// Whether the keys of the result can be in memory at once. Otherwise a sorted list reads them from the records.
    fn keys_fit(&self, request: &RangeRequest, format: ListFormat) -> bool {
        let size = self.estimate(&request.key, &request.range_end);
        let limit = u64::try_from(request.limit).ok().filter(|limit| *limit > 0);
        // A sort keeps up to twice the limit.
        let keys = size.keys.min(limit.map_or(u64::MAX, |limit| 2 * limit));
        let key_memory = KEY_MEMORY as u64 + size.key_bytes / size.keys.max(1);
        keys * key_memory <= format.index_bytes_max as u64
    }

    pub(super) fn list_with(
        &self,
        reader: &Reader<'_>,
        request: &RangeRequest,
        format: ListFormat,
    ) -> Result<Listing, Error> {
        let at = reader.read_revision(request.revision)?;
        let selection = Selection::new(reader, request, &at);
        let mut chunk = Chunk::new(format, request.keys_only);
        let (mut keys, mut bytes, mut longest) = (0, 0, 0);
        let mut add = |entry: &Entry| {
            let length = entry.encoded_bytes as usize;
            (keys, bytes, longest) = (keys + 1, bytes + length, length.max(longest));
        };
        let (count, more) = if selection.is_plain() {
            let selected = selection.run(|hit| {
                let entry = Entry::new(&hit, request.keys_only);
                add(&entry);
                chunk.add(hit, entry, reader.memory)
            })?;
            (selected.count, selected.more)
        } else if request.keys_only && self.keys_fit(request, format) {
            let selected = selection.run(|hit| Ok(hit.without_value()))?;
            for hit in selected.items {
                let entry = Entry::new(&hit, true);
                add(&entry);
                // The encoded key takes the place of the hit, which is larger.
                chunk.push(hit, entry);
            }
            (selected.count, selected.more)
        } else {
            let selected = selection.run(|hit| Ok(Entry::new(&hit, request.keys_only)))?;
            chunk.entries = selected.items;
            chunk.entries.iter().for_each(add);
            (selected.count, selected.more)
        };
        chunk.entries.shrink_to_fit();
        chunk.encoded.shrink_to_fit();
        // In this order, no compaction can have removed a record before it is kept.
        let kept = self.keep_records();
        let later = chunk.next.map(|from| Later {
            hold: self.hold(Position(at.upto)),
            at: Position(at.upto),
            from,
            range_end: request.range_end.clone(),
            keys: keys - chunk.entries.len(),
        });
        reader.ensure_not_compacted(&at)?;
        Ok(Listing {
            count,
            more,
            revision: at.current,
            remaining_bytes: bytes,
            longest_record_bytes: longest,
            entries: chunk.entries.into(),
            encoded: chunk.encoded.into(),
            begun_bytes: 0,
            begun: None,
            keeps_begun: false,
            format,
            keys_only: request.keys_only,
            kept,
            later,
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
        self.longest_record_bytes
    }

    /// If a compaction waits for this list: the memory that [`Listing::find_all`] needs.
    pub fn delays_compaction(&self) -> Option<usize> {
        let later = self.later.as_ref()?;
        let is_passed = later.at.complete_revision() < self.kept.store().compact_revision();
        is_passed.then_some(later.keys * size_of::<Entry>())
    }

    /// Afterwards the list does not need the index.
    pub fn find_all(&mut self) -> Result<(), Error> {
        let format = ListFormat {
            index_bytes_max: usize::MAX,
            ..self.format
        };
        self.find(Chunk::new(format, false))
    }

    fn find_next_if_empty(&mut self) -> Result<(), Error> {
        match self.entries.is_empty() {
            true => self.find(Chunk::new(self.format, self.keys_only)),
            false => Ok(()),
        }
    }

    fn find(&mut self, mut chunk: Chunk) -> Result<(), Error> {
        let Some(later) = self.later.take() else {
            return Ok(());
        };
        let bounds = Bounds::new(&later.from, &later.range_end);
        let reader = later.hold.reader(later.at, &Uncounted);
        reader.scan(&bounds, later.at.0, later.keys, |hit| {
            let entry = Entry::new(&hit, self.keys_only);
            chunk.add(hit, entry, &Uncounted)?;
            Ok(match chunk.next {
                Some(_) => ControlFlow::Break(()),
                None => ControlFlow::Continue(()),
            })
        })?;
        let keys = later.keys - chunk.entries.len();
        if keys > 0 {
            let from = chunk.next.ok_or_else(differs)?;
            self.later = Some(Later {
                from,
                keys,
                ..later
            });
        }
        self.entries.reserve_exact(chunk.entries.len());
        self.entries.extend(chunk.entries);
        if chunk.encodes_keys {
            self.encoded = chunk.encoded.into();
        }
        Ok(())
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

    /// Whether [`Listing::encode_next`] would only copy these bytes.
    pub fn has_part_in_memory(&self, bytes: usize) -> bool {
        self.begun
            .as_ref()
            .is_some_and(|whole| self.begun_bytes + bytes < whole.len())
    }

    fn encode_whole(&mut self, entry: Entry) -> Result<Vec<u8>, Error> {
        let mut unread = [(entry, KeyValue::default())];
        self.read(&mut unread)?;
        let [(_, kv)] = unread;
        let mut whole = Vec::with_capacity(entry.encoded_bytes as usize);
        encoding::message::encode(self.format.field, &kv, &mut whole);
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
        self.find_next_if_empty()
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
            if unread.len() * KEY_MEMORY > bytes
                || self.remaining_bytes == rest
                || self.entries.is_empty()
            {
                self.read(&mut unread)?;
                for (_, kv) in unread.drain(..) {
                    encoding::message::encode(self.format.field, &kv, out);
                }
            }
            self.find_next_if_empty()?;
        }
        match out.len() == end {
            true => Ok(()),
            false => Err(differs()),
        }
    }

    fn read(&self, unread: &mut [(Entry, KeyValue)]) -> Result<(), Error> {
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
