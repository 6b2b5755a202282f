//! The free space for an import, and for the first writes after it.

use std::io;
use std::path::Path;

use anyhow::{Result, ensure};
use mainstay_cli::text::size;
use mainstay_raft::{RESERVE_MIN, free_bytes, room_for_writes};
use mainstay_wal::SEGMENT_BYTES;

use crate::data_dir::parent;

/// The warning of a check before the import. The new store is usually smaller than etcd's database, so it may still fit.
pub fn warning(member: &Path, database_bytes: u64) -> Option<String> {
    let needed = database_bytes + SEGMENT_BYTES + room_for_writes(database_bytes);
    let free = free_bytes(member).filter(|free| *free < needed)?;
    Some(format!(
        "the import and the reserve of the member may need {} beside {}, but only {} are free; the import fails if they do not fit",
        size(needed),
        member.display(),
        size(free)
    ))
}

/// Fails if the member would refuse writes, although etcd has accepted them.
pub fn check_after_import(store: &Path, log: &Path) -> Result<()> {
    for (dir, needed) in [
        (store, room_for_writes(bytes_in(store)?)),
        (log, RESERVE_MIN),
    ] {
        let missing = needed.saturating_sub(free_bytes(dir).unwrap_or(u64::MAX));
        ensure!(
            missing == 0,
            "after the import, the volume would be too full for writes; free {} more beside {}, or enlarge the volume. The data of etcd \
             is unchanged",
            size(missing),
            parent(dir).display()
        );
    }
    Ok(())
}

fn bytes_in(dir: &Path) -> io::Result<u64> {
    let of_entry = |entry: io::Result<std::fs::DirEntry>| match entry?.path() {
        path if path.is_dir() => bytes_in(&path),
        path => Ok(path.metadata()?.len()),
    };
    dir.read_dir()?.map(of_entry).sum()
}
