//! The thread that keeps the mark (`mark.rs`) up to date. The log never waits for it, because the
//! mark may be on another, slower disk.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::Error;
use crate::mark::{Mark, Position};

/// Pause after each write of the mark. If the process is killed, the mark is about this far behind.
const WRITE_PAUSE: Duration = Duration::from_millis(10);
/// Time between two syncs of the mark. After a power cut, the mark is about this far behind. The
/// mark is also synced for each new segment, and when the log is closed.
const SYNC_INTERVAL: Duration = Duration::from_secs(5);

/// Dropping this value writes the last position and ends the thread.
pub(crate) struct MarkWriter {
    request: Arc<Mutex<Request>>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Clone, Copy)]
struct Request {
    position: Position,
    closing: bool,
}

impl MarkWriter {
    /// `mark` is the present content of the file.
    pub fn start(path: PathBuf, mark: Mark, sync: bool) -> Result<MarkWriter, Error> {
        let file = File::options().write(true).open(&path);
        let file = file.map_err(|error| Error::io("open", &path, error))?;
        let request = Arc::new(Mutex::new(Request {
            position: mark.position,
            closing: false,
        }));
        let mark_file = MarkFile {
            file,
            path: path.clone(),
            mark,
            sync,
            has_failed: false,
        };
        let shared = Arc::clone(&request);
        let thread = thread::Builder::new().name("wal-mark".to_owned());
        let thread = thread.spawn(move || mark_file.run(&shared));
        let thread = thread.map_err(|error| Error::io("start the thread for", &path, error))?;
        let thread = Some(thread);
        Ok(MarkWriter { request, thread })
    }

    /// Reports that the log is durable up to `position`. Under load this makes no system call,
    /// because the thread is then in its pause and is not parked.
    pub fn advance(&self, position: Position) {
        self.request.lock().position = position;
        if let Some(thread) = &self.thread {
            thread.thread().unpark();
        }
    }
}

impl Drop for MarkWriter {
    fn drop(&mut self) {
        self.request.lock().closing = true;
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            if thread.join().is_err() {
                tracing::error!("the thread that writes the mark of the log has panicked");
            }
        }
    }
}

struct MarkFile {
    file: File,
    path: PathBuf,
    mark: Mark,
    sync: bool,
    has_failed: bool,
}

impl MarkFile {
    fn run(mut self, request: &Mutex<Request>) {
        let (mut synced, mut synced_at) = (self.mark.position, Instant::now());
        loop {
            let Request { position, closing } = *request.lock();
            let has_moved = position != self.mark.position;
            if has_moved {
                self.mark.position = position;
                let written = self.file.write_all_at(self.mark.encode().as_bytes(), 0);
                self.report(written);
            }
            let until_sync = SYNC_INTERVAL.saturating_sub(synced_at.elapsed());
            let is_due = closing || position.sequence != synced.sequence || until_sync.is_zero();
            if position != synced && is_due {
                if self.sync {
                    self.report(self.file.sync_data());
                }
                (synced, synced_at) = (position, Instant::now());
            }
            if closing {
                return;
            } else if has_moved {
                thread::sleep(WRITE_PAUSE);
            } else if position == synced {
                thread::park();
            } else {
                thread::park_timeout(until_sync);
            }
        }
    }

    /// A mark that stays behind loses no data, so the log continues after a failure.
    fn report(&mut self, result: std::io::Result<()>) {
        if let Err(error) = result
            && !std::mem::replace(&mut self.has_failed, true)
        {
            tracing::warn!(
                file = %self.path.display(),
                %error,
                "cannot update the mark of the log; the next start may not detect an older copy of the log"
            );
        }
    }
}
