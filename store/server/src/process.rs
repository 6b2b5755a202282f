//! The process and its system: signals, panics, the heap, the limit of open files, and systemd.

#[cfg(feature = "jemalloc")]
pub mod heap;
pub mod notify;
pub mod open_files;
pub mod panics;
pub mod signals;
