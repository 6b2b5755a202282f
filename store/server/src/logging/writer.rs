//! The queue of log lines, and the thread that writes them. `tracing-appender` is not used: its queue has no limit
//! in bytes.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use super::journal::Journal;
use super::rotation::RotatingFile;
use crate::settings::{LogOutput, Rotation};

/// Largest number of lines in the queue. Further lines are dropped.
const LINES_MAX: usize = 8192;
/// Largest total size of these lines in bytes.
const BYTES_MAX: usize = 8 * 1024 * 1024;
/// How long the process waits for the remaining lines when it ends.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Number of dropped lines since the process started.
pub static DROPPED: LazyLock<Arc<AtomicU64>> = LazyLock::new(Arc::default);

/// Adds lines to the queue. It never blocks.
pub struct Writer {
    lines: SyncSender<String>,
    /// Total size of the lines that are not written yet, in bytes.
    waiting_bytes: Arc<AtomicUsize>,
}

/// Keeps the log open. Dropping it waits a short time for the remaining lines.
pub struct Guard {
    lines: SyncSender<String>,
    thread_done: Receiver<()>,
}

/// Opens the outputs and starts the writing thread. The error names the output that cannot be opened.
pub fn open(
    outputs: &[LogOutput],
    rotation: Option<&Rotation>,
) -> Result<(Writer, Guard), (PathBuf, io::Error)> {
    let mut sinks: Vec<Box<dyn Write + Send>> = Vec::new();
    for output in outputs {
        sinks.push(match output {
            LogOutput::Stderr => Box::new(io::stderr()),
            LogOutput::Stdout => Box::new(io::stdout()),
            LogOutput::Journal => {
                let journal = Journal::open();
                Box::new(journal.map_err(|error| (PathBuf::from("systemd/journal"), error))?)
            }
            LogOutput::File(path) => file(path, rotation).map_err(|error| (path.clone(), error))?,
        });
    }
    let (lines, receiver) = sync_channel::<String>(LINES_MAX);
    let waiting_bytes = Arc::new(AtomicUsize::new(0));
    let writer = Writer {
        lines: lines.clone(),
        waiting_bytes: waiting_bytes.clone(),
    };
    let (done, thread_done) = sync_channel(1);
    let spawn_result = std::thread::Builder::new()
        .name("log".to_owned())
        .spawn(move || {
            for line in receiver {
                if line.is_empty() {
                    break;
                }
                for sink in &mut sinks {
                    // Ignore errors: there is no other place to report them.
                    let _ = sink.write_all(line.as_bytes()).and_then(|()| sink.flush());
                }
                waiting_bytes.fetch_sub(line.len(), Relaxed);
            }
            let _ = done.send(());
        });
    spawn_result.map_err(|error| (PathBuf::from("log thread"), error))?;
    Ok((writer, Guard { lines, thread_done }))
}

fn file(path: &Path, rotation: Option<&Rotation>) -> io::Result<Box<dyn Write + Send>> {
    Ok(match rotation {
        Some(rotation) => Box::new(RotatingFile::open(path, rotation)?),
        None => Box::new(File::options().create(true).append(true).open(path)?),
    })
}

impl Writer {
    #[cfg(test)]
    pub fn to(lines: SyncSender<String>) -> Writer {
        Writer {
            lines,
            waiting_bytes: Arc::default(),
        }
    }

    pub fn write(&self, line: String) {
        let bytes = line.len();
        let waiting_bytes = self.waiting_bytes.fetch_add(bytes, Relaxed);
        let fits = waiting_bytes.saturating_add(bytes) <= BYTES_MAX;
        if !fits || self.lines.try_send(line).is_err() {
            self.waiting_bytes.fetch_sub(bytes, Relaxed);
            DROPPED.fetch_add(1, Relaxed);
        }
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        // The `tracing` subscriber never drops its sender, so an empty line marks the end. If the queue is full,
        // the output does not work anyway, so do not wait.
        if self.lines.try_send(String::new()).is_ok() {
            let _ = self.thread_done.recv_timeout(SHUTDOWN_TIMEOUT);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closing_the_log_waits_for_the_lines() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let (writer, guard) = open(&[LogOutput::File(path.clone())], None).unwrap();
        for n in 0..100 {
            writer.write(format!("{n}\n"));
        }
        drop(guard);
        let text = std::fs::read_to_string(path).unwrap();
        assert_eq!(text.lines().count(), 100);
        let nowhere = dir.path().join("none/log");
        assert!(open(&[LogOutput::File(nowhere)], None).is_err());
    }

    /// Both limits (lines and bytes) are checked in one test, because all tests of the process share the count of
    /// dropped lines.
    #[test]
    fn a_full_queue_drops_and_counts_lines() {
        let half = "x".repeat(BYTES_MAX / 2);
        for (capacity, line) in [(1, "x\n"), (LINES_MAX, &half)] {
            let (lines, receiver) = sync_channel(capacity);
            let writer = Writer::to(lines);
            let before = DROPPED.load(Relaxed);
            for _ in 0..4 {
                writer.write(line.to_owned());
            }
            let kept = receiver.try_iter().count();
            assert_eq!(kept as u64 + DROPPED.load(Relaxed) - before, 4);
            assert_eq!(kept, capacity.min(2));
        }
    }
}
