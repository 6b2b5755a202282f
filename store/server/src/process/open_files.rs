//! The limit of open files. Each connection also counts as an open file.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// File descriptors that client connections cannot use. They are for RocksDB (1024 per database, and two
/// databases while a snapshot is installed), peer connections (512), metrics connections (768) and the log.
/// Without a free descriptor the member could not create its next log segment and would have to stop.
const RESERVE: u64 = 4096;

/// Raises the soft limit to the hard limit, as Go does for etcd. Call it before any file is opened.
pub fn raise() {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        maximum: limit.maximum,
    };
    match setrlimit(Resource::Nofile, raised) {
        Ok(()) => tracing::info!(open_files = limit.maximum, "limit of open files"),
        Err(error) => tracing::warn!(%error, "cannot raise the limit of open files"),
    }
}

/// Largest number of client connections: the limit of open files minus `RESERVE`, but at least a quarter
/// of that limit.
pub fn connections_max() -> usize {
    // `None` means no limit.
    let connections = getrlimit(Resource::Nofile)
        .current
        .map_or(u64::MAX, |files| {
            files.saturating_sub(RESERVE).max(files / 4)
        });
    usize::try_from(connections).unwrap_or(usize::MAX)
}
