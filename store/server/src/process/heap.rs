//! The allocator for Rust and RocksDB. jemalloc causes less fragmentation than the C library's allocator.

use tikv_jemalloc_ctl::{Access, AsName, Error};

#[global_allocator]
static HEAP: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// jemalloc keeps freed pages for ten seconds, and they count against a memory limit. A busy member frees tens of megabytes
/// in a second. So it keeps them for about one second for each 256 MiB of its limit.
const BYTES_PER_MILLISECOND: u64 = 256 << 10;
const OF_NEW_ARENAS: &str = "arenas.dirty_decay_ms\0";
const OF_FIRST_ARENA: &str = "arena.0.dirty_decay_ms\0";

/// Call this before a second thread starts, because that creates another arena.
pub fn fit_to(limit: u64) -> Result<(), Error> {
    let configured: isize = OF_NEW_ARENAS.name().read()?;
    let millis =
        configured.min(isize::try_from(limit / BYTES_PER_MILLISECOND).unwrap_or(isize::MAX));
    OF_NEW_ARENAS.name().write(millis)?;
    OF_FIRST_ARENA.name().write(millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_limit_returns_freed_pages_sooner() {
        for (mebibytes, millis) in [(1 << 20, 10_000_isize), (1024, 4096), (256, 1024)] {
            fit_to(mebibytes << 20).unwrap();
            for setting in [OF_NEW_ARENAS, OF_FIRST_ARENA] {
                assert_eq!(setting.name().read(), Ok(millis));
            }
        }
    }
}
