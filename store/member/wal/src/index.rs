//! The position of each durable entry on disk, in eight bytes per entry.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use crate::segment::Segment;

/// Positions of the entries `first..first + locations.len()` on disk.
///
/// The writer updates this index after each batch. Entries that are visible to readers but have no position yet are in
/// the [`Tail`](crate::tail::Tail).
#[derive(Default)]
pub(crate) struct Index {
    first: u64,
    locations: VecDeque<Location>,
    /// One run for each segment, in the order of the entries.
    runs: VecDeque<Run>,
}

#[derive(Clone, Copy)]
struct Location {
    offset: u32,
    payload_len: u32,
}

/// The consecutive entries that are in one segment.
struct Run {
    first: u64,
    segment: Arc<Segment>,
}

/// Where an entry is on disk.
pub(crate) struct Position<'a> {
    pub segment: &'a Arc<Segment>,
    /// Offset of the record in bytes.
    pub offset: u64,
    /// Length of the payload in bytes.
    pub payload_len: usize,
}

impl Index {
    /// Adds an entry. Returns false if the entry does not follow the last one, or if its offset or length exceeds `u32`.
    pub fn put(
        &mut self,
        index: u64,
        segment: &Arc<Segment>,
        offset: u64,
        payload_len: usize,
    ) -> bool {
        let (Ok(offset), Ok(payload_len)) = (u32::try_from(offset), u32::try_from(payload_len))
        else {
            return false;
        };
        if self.locations.is_empty() {
            self.first = index;
            self.runs.clear();
        }
        if index != self.first + self.locations.len() as u64 {
            return false;
        }
        let in_segment = |run: &Run| Arc::ptr_eq(&run.segment, segment);
        if !self.runs.back().is_some_and(in_segment) {
            self.runs.push_back(Run {
                first: index,
                segment: Arc::clone(segment),
            });
        }
        self.locations.push_back(Location {
            offset,
            payload_len,
        });
        true
    }

    pub fn get(&self, index: u64) -> Option<Position<'_>> {
        let at = usize::try_from(index.checked_sub(self.first)?).ok()?;
        let location = self.locations.get(at)?;
        let run = self
            .runs
            .partition_point(|run| run.first <= index)
            .checked_sub(1)?;
        Some(Position {
            segment: &self.runs.get(run)?.segment,
            offset: location.offset.into(),
            payload_len: location.payload_len as usize,
        })
    }

    /// See [`crate::Wal::exceeds`].
    pub fn exceeds(&self, range: Range<u64>, bytes: u64) -> bool {
        let at =
            |index: u64| usize::try_from(index.saturating_sub(self.first)).unwrap_or(usize::MAX);
        let mut total = 0;
        self.locations
            .iter()
            .take(at(range.end))
            .skip(at(range.start))
            .any(|location| {
                total += u64::from(location.payload_len);
                total > bytes
            })
    }

    /// Removes the entries after `index`; `None` removes all.
    pub fn truncate_after(&mut self, index: Option<u64>) {
        let keep = match index {
            Some(index) => index.saturating_add(1).saturating_sub(self.first),
            None => 0,
        };
        self.locations
            .truncate(usize::try_from(keep).unwrap_or(usize::MAX));
        let end = self.first + self.locations.len() as u64;
        while self.runs.back().is_some_and(|run| run.first >= end) {
            self.runs.pop_back();
        }
    }

    /// Removes the entries up to and including `upto`.
    pub fn purge(&mut self, upto: u64) {
        let removed = upto.saturating_add(1).saturating_sub(self.first);
        let removed = usize::try_from(removed)
            .unwrap_or(usize::MAX)
            .min(self.locations.len());
        self.locations.drain(..removed);
        self.first += removed as u64;
        if self.locations.is_empty() {
            self.runs.clear();
        }
        while self.runs.get(1).is_some_and(|run| run.first <= self.first) {
            self.runs.pop_front();
        }
    }

    /// See [`crate::Wal::purge_point_for_size`].
    pub fn purge_point_for_size(&self, bytes: u64) -> Option<u64> {
        let mut total_bytes = 0_u64;
        for (at, run) in self.runs.iter().enumerate().rev() {
            total_bytes = total_bytes.saturating_add(run.segment.header.capacity);
            // The newest segment is in use, so it stays even if it is too large.
            if total_bytes > bytes
                && let Some(kept) = self.runs.get(at + 1)
            {
                return kept.first.checked_sub(1);
            }
        }
        None
    }

    pub fn len(&self) -> usize {
        self.locations.len()
    }
}
