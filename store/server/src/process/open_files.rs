//! The limit of open files. Each connection also counts as an open file.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The member keeps three eighths of the files for itself, within these bounds. Without a free descriptor it could not
/// create its next log segment and would have to stop.
const RESERVE_MIN: usize = 768;
const RESERVE_MAX: usize = 4096;
const STORE_FILES_MAX: u16 = 2048;

/// How the limit of open files is divided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenFiles {
    pub clients: usize,
    /// For each RocksDB. A member has two while it installs a snapshot.
    pub store: u16,
    /// For the connections of peers, and again for those of metrics. As many may be pending, and for metrics twice as many.
    pub listener: usize,
}

impl OpenFiles {
    pub fn of_this_process() -> OpenFiles {
        // `None` means no limit.
        let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        OpenFiles::of(usize::try_from(files).unwrap_or(usize::MAX))
    }

    fn of(files: usize) -> OpenFiles {
        let reserve = (files / 8 * 3).clamp(RESERVE_MIN, RESERVE_MAX);
        let reserve = reserve.min(files / 4 * 3);
        OpenFiles {
            clients: files - reserve,
            store: u16::try_from(files / 16).map_or(STORE_FILES_MAX, |it| it.min(STORE_FILES_MAX)),
            listener: reserve / 16,
        }
    }
}

/// Raises the soft limit to the hard limit, as Go does for etcd. Call it before any file is opened.
pub fn raise() {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        maximum: limit.maximum,
    };
    match setrlimit(Resource::Nofile, raised) {
        Ok(()) => tracing::info!(
            open_files = limit.maximum,
            for_clients = OpenFiles::of_this_process().clients,
            "limit of open files"
        ),
        Err(error) => tracing::warn!(%error, "cannot raise the limit of open files"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_leave_files_for_the_log_and_clients_get_most() {
        for files in [1024, 2048, 4096, 8192, 10_000] {
            let shares = OpenFiles::of(files);
            let used = shares.clients + 2 * usize::from(shares.store) + 5 * shares.listener;
            assert!(used + 256 <= files, "{files}: {shares:?}");
        }
        assert_eq!(OpenFiles::of(1024).clients, 256);
        assert_eq!(OpenFiles::of(4096).clients, 2560);
        assert_eq!(OpenFiles::of(72_000).clients, 72_000 - RESERVE_MAX);
        assert_eq!(OpenFiles::of(usize::MAX).store, STORE_FILES_MAX);
    }
}
