//! The size and the free space of a file system.

use std::io;
use std::path::Path;

/// Size and free space in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileSystem {
    pub size: u64,
    /// What this process can still write. Some file systems reserve a part for root.
    pub free: u64,
}

impl FileSystem {
    /// The file system that holds `path`.
    pub fn of(path: &Path) -> io::Result<FileSystem> {
        let stats = rustix::fs::statvfs(path)?;
        Ok(FileSystem {
            size: stats.f_blocks.saturating_mul(stats.f_frsize),
            free: stats.f_bavail.saturating_mul(stats.f_frsize),
        })
    }
}
