//! The disk space of a database: how much it uses, and how removed rows give it back.

use std::collections::BTreeSet;

use mainstay_ids::StoreId;
use mainstay_rocksdb::{BottommostLevelCompaction, CompactOptions, properties};

use super::Db;
use crate::{error::Error, format::schema};

/// One call of [`Db::rewrite`] covers about this many table files.
const TABLES_PER_REWRITE: usize = 8;
/// RocksDB merges the newest tables when it has this many.
const TABLES_PER_MERGE: u64 = 4;

/// Numbers of rows in the files and memtables.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RowCounts {
    /// Markers of removed rows. Such a row uses space until RocksDB merges it with its marker.
    pub removals: u64,
    /// Rows in the files that are not such markers.
    pub stored: u64,
}

impl Db {
    fn int_property(&self, name: &properties::PropName) -> u64 {
        let value = self.rocks.property_int_value(name);
        value.ok().flatten().unwrap_or(0)
    }

    /// Size of files and memtables in bytes.
    pub fn bytes(&self) -> u64 {
        self.table_bytes() + self.int_property(properties::SIZE_ALL_MEM_TABLES)
    }

    pub fn memory(&self) -> [(&'static str, u64); 3] {
        [
            ("write_buffers", properties::SIZE_ALL_MEM_TABLES),
            ("block_cache", properties::BLOCK_CACHE_USAGE),
            ("open_tables", properties::ESTIMATE_TABLE_READERS_MEM),
        ]
        .map(|(part, property)| (part, self.int_property(property)))
    }

    pub fn table_bytes(&self) -> u64 {
        self.int_property(properties::TOTAL_SST_FILES_SIZE)
    }

    /// Does the work of RocksDB's own threads if they are turned off.
    pub fn merge_if_due(&self) {
        if self.int_property(&properties::num_files_at_level(0)) >= TABLES_PER_MERGE {
            self.rocks.compact_range(None::<&[u8]>, None::<&[u8]>);
        }
    }

    /// Bytes that RocksDB must rewrite until its levels have their target sizes.
    pub fn pending_merge_bytes(&self) -> u64 {
        self.int_property(properties::ESTIMATE_PENDING_COMPACTION_BYTES)
    }

    /// Whether RocksDB slows down or stops writes, because its flushes or merges are behind.
    pub fn is_stalled(&self) -> bool {
        self.int_property(properties::IS_WRITE_STOPPED) > 0
            || self.int_property(properties::ACTUAL_DELAYED_WRITE_RATE) > 0
    }

    pub fn row_counts(&self) -> Result<RowCounts, Error> {
        let mut counts = RowCounts {
            removals: self.int_property(properties::NUM_DELETES_ACTIVE_MEM_TABLE)
                + self.int_property(properties::NUM_DELETES_IMM_MEM_TABLES),
            stored: 0,
        };
        for file in self.rocks.live_files()? {
            counts.removals += file.num_deletions;
            counts.stored += file.num_entries.saturating_sub(file.num_deletions);
        }
        Ok(counts)
    }

    pub fn has_snapshots(&self) -> bool {
        self.int_property(properties::NUM_SNAPSHOTS) > 0
    }

    /// The stores without rows with whose old rows a table file begins or ends.
    pub fn removed_stores_in_files(&self) -> Result<BTreeSet<StoreId>, Error> {
        let store_of = |key: Vec<u8>| match key.split_first()? {
            // A shorter key is the bound of a removed range.
            (&schema::STORES, rest) if rest.len() > size_of::<u64>() => {
                Some(StoreId(u64::from_be_bytes(*rest.first_chunk()?)))
            }
            _ => None,
        };
        let files = self.rocks.live_files()?.into_iter();
        let keys = files
            .flat_map(|file| [file.start_key, file.end_key])
            .flatten();
        let mut ids: BTreeSet<StoreId> = keys.filter_map(store_of).collect();
        for id in self.store_ids()? {
            ids.remove(&id);
        }
        Ok(ids)
    }

    /// The main revisions with which table files begin, sorted and without duplicates.
    pub fn first_revisions_of_files(&self) -> Result<Vec<i64>, Error> {
        let files = self.rocks.live_files()?.into_iter();
        let first = files.filter_map(|file| self.prefix.revision(&file.start_key?).ok());
        let mut revisions: Vec<i64> = first.map(|revision| revision.main).collect();
        revisions.sort_unstable();
        revisions.dedup();
        Ok(revisions)
    }

    /// Rewrites the files of some rows, beginning at the key `from`, without the removed rows. Returns the
    /// key at which the next call continues, or `None` if it has reached the key `end`.
    pub fn rewrite(&self, from: &[u8], end: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let (from, end) = (&*self.prefix.add(from), &*self.prefix.add(end));
        let files = self.rocks.live_files()?.into_iter();
        let mut last_keys: Vec<Vec<u8>> = files.filter_map(|file| file.end_key).collect();
        last_keys.retain(|key| from <= key.as_slice() && key.as_slice() < end);
        last_keys.sort_unstable();
        let last = last_keys.get(TABLES_PER_REWRITE - 1);
        let mut options = CompactOptions::default();
        // Flushes and other merges must continue, or writes would stall.
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        let to = last.map_or(end, Vec::as_slice);
        self.rocks.compact_range_opt(Some(from), Some(to), &options);
        Ok(last.map(|last| [self.prefix.strip(last), &[0]].concat()))
    }
}
