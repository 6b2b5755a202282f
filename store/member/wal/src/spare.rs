//! Spare files for the next segments: recycled segments, and new files that a helper thread zeroes.
//!
//! If the log only overwrites blocks that were written before, the file system needs no journal commit for the
//! sync. In our measurements that saves a third of the time to sync a small batch. The log also works without
//! spare files. Their content has no meaning until they get a header.
//!
//! A spare file is not in the page cache. Linux caches a large write as one large folio, and each later write or sync of
//! one page would then walk through all blocks of that folio.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crate::segment::FileName;
use crate::storage::{File, Storage};
use crate::sync::{Condvar, Mutex};
use crate::{Error, Options};

/// Largest number of spare files. Further free segments are removed.
pub(crate) const SPARES_MAX: usize = 2;

/// How the helper thread zeroes a file. The log's own syncs wait for each chunk.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Pace {
    chunk_bytes: usize,
    pause: Duration,
}

const FAST: Pace = Pace {
    chunk_bytes: 1 << 20,
    pause: Duration::ZERO,
};
/// Leaves the disk to the log most of the time, and takes about 3 s for a segment.
const SLOW: Pace = Pace {
    chunk_bytes: 256 << 10,
    pause: Duration::from_millis(10),
};

impl Pace {
    /// Hurries only as far as the file must be ready when the log has used half of a segment. `free_bytes` is what the
    /// active segment has left.
    fn needed(segment_bytes: u64, zeroed_bytes: u64, free_bytes: u64) -> Pace {
        match 2 * segment_bytes.saturating_sub(free_bytes) > zeroed_bytes {
            true => FAST,
            false => SLOW,
        }
    }
}

/// A file with the size of a segment.
pub(crate) struct Spare {
    pub path: PathBuf,
    pub file: Arc<dyn File>,
    /// Whether it may hold old bytes of a segment.
    pub recycled: bool,
}

/// The spare files, shared by the writer and the helper thread.
pub(crate) struct Spares {
    dir: PathBuf,
    storage: Arc<dyn Storage>,
    segment_bytes: u64,
    sync: bool,
    pool: Mutex<Pool>,
    wake: Condvar,
    /// See [`Pace::needed`].
    free_bytes: AtomicU64,
}

#[derive(Default)]
struct Pool {
    ready: Vec<Spare>,
    /// The highest number in a file name so far.
    last_number: u64,
    /// Whether the helper thread must check if a new spare file is needed.
    check_requested: bool,
    closing: bool,
    saves_space: bool,
}

impl Spares {
    /// Starts with the spare files on disk. `last_number` is the highest number in their names.
    pub fn new(options: &Options, ready: Vec<Spare>, last_number: u64) -> Self {
        Self {
            dir: options.dir.clone(),
            storage: Arc::clone(&options.storage),
            segment_bytes: options.segment_bytes,
            sync: options.sync,
            pool: Mutex::new(Pool {
                last_number,
                check_requested: ready.is_empty(),
                ready,
                closing: false,
                saves_space: false,
            }),
            wake: Condvar::new(),
            free_bytes: AtomicU64::new(0),
        }
    }

    pub fn saves_space(&self) -> bool {
        self.pool.lock().saves_space
    }

    /// See [`crate::Wal::save_space`].
    pub fn save_space(&self, is_on: bool) -> Result<(), Error> {
        let mut pool = self.pool.lock();
        if std::mem::replace(&mut pool.saves_space, is_on) && !is_on {
            pool.check_requested = true;
            self.wake.notify_one();
        }
        let unwanted = Vec::from_iter(pool.ready.extract_if(.., |_| is_on));
        drop(pool);
        unwanted.into_iter().try_for_each(|spare| {
            self.storage
                .remove(&spare.path)
                .map_err(|e| Error::io("remove", &spare.path, e))
        })
    }

    /// Reports how much room the active segment has left.
    pub fn set_free_bytes(&self, bytes: usize) {
        self.free_bytes.store(bytes as u64, Relaxed);
    }

    /// Whether [`Spares::take`] would find a spare file.
    pub fn has_spare(&self) -> bool {
        !self.pool.lock().ready.is_empty()
    }

