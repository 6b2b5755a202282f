//! How large the log may become.

use crate::process::file_system::FileSystem;

/// No setting and no store makes the log larger than this, because a start reads the whole log.
const LARGEST_LOG_BYTES: u64 = 8 << 30;
/// The log of an absent follower may have this part of the size of a snapshot.
const STORE_DIVISOR: u64 = 2;

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum number of applied entries that are not in RocksDB's files yet. Above it, a flush is forced.
    /// This limits how many entries a restart must apply again.
    pub unflushed_entries_max: u64,
    /// Entries to keep before the applied index for slow followers (etcd's
    /// `--snapshot-catchup-entries`). Followers that are further behind get a snapshot.
    pub catchup_entries: u64,
    /// The log may have this size for `catchup_entries`, if that is above `log_bytes_max`.
    pub catchup_bytes: u64,
    /// Maximum size of the log of a small store, and on a disk that is nearly full. A limit on the number of
    /// entries is not enough, because a few large entries could fill the disk.
    pub log_bytes_max: u64,
    /// A disk is nearly full if less than this is free. With 0, the member never looks at its free space.
    pub free_percent_min: u64,
}

/// The limit for the current store and disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogSize {
    pub bytes_max: u64,
    /// A snapshot would cost more than the log, so the log keeps the entries for followers that do not answer.
    pub waits_for_absent: bool,
    is_disk_full: bool,
}

impl Limits {
    pub const FREE_PERCENT_MIN: u64 = 10;

    pub(super) fn log_size(&self, store_bytes: u64, disk: Option<FileSystem>) -> LogSize {
        let is_disk_full =
            disk.is_some_and(|disk| disk.free < disk.size / 100 * self.free_percent_min);
        let for_absent = store_bytes / STORE_DIVISOR;
        let wanted = match is_disk_full {
            true => 0,
            false => for_absent.max(self.catchup_bytes).min(LARGEST_LOG_BYTES),
        };
        LogSize {
            bytes_max: wanted.max(self.log_bytes_max),
            waits_for_absent: !is_disk_full && for_absent > self.log_bytes_max,
            is_disk_full,
        }
    }
}

impl LogSize {
    pub const SMALLEST: LogSize = LogSize {
        bytes_max: 32 << 20,
        waits_for_absent: false,
        is_disk_full: true,
    };

    /// The limit while a snapshot of this size is being sent.
    pub fn for_snapshot(&self, snapshot_bytes: u64) -> u64 {
        match self.is_disk_full {
            true => self.bytes_max,
            false => self.bytes_max.max(snapshot_bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn the_log_grows_with_the_store_and_the_flag_while_the_disk_has_room() {
        let size = |catchup_bytes, store_bytes, free| {
            let limits = Limits {
                unflushed_entries_max: 0,
                catchup_entries: 0,
                catchup_bytes,
                log_bytes_max: GIB,
                free_percent_min: Limits::FREE_PERCENT_MIN,
            };
            let disk = FileSystem {
                size: 100 * GIB,
                free,
            };
            let size = limits.log_size(store_bytes, Some(disk));
            (
                size.bytes_max / GIB,
                size.waits_for_absent,
                size.for_snapshot(store_bytes) / GIB,
            )
        };
        assert_eq!(size(0, GIB, 50 * GIB), (1, false, 1));
        assert_eq!(size(0, 6 * GIB, 50 * GIB), (3, true, 6));
        assert_eq!(size(0, 40 * GIB, 50 * GIB), (8, true, 40));
        assert_eq!(size(5 * GIB, GIB, 50 * GIB), (5, false, 5));
        assert_eq!(size(u64::MAX, GIB, 50 * GIB), (8, false, 8));
        assert_eq!(size(5 * GIB, 40 * GIB, 9 * GIB), (1, false, 1));
    }
}
