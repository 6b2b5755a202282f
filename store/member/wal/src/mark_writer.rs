//! The thread that keeps the mark (`mark.rs`) up to date. The log never waits for it, because the
//! mark may be on another, slower disk.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use crate::Error;
use crate::mark::{Mark, Position};

/// Pause after each write of the mark. If the process is killed, the mark is at most this far behind, unless its disk is slow.
/// A new segment and the close of the log end the pause.
const WRITE_PAUSE: Duration = Duration::from_millis(100);
/// Time between two syncs of the mark. After a power cut, the mark is about this far behind. The
/// mark is also synced for each new segment, and when the log is closed.
const SYNC_INTERVAL: Duration = Duration::from_secs(5);

/// Dropping this value writes the last position and ends the thread.
pub(crate) struct MarkWriter {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    request: Mutex<Request>,
    changed: Condvar,
}

struct Request {
    position: Position,
    closing: bool,
    /// The thread waits for the end of its pause, not for a new position.
    is_pausing: bool,
}

impl MarkWriter {
    /// `mark` is the present content of the file.
    pub fn start(path: PathBuf, mark: Mark, sync: bool) -> Result<MarkWriter, Error> {
        MarkWriter::with_pause(path, mark, sync, WRITE_PAUSE)
    }

    fn with_pause(
        path: PathBuf,
        mark: Mark,
        sync: bool,
        pause: Duration,
    ) -> Result<MarkWriter, Error> {
        let file = File::options().write(true).open(&path);
        let file = file.map_err(|error| Error::io("open", &path, error))?;
        let shared = Arc::new(Shared {
            request: Mutex::new(Request {
                position: mark.position,
                closing: false,
                is_pausing: false,
            }),
            changed: Condvar::new(),
        });
        let mark_file = MarkFile {
            file,
            path: path.clone(),
            mark,
            sync,
            has_failed: false,
        };
        let of_thread = Arc::clone(&shared);
        let thread = thread::Builder::new().name("wal-mark".to_owned());
        let thread = thread.spawn(move || mark_file.run(&of_thread, pause));
        let thread = thread.map_err(|error| Error::io("start the thread for", &path, error))?;
        let thread = Some(thread);
        Ok(MarkWriter { shared, thread })
    }

    /// Reports that the log is durable up to `position`. Under load this makes no system call,
    /// because the thread is then in its pause.
    pub fn advance(&self, position: Position) {
        let mut request = self.shared.request.lock();
        let must_wake = !request.is_pausing || position.sequence != request.position.sequence;
        request.position = position;
        drop(request);
        if must_wake {
            self.shared.changed.notify_one();
        }
    }
}

impl Drop for MarkWriter {
    fn drop(&mut self) {
        self.shared.request.lock().closing = true;
        self.shared.changed.notify_one();
        if self
            .thread
            .take()
            .is_some_and(|thread| thread.join().is_err())
        {
            tracing::error!("the thread that writes the mark of the log has panicked");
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
    fn run(mut self, shared: &Shared, pause: Duration) {
        let (mut synced, mut synced_at) = (self.mark.position, Instant::now());
        loop {
            let Request {
                position, closing, ..
            } = *shared.request.lock();
            let pause_end = Instant::now() + pause;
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
            }
            let mut request = shared.request.lock();
            request.is_pausing = has_moved;
            let has_news = match has_moved {
                true => request.position.sequence != position.sequence,
                false => request.position != position,
            };
            if has_news || request.closing {
                continue;
            }
            if has_moved {
                shared.changed.wait_until(&mut request, pause_end);
            } else if position == synced {
                shared.changed.wait(&mut request);
            } else {
                shared.changed.wait_for(&mut request, until_sync);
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

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(30);

    fn mark(sequence: u64, offset: u64) -> Mark {
        let position = Position {
            sequence,
            generation: 1,
            offset,
            max_index: 1,
        };
        Mark {
            owner: 1,
            log_id: 1,
            position,
        }
    }

    fn start(pause: Duration) -> (tempfile::NamedTempFile, MarkWriter) {
        let file = tempfile::NamedTempFile::new().unwrap();
        let writer = MarkWriter::with_pause(file.path().to_owned(), mark(1, 0), false, pause);
        (file, writer.unwrap())
    }

    fn contains(file: &tempfile::NamedTempFile, mark: Mark) -> bool {
        std::fs::read_to_string(file).unwrap() == mark.encode()
    }

    fn wait_for(file: &tempfile::NamedTempFile, mark: Mark) {
        let began = Instant::now();
        while !contains(file, mark) {
            assert!(began.elapsed() < LIMIT, "{mark:?} is not written");
            thread::sleep(Duration::from_millis(1));
        }
    }

    #[test]
    fn a_position_that_arrives_in_the_pause_is_written_after_it() {
        let (file, writer) = start(WRITE_PAUSE);
        for offset in 1..=3 {
            writer.advance(mark(1, offset).position);
            wait_for(&file, mark(1, offset));
        }
    }

    #[test]
    fn only_a_new_segment_and_the_close_end_the_pause() {
        let (file, writer) = start(LIMIT * 100);
        for sequence in 1..=2 {
            writer.advance(mark(sequence, 1).position);
            wait_for(&file, mark(sequence, 1));
            writer.advance(mark(sequence, 2).position);
            assert!(contains(&file, mark(sequence, 1)));
        }
        drop(writer);
        assert!(contains(&file, mark(2, 2)));
    }
}
