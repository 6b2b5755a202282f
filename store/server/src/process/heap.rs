//! The allocator for Rust and RocksDB. jemalloc causes less fragmentation than the C library's allocator.

use tikv_jemalloc_ctl::{Access, AsName, Error};

#[global_allocator]
static HEAP: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// jemalloc keeps freed pages for ten seconds, and they count against a memory limit. A busy member frees tens of megabytes
/// in a second. So it keeps them for one second at a limit of 256 MiB, and for two at most.
const BYTES_PER_MILLISECOND: u64 = 128 << 10;
/// Up to this limit it keeps none: the copies of a few long writes would fill the member.
const SMALL_LIMIT: u64 = 128 << 20;
const OF_NEW_ARENAS: &str = "arenas.dirty_decay_ms\0";
const MILLISECONDS_MAX: u64 = 2000;

/// Also frees the pages that the allocator keeps now.
pub fn fit_to(limit: u64) -> Result<(), Error> {
    let millis =
        (limit.saturating_sub(SMALL_LIMIT) / BYTES_PER_MILLISECOND).min(MILLISECONDS_MAX) as isize;
    OF_NEW_ARENAS.name().write(millis)?;
    // The arena of huge allocations comes after these. It frees its pages at once.
    for arena in 0..tikv_jemalloc_ctl::opt::narenas::read()? {
        let setting = format!("arena.{arena}.dirty_decay_ms\0");
        // An arena that no thread has used has no settings.
        if matches!(setting.as_str().name().read(), Ok(0_isize..)) {
            // Only 0 frees the pages. Any other value begins their time again.
            setting.as_str().name().write(0_isize)?;
            setting.as_str().name().write(millis)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_limit_returns_freed_pages_sooner() {
        for (mebibytes, millis) in [
            (1 << 20, 2000_isize),
            (1024, 2000),
            (64, 0),
            (128, 0),
            (256, 1024),
        ] {
            fit_to(mebibytes << 20).unwrap();
            for setting in [OF_NEW_ARENAS, "arena.0.dirty_decay_ms\0"] {
                assert_eq!(setting.name().read(), Ok(millis));
            }
        }
    }
}
