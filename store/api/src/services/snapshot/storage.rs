//! Chooses where a backup is stored while it is sent: on the disk of the data directory, or in
//! memory if the disk is full and the backup is small. A member stops if there is no disk space
//! for its raft log, so a backup never uses the last free space.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use rustix::fs::MemfdFlags;

use crate::file_system::FileSystem;
use crate::limits::{BACKUP_MEMORY_BYTES, BACKUP_SPARE_BYTES};

/// The space that a backup file needs in addition to the records: for members, users, alarms and the
/// roots of their tables.
const OTHER_BYTES: u64 = 256 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupStorage {
    Disk,
    Memory,
}

/// Disk space for a backup that is being written. Dropping this value releases the space.
pub struct ReservedSpace {
    /// The sum for all backups.
    total: Arc<AtomicU64>,
    bytes: u64,
    /// What other backups had reserved before.
    earlier_bytes: u64,
}

impl ReservedSpace {
    /// Reserves space for the backup of a store that has `record_bytes` of records.
    pub fn new(total: &Arc<AtomicU64>, record_bytes: u64) -> ReservedSpace {
        let bytes = file_bytes(record_bytes);
        ReservedSpace {
            total: total.clone(),
            bytes,
            earlier_bytes: total.fetch_add(bytes, Relaxed),
        }
    }

    /// The part of the free space that earlier backups do not need. The result can be too low, because
    /// the bytes that earlier backups have already written count twice: as used space and as reserved space.
    pub fn available(&self, free_bytes: u64) -> u64 {
        free_bytes.saturating_sub(self.earlier_bytes)
    }
}

impl Drop for ReservedSpace {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Relaxed);
    }
}

/// The maximum size of the backup file for `record_bytes` of records. The file can be twice as large
/// as the records, if each value needs a little more than half a page.
fn file_bytes(record_bytes: u64) -> u64 {
    record_bytes.saturating_mul(2).saturating_add(OTHER_BYTES)
}

/// Chooses the storage for the backup of a store that has `record_bytes` of records. `free_bytes` is
/// `None` if the free space is unknown. Returns `None` if the backup fits neither on disk nor in memory.
pub fn choose(record_bytes: u64, free_bytes: Option<u64>) -> Option<BackupStorage> {
    let file_bytes = file_bytes(record_bytes);
    match free_bytes {
        Some(free) if free < file_bytes.saturating_add(BACKUP_SPARE_BYTES) => {
            (file_bytes <= BACKUP_MEMORY_BYTES).then_some(BackupStorage::Memory)
        }
        _ => Some(BackupStorage::Disk),
    }
}

/// The free space on the disk of this directory.
pub fn free_bytes(directory: &Path) -> Option<u64> {
    match FileSystem::of(directory) {
        Ok(disk) => Some(disk.free),
        Err(error) => {
            tracing::warn!(%error, "cannot read the free space of the disk");
            None
        }
    }
}

/// Creates a file without a name. It disappears with its last handle.
pub fn open(storage: BackupStorage, directory: &Path) -> io::Result<File> {
    match storage {
        BackupStorage::Disk => tempfile::tempfile_in(directory),
        BackupStorage::Memory => {
            let file = rustix::fs::memfd_create("backup", MemfdFlags::CLOEXEC)?;
            Ok(File::from(file))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_small_store_can_be_backed_up_with_a_full_disk() {
        for free in [0, 20 * MIB, 166 * MIB, 900 * MIB] {
            assert!(choose(0, Some(free)).is_some(), "{free}");
            assert!(choose(MIB, Some(free)).is_some(), "{free}");
        }
        assert_eq!(choose(MIB, Some(166 * MIB)), Some(BackupStorage::Disk));
        assert_eq!(choose(MIB, Some(20 * MIB)), Some(BackupStorage::Memory));
    }

    #[test]
    fn a_large_backup_needs_its_own_space_and_the_spare_space() {
        let records = 500 * MIB;
        let needed = 2 * records + OTHER_BYTES + BACKUP_SPARE_BYTES;
        assert_eq!(choose(records, Some(needed)), Some(BackupStorage::Disk));
        assert_eq!(choose(records, Some(needed - 1)), None);
        assert_eq!(choose(records, None), Some(BackupStorage::Disk));
        assert_eq!(choose(u64::MAX, Some(u64::MAX - 1)), None);
    }

    #[test]
    fn two_backups_do_not_use_the_same_free_space() {
        let (total, records, free) = (Arc::default(), 500 * MIB, 2000 * MIB);
        let start = || {
            let reserved = ReservedSpace::new(&total, records);
            let storage = choose(records, Some(reserved.available(free)));
            (storage, reserved)
        };
        let first = start();
        assert_eq!(first.0, Some(BackupStorage::Disk));
        assert_eq!(start().0, None);
        drop(first);
        assert_eq!(start().0, Some(BackupStorage::Disk));
    }

    #[test]
    fn both_kinds_of_storage_work_without_a_file_name() {
        use std::os::unix::fs::FileExt;
        let directory = tempfile::tempdir().unwrap();
        for storage in [BackupStorage::Disk, BackupStorage::Memory] {
            let file = open(storage, directory.path()).unwrap();
            file.write_all_at(b"row", 4096).unwrap();
            assert_eq!(file.metadata().unwrap().len(), 4099, "{storage:?}");
            assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
        }
    }
}