    /// Takes a spare file, if there is one. If the pool is empty afterwards, the helper thread creates a new one.
    pub fn take(&self) -> Option<Spare> {
        let mut pool = self.pool.lock();
        let spare = pool.ready.pop();
        self.free_bytes.store(self.segment_bytes, Relaxed);
        if pool.ready.is_empty() {
            pool.check_requested = true;
            self.wake.notify_one();
        }
        spare
    }

    /// A path for a new spare file.
    pub fn new_path(&self) -> PathBuf {
        let mut pool = self.pool.lock();
        pool.last_number += 1;
        FileName::Spare(pool.last_number).path(&self.dir)
    }

    /// Turns a segment that is no longer needed into a spare file, or removes it if there are enough spare
    /// files or if its size is not `segment_bytes`. The directory is synced before the file can be overwritten.
    /// Without that sync, a power cut could leave a file that has the old name and the new content.
    pub fn recycle(&self, path: &Path, file: &Arc<dyn File>, capacity: u64) -> Result<(), Error> {
        let keep = capacity == self.segment_bytes
            && !self.saves_space()
            && self.pool.lock().ready.len() < SPARES_MAX;
        let spare_path = self.new_path();
        let result = if keep {
            self.storage
                .rename(path, &spare_path)
                .map_err(|e| Error::io("rename", path, e))
        } else {
            self.storage
                .remove(path)
                .map_err(|e| Error::io("remove", path, e))
        };
        result?;
        if self.sync {
            self.storage
                .sync_dir(&self.dir)
                .map_err(|e| Error::io("sync directory", &self.dir, e))?;
        }
        if keep {
            let file = Arc::clone(file);
            file.drop_from_cache();
            self.pool.lock().ready.push(Spare {
                path: spare_path,
                file,
                recycled: true,
            });
        }
        Ok(())
    }

    /// Tells the helper thread to end.
    pub fn close(&self) {
        self.pool.lock().closing = true;
        self.wake.notify_one();
    }

    /// The main function of the helper thread: creates a zeroed file whenever there is no spare file.
    pub fn run(&self) {
        loop {
            let mut pool = self.pool.lock();
            while !pool.check_requested && !pool.closing {
                self.wake.wait(&mut pool);
            }
            if pool.closing {
                return;
            }
            pool.check_requested = false;
            let needed = pool.ready.is_empty() && !pool.saves_space;
            drop(pool);
            if needed {
                self.add_zeroed();
            }
        }
    }

    fn add_zeroed(&self) {
        let path = self.new_path();
        match self.create_zeroed(&path) {
            Ok(Some(file)) => {
                self.pool.lock().ready.push(Spare {
                    path,
                    file,
                    recycled: false,
                });
            }
            // If the log was closed, the incomplete file is too short and is removed at the next start.
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(file = %path.display(), %error, "cannot prepare a log segment");
                let _ignored = self.storage.remove(&path);
            }
        }
    }

    fn create_zeroed(&self, path: &Path) -> std::io::Result<Option<Arc<dyn File>>> {
        let file = self.storage.create(path)?;
        let zeros = vec![0; FAST.chunk_bytes];
        let mut offset = 0;
        while offset < self.segment_bytes {
            if self.pool.lock().closing {
                return Ok(None);
            }
            if self.saves_space() {
                return self.storage.remove(path).map(|()| None);
            }
            let pace = Pace::needed(self.segment_bytes, offset, self.free_bytes.load(Relaxed));
            let left = usize::try_from(self.segment_bytes - offset).unwrap_or(pace.chunk_bytes);
            let chunk = zeros.get(..left.min(pace.chunk_bytes)).unwrap_or(&zeros);
            file.write_at(chunk, offset)?;
            if self.sync {
                file.sync()?;
            }
            offset += chunk.len() as u64;
            std::thread::sleep(pace.pause);
        }
        file.drop_from_cache();
        Ok(Some(file))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeroing_hurries_only_while_the_log_gains_on_it() {
        let pace = |zeroed_mib: u64, free_mib: u64| {
            Pace::needed(64 << 20, zeroed_mib << 20, free_mib << 20)
        };
        assert_eq!([pace(0, 64), pace(8, 60), pace(63, 33)], [SLOW; 3]);
        assert_eq!([pace(7, 60), pace(63, 32), pace(63, 1)], [FAST; 3]);
    }
}
