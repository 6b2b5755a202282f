//! Logical bytes for the quota, equal on every member at the same entry.
//!
//! The bytes that a compaction frees must be known when it is committed, long before records are
//! removed from disk. So each record has the field `compactable_bytes`: the total bytes that are freed
//! if the store is compacted to the main revision of this record. A compaction then reads only one record
//! to know how many bytes it frees.
//!
//! The total includes the bytes that all earlier compactions have freed since the store was created. It
//! counts all records whose values were superseded up to that revision, and all tombstones before that
//! revision. (A compaction keeps the tombstones of the compact revision itself.)

use crate::{
    error::Error,
    format::{record, varint},
};

/// Running totals in bytes; they never decrease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Accounting {
    /// Everything ever written.
    written: u64,
    /// Values that were overwritten or deleted.
    superseded: u64,
    /// All tombstones.
    tombstones: u64,
    /// Tombstones that were written before the current mutation.
    tombstones_before: u64,
    /// The part of `written` that compactions have freed.
    freed: u64,
}

impl Accounting {
    pub fn begin_mutation(&mut self) {
        self.tombstones_before = self.tombstones;
    }

    /// Counts a put. `superseded_len` is the length of the previous value, if there was one.
    pub fn put(&mut self, key_len: usize, value_len: u32, superseded_len: Option<u32>) {
        self.written += record::logical_bytes(key_len, value_len.into());
        if let Some(len) = superseded_len {
            self.superseded += record::logical_bytes(key_len, len.into());
        }
    }

    /// Counts a tombstone. `superseded_len` is the length of the deleted value, if there was one.
    pub fn delete(&mut self, key_len: usize, superseded_len: Option<u32>) {
        let tombstone = record::logical_bytes(key_len, 0);
        self.written += tombstone;
        self.tombstones += tombstone;
        if let Some(len) = superseded_len {
            self.superseded += record::logical_bytes(key_len, len.into());
        }
    }

    /// The value of `compactable_bytes` for the record that was counted last.
    pub fn compactable_bytes(&self) -> u64 {
        self.superseded + self.tombstones_before
    }

    /// Like [`Accounting::compactable_bytes`], but for a compact revision after the last counted
    /// record. This happens only in `copy/load.rs`: a backup may have no record at its compact revision.
    pub fn compactable_bytes_after(&self) -> u64 {
        self.superseded + self.tombstones
    }

    /// Counts a compaction to a revision whose last record stores `compactable_bytes`.
    pub fn compact(&mut self, compactable_bytes: u64) {
        self.freed = self.freed.max(compactable_bytes);
    }

    /// The bytes that were written and the bytes that were freed since the totals were `earlier`.
    pub fn since(&self, earlier: &Accounting) -> (u64, u64) {
        (
            self.written.saturating_sub(earlier.written),
            self.freed.saturating_sub(earlier.freed),
        )
    }

    pub fn logical_bytes(&self) -> i64 {
        i64::try_from(self.written.saturating_sub(self.freed)).unwrap_or(i64::MAX)
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        for total in [self.written, self.superseded, self.tombstones, self.freed] {
            varint::put(out, total);
        }
    }

    pub fn decode(input: &mut &[u8]) -> Result<Accounting, Error> {
        let written = varint::take(input)?;
        let superseded = varint::take(input)?;
        let tombstones = varint::take(input)?;
        let freed = varint::take(input)?;
        Ok(Accounting {
            written,
            superseded,
            tombstones,
            tombstones_before: tombstones,
            freed,
        })
    }
}
