//! The options of RocksDB.
//!
//! They never change while the database is open. After a failed sync of the `MANIFEST`, RocksDB keeps the new tables, because
//! that file may name them. In RocksDB 11.8, `SetOptions` ends this protection (`ClearFilesToQuarantine` in
//! `db/version_set.cc`). The tables are then deleted, and the database does not open again.

use mainstay_rocksdb::{BlockBasedOptions, DBCompressionType, LogLevel, Options as RocksOptions};

use crate::{error::Error, options::Options};

/// Maximum number of memtables. RocksDB stops all writes while this many wait for their flush.
const WRITE_BUFFERS: i32 = 4;
/// A block is the unit of a disk read and of compression. A list reads its records one by one, so
/// small blocks are faster. The dictionary lets them compress well.
pub(super) const BLOCK_BYTES: usize = 4 << 10;
/// See [`for_load`].
const LOADED_BLOCK_BYTES: usize = 32 << 10;
/// The size of a table file. A snapshot that was interrupted sends at most one file again.
const TABLE_BYTES: u64 = 32 << 20;
/// A member with write buffers of this size has the memory for a further merge.
const LARGE_WRITE_BUFFER_BYTES: usize = 32 << 20;
/// RocksDB delays writes when so many flushed tables wait for a merge, and stops them at the second number. Its defaults, 20 and
/// 36, are reached during one long merge of a large store, and a commit then waits for seconds.
const LARGE_BACKLOG_TABLES: (i32, i32) = (48, 64);
/// Each table of the lowest level has samples of its own blocks as a dictionary. So similar values
/// compress as well as if they were in one block.
const DICTIONARY_BYTES: i32 = 64 << 10;
/// RocksDB takes the samples from the first blocks of a table, which wait in memory meanwhile and need several times their
/// size there. So these blocks have at most this part of a write buffer.
const SAMPLED_DIVISOR: usize = 2;
const ZSTD_LEVEL: i32 = 1;
/// RocksDB's default for the size of zlib's window. zstd ignores it.
const WINDOW_BITS: i32 = -14;
/// The block index of each open table is in memory. Only one of this many entries has a whole key.
const INDEX_RESTART_INTERVAL: i32 = 8;
/// Number of info logs that RocksDB keeps.
const INFO_LOGS: usize = 2;

pub(super) fn rocks_options(options: &Options) -> Result<RocksOptions, Error> {
    // The crate has no setter for this option.
    let samples = format!(
        "{{max_dict_buffer_bytes={}}}",
        options.write_buffer_bytes / SAMPLED_DIVISOR
    );
    let mut rocks = RocksOptions::default().get_options_from_string(format!(
        "bottommost_compression_opts={samples};compression_opts={samples}"
    ))?;
    rocks.create_if_missing(true);
    rocks.set_write_buffer_size(options.write_buffer_bytes);
    rocks.set_write_buffer_manager(&options.early_flush.0);
    rocks.set_max_write_buffer_number(WRITE_BUFFERS);
    let is_large = options.write_buffer_bytes >= LARGE_WRITE_BUFFER_BYTES;
    // One job flushes. RocksDB runs a second merge only while the flushed tables pile up.
    let jobs = options.background_threads + usize::from(is_large);
    rocks.set_max_background_jobs(i32::try_from(jobs).unwrap_or(i32::MAX));
    if is_large {
        rocks.set_level_zero_slowdown_writes_trigger(LARGE_BACKLOG_TABLES.0);
        rocks.set_level_zero_stop_writes_trigger(LARGE_BACKLOG_TABLES.1);
    }
    rocks.set_disable_auto_compactions(options.manual_background);
    rocks.set_max_open_files(options.open_files_max.into());
    // The default of 4 MiB would take the last free space of a full volume, and so fail the start.
    rocks.set_manifest_preallocation_size(64 << 10);
    rocks.set_allow_concurrent_memtable_write(false);
    rocks.set_enable_write_thread_adaptive_yield(false);
    rocks.set_target_file_size_base(TABLE_BYTES);
    // The upper levels have a tenth of the data and are rewritten often, so they use the faster method.
    rocks.set_compression_type(DBCompressionType::Lz4);
    rocks.set_bottommost_compression_type(DBCompressionType::Zstd);
    rocks.set_bottommost_compression_options(WINDOW_BITS, ZSTD_LEVEL, 0, DICTIONARY_BYTES, true);
    rocks.set_bytes_per_sync(1024 * 1024);
    rocks.set_stats_dump_period_sec(0);
    rocks.set_log_level(LogLevel::Warn);
    rocks.set_keep_log_file_num(INFO_LOGS);
    rocks.set_block_based_table_factory(&table_options(options, BLOCK_BYTES));
    Ok(rocks)
}

/// For a new database that gets its records in order. All levels have the compression of the lowest, so RocksDB moves each table
/// down without a merge, and the database never needs more space than its source. Large blocks compress several times faster.
/// RocksDB rewrites them later, as it does with every table that has reached the lowest level with its sequence numbers.
pub(super) fn for_load(options: &Options) -> Result<RocksOptions, Error> {
    let mut rocks = rocks_options(options)?;
    rocks.set_compression_type(DBCompressionType::Zstd);
    rocks.set_compression_options(WINDOW_BITS, ZSTD_LEVEL, 0, DICTIONARY_BYTES);
    rocks.set_block_based_table_factory(&table_options(options, LOADED_BLOCK_BYTES));
    Ok(rocks)
}

fn table_options(options: &Options, block_bytes: usize) -> BlockBasedOptions {
    let mut table = BlockBasedOptions::default();
    table.set_block_size(block_bytes);
    table.set_block_cache(&options.cache.0);
    table.set_index_block_restart_interval(INDEX_RESTART_INTERVAL);
    table.set_format_version(5);
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::db::Db;

    #[test]
    fn the_memory_for_a_dictionary_follows_the_write_buffer() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options {
            write_buffer_bytes: 8 << 20,
            ..Options::new(dir.path())
        };
        let _db = Db::open(dir.path(), &options).unwrap();
        let paths = dir.path().read_dir().unwrap().map(|it| it.unwrap().path());
        let newest = paths
            .filter(|path| path.to_string_lossy().contains("OPTIONS-"))
            .max();
        let saved = std::fs::read_to_string(newest.unwrap()).unwrap();
        assert!(saved.contains("max_dict_buffer_bytes=4194304"), "{saved}");
    }
}
