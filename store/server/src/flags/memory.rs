//! The flags that divide the memory of a member. Without them, each part gets a share of the memory limit.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use mainstay_mvcc::{BlockCache, Options};
use mainstay_threads::ClientThreads;

use super::error::FlagError;
use super::memory_limit;
use super::values::Values;
use crate::settings::Memory;

const MIB: u64 = 1 << 20;
/// No machine has more memory, so a larger value is a mistake.
const BYTES_MAX: u64 = 1 << 46;
/// A container without a CPU limit sees all cores of its node. More client threads than this would only wait for apply.
const CLIENT_THREADS_MAX: usize = 16;
/// Each client thread has its own buffers, so there is at most one for this much memory.
const BYTES_PER_CLIENT_THREAD: u64 = 128 * MIB;

/// `detected` is the limit of the process.
pub fn read(values: &Values, detected: Option<u64>) -> Result<Memory, FlagError> {
    divide(values, detected, memory_limit::of_machine())
}

fn divide(
    values: &Values,
    detected: Option<u64>,
    machine: Option<u64>,
) -> Result<Memory, FlagError> {
    let limit = bytes(values, "memory-bytes", 64 * MIB)?.or(detected);
    // A share between `least` and `most`. Without a limit, the default.
    let share = |divisor: u64, least: u64, most: u64, default: usize| {
        limit.map_or(default as u64, |limit| (limit / divisor).clamp(least, most))
    };
    let up_to =
        |divisor: u64, least: u64, default: usize| share(divisor, least, default as u64, default);
    let cache = bytes(values, "cache-bytes", 8 * MIB)?;
    let write_buffer = bytes(values, "write-buffer-bytes", MIB)?;
    for (flag, value) in [("cache-bytes", cache), ("write-buffer-bytes", write_buffer)] {
        if let Some((value, limit)) = value.zip(limit).filter(|(value, limit)| value >= limit) {
            return Err(FlagError::new(format!(
                "invalid value \"{value}\" for flag -{flag}: it must be below the memory limit of {limit} bytes"
            )));
        }
    }
    let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
    // Without a limit, the member may share its machine with other programs.
    let unlimited_cache = size(machine.unwrap_or(0) / 16).max(mainstay_mvcc::CACHE_BYTES);
    Ok(Memory {
        limit,
        cache_bytes: size(cache.unwrap_or(share(8, 8 * MIB, BYTES_MAX, unlimited_cache))),
        write_buffer_bytes: size(write_buffer.unwrap_or(up_to(
            32,
            2 * MIB,
            mainstay_mvcc::WRITE_BUFFER_BYTES,
        ))),
        recent_event_bytes: size(up_to(32, 2 * MIB, mainstay_watch::RING_BYTES_MAX)),
        unsent_event_bytes: size(up_to(8, 8 * MIB, mainstay_watch::PENDING_BYTES_MAX)),
        usable_bytes: size(limit.or(machine).unwrap_or(BYTES_MAX)),
        index_bytes_max: match values.integer("max-index-bytes") {
            0 => limit.map(|limit| limit / 2),
            given => u64::try_from(given).ok(),
        },
    })
}

/// For restores, imports and other work on a store that serves no clients.
pub fn offline_store(dir: impl Into<PathBuf>) -> Options {
    fitted(Options::new(dir), memory_limit::of_this_process())
}

fn fitted(options: Options, limit: Option<u64>) -> Options {
    let share = limit.map_or(usize::MAX, |limit| (limit / 32).max(2 * MIB) as usize);
    Options {
        cache: BlockCache::new(mainstay_mvcc::CACHE_BYTES.min(share)),
        record_cache_bytes: options.record_cache_bytes.min(share),
        write_buffer_bytes: options.write_buffer_bytes.min(share),
        ..options
    }
}

/// The number of client threads if `--client-threads` is not set.
pub fn client_threads(memory: &Memory) -> NonZeroUsize {
    let for_memory = memory.limit.unwrap_or(u64::MAX) / BYTES_PER_CLIENT_THREAD;
    let most = CLIENT_THREADS_MAX.min(usize::try_from(for_memory).unwrap_or(usize::MAX));
    ClientThreads::default_count().min(NonZeroUsize::new(most).unwrap_or(NonZeroUsize::MIN))
}

/// The value of a flag; `None` if it is 0.
fn bytes(values: &Values, flag: &str, least: u64) -> Result<Option<u64>, FlagError> {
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

    fn memory(flags: &[(&str, u64)], detected_mib: Option<u64>) -> Result<Memory, FlagError> {
        let mut values = Values::default();
        for (name, mib) in flags {
            values.set(find(name).unwrap(), &(mib * MIB).to_string())?;
        }
        divide(
            &values,
            detected_mib.map(|mib| mib * MIB),
            Some(16_384 * MIB),
        )
    }

    #[test]
    fn the_parts_follow_the_limit_and_flags_override_them() {
        let mebibytes = |flags, detected| {
            let memory = memory(flags, detected).unwrap();
            let parts = [
                memory.cache_bytes,
                memory.write_buffer_bytes,
                memory.recent_event_bytes,
            ];
            (
                parts.map(|bytes| bytes >> 20),
                memory.index_bytes_max.map(|bytes| bytes >> 20),
            )
        };
        assert_eq!(mebibytes(&[], None), ([1024, 32, 16], None));
        assert_eq!(mebibytes(&[], Some(256)), ([32, 8, 8], Some(128)));
        assert_eq!(mebibytes(&[], Some(8192)), ([1024, 32, 16], Some(4096)));
        assert_eq!(
            mebibytes(&[("memory-bytes", 256)], Some(8192)),
            ([32, 8, 8], Some(128))
        );
        let flags = [
            ("cache-bytes", 9),
            ("write-buffer-bytes", 3),
            ("max-index-bytes", 5),
        ];
        assert_eq!(mebibytes(&flags, Some(256)), ([9, 3, 8], Some(5)));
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
                memory(&[], limit).unwrap().write_buffer_bytes
            );
        }
    }
}
