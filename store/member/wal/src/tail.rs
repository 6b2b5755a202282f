//! The newest entries in memory: all that are not durable yet, and durable ones up to a limit in bytes.

use std::collections::VecDeque;

use crate::Entry;

/// Consecutive entries. The last one is the last entry of the log.
#[derive(Default)]
pub(crate) struct Tail {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// Entries below this index are durable.
    durable_end: u64,
}

impl Tail {
    pub fn push(&mut self, entry: Entry) {
        self.bytes += entry.payload.len();
        self.entries.push_back(entry);
    }

    /// Index of the oldest entry in memory.
    pub fn first(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.id.index)
    }

    /// The entries at `index` and after it.
    pub fn entries_from(&self, index: u64) -> impl Iterator<Item = &Entry> {
        let skip = self.first().map_or(0, |first| index.saturating_sub(first));
        self.entries.range(
            usize::try_from(skip)
                .unwrap_or(usize::MAX)
                .min(self.entries.len())..,
        )
    }

    /// Removes the entries at index `next` and after it.
    pub fn truncate(&mut self, next: u64) {
        while self
            .entries
            .back()
            .is_some_and(|entry| entry.id.index >= next)
        {
            let removed = self.entries.pop_back();
            self.bytes -= removed.map_or(0, |entry| entry.payload.len());
        }
        self.durable_end = self.durable_end.min(next);
    }

    /// Removes the entries below index `first`.
    pub fn purge(&mut self, first: u64) {
        while self
            .entries
            .front()
            .is_some_and(|entry| entry.id.index < first)
        {
            self.pop_front();
        }
    }

    /// Marks the entries below `durable_end` as durable. Then removes the oldest durable entries from memory
    /// until at most `bytes_max` bytes of payloads are left. Entries that are not durable stay: they cannot be
    /// read from disk.
    pub fn evict(&mut self, durable_end: u64, bytes_max: usize) {
        self.durable_end = self.durable_end.max(durable_end);
        while self.bytes > bytes_max
            && self
                .entries
                .front()
                .is_some_and(|entry| entry.id.index < self.durable_end)
        {
            self.pop_front();
        }
    }

    fn pop_front(&mut self) {
        let removed = self.entries.pop_front();
        self.bytes -= removed.map_or(0, |entry| entry.payload.len());
    }
}
