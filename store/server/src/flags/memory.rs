//! The flags that cap the memory of a member and its parts. Without them, each part gets a share of the memory limit.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use mainstay_admission::memory::{CacheSizes, Shares};
use mainstay_mvcc::{BlockCache, Options};
use mainstay_threads::ClientThreads;

use super::error::FlagError;
use super::memory_limit;
use super::name::{self, Name};
use super::values::Values;

const MIB: u64 = 1 << 20;
/// No machine has more memory, so a larger value is a mistake.
const BYTES_MAX: u64 = 1 << 46;
/// A container without a CPU limit sees all cores of its node. More client threads than this would only wait for apply.
const CLIENT_THREADS_MAX: usize = 16;
/// Each client thread has its own buffers, so there is at most one for this much memory.
const BYTES_PER_CLIENT_THREAD: u64 = 128 * MIB;

#[derive(Clone, Copy, Debug)]
pub struct MemoryFlags {
    total: Option<u64>,
    cache: Option<u64>,
    write_buffer: Option<u64>,
    index: i64,
    machine: u64,
    /// The limit of the process. It can change while the member runs.
    pub detected: Option<u64>,
}

/// `detected` is the limit of the process.
pub fn read(values: &Values, detected: Option<u64>) -> Result<MemoryFlags, FlagError> {
    let flags = MemoryFlags {
        total: bytes(values, name::MEMORY_BYTES, 64 * MIB)?,
        cache: bytes(values, name::CACHE_BYTES, 8 * MIB)?,
        write_buffer: bytes(values, name::WRITE_BUFFER_BYTES, MIB)?,
        index: values.integer(name::MAX_INDEX_BYTES),
        machine: memory_limit::of_machine().unwrap_or(BYTES_MAX),
        detected,
    };
    for (flag, value) in [
        ("cache-bytes", flags.cache),
        ("write-buffer-bytes", flags.write_buffer),
    ] {
        let given_limit = flags.total.or(detected);
        if let Some((value, limit)) = value
            .zip(given_limit)
            .filter(|(value, limit)| value >= limit)
        {
            return Err(FlagError::new(format!(
                "invalid value \"{value}\" for flag -{flag}: it must be below the memory limit of {limit} bytes"
            )));
        }
    }
    Ok(flags)
}

impl MemoryFlags {
    /// The bytes that the member may use in total, if that is known.
    pub fn limit(&self) -> Option<u64> {
        self.total.into_iter().chain(self.detected).min()
    }

    /// The limit, or without one the memory of the machine.
    pub fn usable_bytes(&self) -> usize {
        self.limit().unwrap_or(self.machine) as usize
    }

    pub fn shares(&self) -> Shares {
        Shares::of(self.usable_bytes())
    }

    pub fn sizes(&self) -> CacheSizes {
        let shares = self.shares();
        let cache = match (self.cache, self.limit()) {
            (Some(given), _) => shares.store_cache_max().min(given as usize),
            (None, Some(_)) => shares.store_cache(),
            (None, None) => shares.store_cache_unlimited(),
        };
        let blocks = Shares::block_cache(cache);
        let write_buffer = self
            .write_buffer
            .map_or(mainstay_mvcc::WRITE_BUFFER_BYTES, |given| given as usize);
        CacheSizes {
            records: cache - blocks,
            blocks,
            write_buffer: write_buffer.min(shares.write_buffer()),
            index_max: match self.index {
                0 => self.limit().map(|_| shares.index_max(blocks) as u64),
                given => u64::try_from(given).ok(),
            },
        }
    }
}

/// For restores, imports and other work on a store that serves no clients.
pub fn offline_store(dir: impl Into<PathBuf>) -> Options {
    fitted(Options::new(dir), memory_limit::of_this_process())
}

/// Like [`offline_store`], for a store that is filled from a backup.
pub fn restored_store(dir: impl Into<PathBuf>) -> Options {
    /// Each write buffer becomes one table, which keeps its size. Small ones would be more than RocksDB keeps open.
    const WRITE_BUFFER_BYTES: usize = 96 << 20;
    let options = Options {
        write_buffer_bytes: WRITE_BUFFER_BYTES,
        ..Options::new(dir)
    };
    fitted(options, memory_limit::of_this_process())
}

