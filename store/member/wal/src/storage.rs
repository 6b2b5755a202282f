//! The interface between the log and the file system. Tests use it to simulate power cuts.
//!
//! The log needs few operations: it writes a segment at explicit offsets, syncs it, renames it, and syncs
//! the directory after each change of a file name. [`Disk`] is the real file system. The tests also have one
//! that loses everything that was not synced (`tests/wal/power_cut.rs`).

mod disk;

use std::io;
use std::path::Path;
use std::sync::Arc;

pub use disk::Disk;

/// Operations on files and directories.
pub trait Storage: Send + Sync {
    /// Creates `dir` and its parents; no error if it exists.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;
    /// The names of the regular files in `dir`, in any order.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Creates an empty file; an error if the file exists.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// Opens a file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// Renames a file within its directory and replaces an existing target. Open files stay open.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes changes of file names in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
}

/// An open file. The writer thread and readers use it at the same time.
pub trait File: Send + Sync {
    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Reserves blocks and sets the length to at least `len`; new bytes read as zero.
    fn allocate(&self, len: u64) -> io::Result<()>;
    /// Fills `buf` with the bytes from `offset` on; an error if the file is too short.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `buf` at `offset`.
    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<()>;
    /// Makes data and length durable (fdatasync).
    fn sync(&self) -> io::Result<()>;
    /// Advises the system to remove the synced parts of the file from the page cache.
    fn drop_from_cache(&self) {}
}
