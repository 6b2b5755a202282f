//! Temporary directories for the files of snapshots.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use mainstay_threads::Work;
use tokio::runtime::Handle;

/// A directory with a unique name. Dropping it deletes the directory on another thread, because
/// deleting large files takes time and the current thread may run raft.
pub struct ScratchDir {
    pub dir: PathBuf,
}

impl ScratchDir {
    /// Only chooses the name. The directory is created later, by the code that fills it.
    pub fn new(parent: &Path, prefix: &str) -> ScratchDir {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        ScratchDir {
            dir: parent.join(format!("{prefix}-{number}")),
        }
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        let dir = std::mem::take(&mut self.dir);
        match Handle::try_current() {
            Ok(_) => drop(Work::Write.spawn(move || remove(&dir))),
            Err(_) => remove(&dir),
        }
    }
}

fn remove(dir: &Path) {
    if let Err(error) = std::fs::remove_dir_all(dir)
        && error.kind() != ErrorKind::NotFound
    {
        tracing::warn!(%error, dir = %dir.display(), "cannot delete the temporary files of a snapshot");
    }
}
