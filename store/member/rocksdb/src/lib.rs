//! Re-exports the crate `rocksdb`, and compiles the C++ library of RocksDB only once on each machine.
//!
//! Always use this crate instead of `rocksdb`. Otherwise the linker does not find the library. Read next: `build.rs`.

pub use rocksdb::*;