fn fitted(options: Options, limit: Option<u64>) -> Options {
    let share = limit.map_or(usize::MAX, |limit| {
        Shares::of(limit as usize).write_buffer()
    });
    Options {
        cache: BlockCache::new(mainstay_mvcc::CACHE_BYTES.min(share)),
        record_cache_bytes: options.record_cache_bytes.min(share),
        write_buffer_bytes: options.write_buffer_bytes.min(share),
        ..options
    }
}

/// The number of client threads if `--client-threads` is not set.
pub fn client_threads(memory: &MemoryFlags) -> NonZeroUsize {
    let for_memory = memory.limit().unwrap_or(u64::MAX) / BYTES_PER_CLIENT_THREAD;
    let most = CLIENT_THREADS_MAX.min(usize::try_from(for_memory).unwrap_or(usize::MAX));
    ClientThreads::default_count().min(NonZeroUsize::new(most).unwrap_or(NonZeroUsize::MIN))
}

/// The value of a flag; `None` if it is 0.
fn bytes(values: &Values, flag: Name<u64>, least: u64) -> Result<Option<u64>, FlagError> {
    match values.unsigned(flag) {
        0 => Ok(None),
        value if (least..=BYTES_MAX).contains(&value) => Ok(Some(value)),
        value => Err(FlagError::new(format!(
            "invalid value \"{value}\" for flag -{flag}: value out of range, from {least} to {BYTES_MAX} bytes"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::super::table::find;
    use super::*;

    fn memory(flags: &[(&str, u64)], detected_mib: Option<u64>) -> Result<MemoryFlags, FlagError> {
        let mut values = Values::default();
        for (name, mib) in flags {
            values.set(find(name).unwrap(), &(mib * MIB).to_string())?;
        }
        let flags = read(&values, detected_mib.map(|mib| mib * MIB))?;
        Ok(MemoryFlags {
            machine: 16_384 * MIB,
            ..flags
        })
    }

    #[test]
    fn the_parts_follow_the_limit_and_flags_cap_them() {
        let mebibytes = |flags, detected| {
            let sizes = memory(flags, detected).unwrap().sizes();
            (
                [sizes.records + sizes.blocks, sizes.write_buffer].map(|bytes| bytes >> 20),
                sizes.index_max.map(|bytes| bytes >> 20),
            )
        };
        assert_eq!(mebibytes(&[], None), ([1024, 32], None));
        assert_eq!(mebibytes(&[], Some(256)), ([32, 8], Some(116)));
        assert_eq!(mebibytes(&[], Some(8192)), ([1024, 32], Some(4096)));
        assert_eq!(
            mebibytes(&[("memory-bytes", 256)], Some(8192)),
            ([32, 8], Some(116))
        );
        let above = [
            ("memory-bytes", 8192),
            ("cache-bytes", 512),
            ("write-buffer-bytes", 64),
        ];
        assert_eq!(mebibytes(&above, Some(256)), ([128, 8], Some(116)));
        let flags = [
            ("cache-bytes", 9),
            ("write-buffer-bytes", 3),
            ("max-index-bytes", 5),
        ];
        assert_eq!(mebibytes(&flags, Some(256)), ([9, 3], Some(5)));
        assert_eq!(client_threads(&memory(&[], Some(100)).unwrap()).get(), 1);
    }

    #[test]
    fn a_size_that_cannot_work_is_refused_with_its_flag() {
        for flag in [
            ("cache-bytes", 7),
            ("cache-bytes", 256),
            ("write-buffer-bytes", 300),
            ("memory-bytes", 63),
            ("memory-bytes", 1 << 30),
        ] {
            let error = memory(&[flag], Some(256)).unwrap_err().to_string();
            assert!(error.contains(flag.0), "{error}");
        }
    }

    #[test]
    fn an_offline_store_has_the_write_buffers_of_a_member() {
        for limit in [None, Some(64), Some(256), Some(8192)] {
            let offline = fitted(Options::new("store"), limit.map(|mib| mib * MIB));
            assert_eq!(
                offline.write_buffer_bytes,
                memory(&[], limit).unwrap().sizes().write_buffer
            );
        }
    }
}
