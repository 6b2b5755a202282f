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
use std::time::{Duration, Instant};

use crate::segment::FileName;
use crate::storage::{File, Storage};
use crate::sync::{Condvar, Mutex};
use crate::{Error, Options};

/// Largest number of spare files. Further free segments are removed.
pub(crate) const SPARES_MAX: usize = 2;

/// How the helper thread zeroes a file. The log's own syncs wait for each chunk.
#[derive(Clone, Copy)]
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
/// If no spare file was needed for this time, there is time for [`SLOW`].
const SLOW_AFTER: Duration = Duration::from_secs(10);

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

    /// Whether [`Spares::take`] would find a spare file.
    pub fn has_spare(&self) -> bool {
        !self.pool.lock().ready.is_empty()
    }

    /// Takes a spare file, if there is one. If the pool is empty afterwards, the helper thread creates a new one.
    pub fn take(&self) -> Option<Spare> {
        let mut pool = self.pool.lock();
        let spare = pool.ready.pop();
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
            let idle_since = Instant::now();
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
                let has_time = idle_since.elapsed() > SLOW_AFTER;
                self.add_zeroed(if has_time { SLOW } else { FAST });
            }
        }
    }

    fn add_zeroed(&self, pace: Pace) {
        let path = self.new_path();
        match self.create_zeroed(&path, pace) {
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

    fn create_zeroed(&self, path: &Path, pace: Pace) -> std::io::Result<Option<Arc<dyn File>>> {
        let file = self.storage.create(path)?;
        let zeros = vec![0; pace.chunk_bytes];
        let mut offset = 0;
        while offset < self.segment_bytes {
            if self.pool.lock().closing {
                return Ok(None);
            }
            if self.saves_space() {
                return self.storage.remove(path).map(|()| None);
            }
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
