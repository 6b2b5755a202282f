//! Decides when the store rewrites its files to give the space of removed records back.
//!
//! RocksDB drops removed rows when it merges files, and it merges only when new writes arrive. Under
//! steady writes, that keeps the removed rows at a small part of the files. This module handles the other
//! case: a compaction removes much, and few writes follow.

use crate::{db::RowCounts, shared::compactor::Removed};

/// Less garbage than this is not worth a rewrite.
const GARBAGE_BYTES_MIN: u64 = 16 << 20;

impl Removed {
    pub fn is_worth_a_rewrite(self) -> bool {
        self.bytes >= GARBAGE_BYTES_MIN
    }
}

/// Whether the garbage is at least half as large as the data. So a rewrite reads at most three bytes for
/// each byte that it frees.
pub(crate) fn is_due(removed: Removed, rows: RowCounts, logical_bytes: u64) -> bool {
    let garbage = match removed.bytes.checked_div(removed.records) {
        Some(record_bytes) => record_bytes.saturating_mul(rows.removals),
        // An earlier process removed the rows. Assume that they are as large as the others.
        None => {
            let kept = rows.stored.saturating_sub(rows.removals).max(1);
            (logical_bytes / kept).saturating_mul(rows.removals)
        }
    };
    garbage >= GARBAGE_BYTES_MIN.max(logical_bytes / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn only_garbage_that_rocksdb_has_not_dropped_counts() {
        let removed = Removed {
            records: 1 << 20,
            bytes: 4 * GIB,
        };
        let rows = |removals| RowCounts {
            removals,
            stored: 2 << 20,
        };
        assert!(is_due(removed, rows(1 << 20), 4 * GIB));
        assert!(!is_due(removed, rows(1 << 20), 9 * GIB));
        assert!(!is_due(removed, rows(1 << 17), 4 * GIB));
        assert!(!is_due(removed, rows(1000), 0));
        assert!(is_due(Removed::default(), rows(1 << 20), 4 * GIB));
        assert!(!is_due(Removed::default(), rows(1 << 17), 4 * GIB));
    }
}
