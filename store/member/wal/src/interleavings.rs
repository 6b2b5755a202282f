//! Runs the steps of the callers and of the writer thread in many different orders. If a wake-up is lost, the
//! test fails with a deadlock, because no later change wakes the writer thread.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use shuttle::scheduler::{PctScheduler, RandomScheduler};
use shuttle::{Config, Runner, thread};

use crate::{Callback, Entry, EntryId, Options, Wal};

/// Number of orders that each of the two schedulers tries. Each run opens a log on disk.
const ORDERS: usize = 500;
/// Preemptions in one run of the `PctScheduler`.
const PREEMPTIONS: usize = 3;

fn explore(scenario: impl Fn() + Send + Sync + 'static) {
    let scenario = Arc::new(scenario);
    let same_scenario = scenario.clone();
    Runner::new(RandomScheduler::new(ORDERS), config()).run(move || same_scenario());
    Runner::new(PctScheduler::new(PREEMPTIONS, ORDERS), config()).run(move || scenario());
}

/// Runs a test in which only one thread uses the log. One order of the steps is enough for it.
pub(crate) fn run_once(test: impl Fn() + Send + Sync + 'static) {
    Runner::new(RandomScheduler::new(1), config()).run(test);
}

fn config() -> Config {
    let mut config = Config::new();
    // Opening files and formatting their names needs more than the default stack.
    config.stack_size = 1 << 20;
    config
}

fn options(dir: &std::path::Path) -> Options {
    Options {
        segment_bytes: 16 << 10,
        sync: false,
        zero_next_segment: false,
        ..Options::new(dir)
    }
}

fn entry(index: u64) -> Entry {
    Entry {
        id: EntryId { term: 1, index },
        kind: 0,
        payload: Bytes::from_static(b"payload"),
    }
}

/// Counts the changes that the log accepted, and the callbacks that it called.
#[derive(Clone, Default)]
struct Changes {
    accepted: Arc<AtomicUsize>,
    completed: Arc<AtomicUsize>,
}

impl Changes {
    fn submit(&self, change: impl FnOnce(Callback) -> Result<(), crate::Error>) -> bool {
        let completed = self.completed.clone();
        let done = Box::new(move |result: Result<(), crate::Error>| {
            result.unwrap();
            completed.fetch_add(1, Ordering::SeqCst);
        });
        let accepted = change(done).is_ok();
        self.accepted
            .fetch_add(usize::from(accepted), Ordering::SeqCst);
        accepted
    }
}

#[test]
fn closing_the_log_still_calls_back_for_every_accepted_change() {
    explore(|| {
        let dir = tempfile::tempdir().unwrap();
        let wal = Wal::open(options(dir.path())).unwrap();
        let changes = Changes::default();
        let (appender, counter) = (wal.clone(), changes.clone());
        let appends = thread::spawn(move || {
            for index in 0..3 {
                if !counter.submit(|done| appender.append(vec![entry(index)], done)) {
                    break;
                }
            }
        });
        let (vote_writer, counter) = (wal.clone(), changes.clone());
        let votes = thread::spawn(move || {
            counter.submit(|done| vote_writer.save_vote(Bytes::from_static(b"vote"), done));
            counter.submit(|done| vote_writer.purge(EntryId { term: 1, index: 0 }, done));
        });
        wal.clone().close();
        appends.join().unwrap();
        votes.join().unwrap();
        let accepted = changes.accepted.load(Ordering::SeqCst);
        assert_eq!(changes.completed.load(Ordering::SeqCst), accepted);
    });
}

#[test]
fn the_last_change_is_written_although_no_later_change_wakes_the_writer() {
    explore(|| {
        let dir = tempfile::tempdir().unwrap();
        let wal = Wal::open(options(dir.path())).unwrap();
        let (send, results) = shuttle::sync::mpsc::channel();
        for index in 0..2 {
            let send = send.clone();
            let done = Box::new(move |result| drop(send.send(result)));
            wal.append(vec![entry(index)], done).unwrap();
        }
        for _ in 0..2 {
            results.recv().unwrap().unwrap();
        }
        assert_eq!(wal.read(0, 2, usize::MAX).unwrap().len(), 2);
    });
}

/// A new leader replaces entries while the old ones are read from disk.
#[test]
fn a_read_never_returns_replaced_entries_together_with_new_ones() {
    explore(|| {
        let dir = tempfile::tempdir().unwrap();
        let options = Options {
            tail_bytes_max: 0,
            ..options(dir.path())
        };
        let wal = Wal::open(options).unwrap();
        let (send, results) = shuttle::sync::mpsc::channel();
        let done = Box::new(move |result| drop(send.send(result)));
        wal.append((0..2).map(entry).collect(), done).unwrap();
        results.recv().unwrap().unwrap();
        let reader = wal.clone();
        let read = thread::spawn(move || reader.read(0, 3, usize::MAX).unwrap());
        let new_entry = |index| Entry {
            id: EntryId { term: 2, index },
            ..entry(index)
        };
        wal.truncate_after(Some(0), Box::new(drop)).unwrap();
        let new_entries = (1..3).map(new_entry).collect();
        wal.append(new_entries, Box::new(drop)).unwrap();
        let read = read.join().unwrap();
        let terms: Vec<u64> = read.iter().map(|entry| entry.id.term).collect();
        assert!(
            terms == [1, 1] || [1, 2, 2].starts_with(&terms),
            "the read mixed old and new entries; their terms: {terms:?}"
        );
    });
}
