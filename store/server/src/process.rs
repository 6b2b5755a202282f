//! The process and its system: signals, panics, the heap, the limit of open files, and systemd.

#[cfg(feature = "jemalloc")]
pub mod heap;
pub mod notify;
pub mod open_files;
pub mod panics;
pub mod signals;

/// With huge pages, each thread's stack and arena takes 2 MiB at its first use, and the kernel refills pages that the
/// allocator has returned. Call this before any thread starts.
pub fn refuse_huge_pages() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        eprintln!("mainstay: cannot turn transparent huge pages off: {error}");
    }
}

/// Frees the unused pages of the allocator, and sets how long it keeps such pages from now on.
pub fn fit_heap(limit: Option<u64>) {
    #[cfg(feature = "jemalloc")]
    if let Err(error) = heap::fit_to(limit.unwrap_or(u64::MAX)) {
        eprintln!("mainstay: cannot adapt the allocator to the memory limit: {error}");
    }
    #[cfg(not(feature = "jemalloc"))]
    let _ = limit;
}
