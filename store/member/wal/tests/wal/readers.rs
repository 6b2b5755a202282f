//! Readers that run at the same time as the writer see only correct entries.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use mainstay_wal::{Options, Wal};
use tempfile::tempdir;

use crate::support::{append, entries, entry, id, options, wait};

#[test]
fn readers_never_see_a_wrong_entry_while_segments_are_recycled() {
    let dir = tempdir().unwrap();
    // Keep nothing in memory, so that every durable entry is read from disk.
    let options = Options {
        tail_bytes_max: 0,
        sync: false,
        zero_next_segment: true,
        ..options(dir.path())
    };
    let wal = Wal::open(options).unwrap();
    append(&wal, entries(1, 0..1, 500));
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let readers: Vec<_> = (0..2)
            .map(|_| {
                scope.spawn(|| {
                    let mut seen = 0;
                    while !stop.load(Ordering::SeqCst) {
                        let from = wal.state().purged.map_or(0, |purged| purged.index + 1);
                        let found = wal.read(from, from + 40, usize::MAX).unwrap();
                        for (index, found) in (from..).zip(&found) {
                            assert_eq!(*found, entry(1, index, 500));
                        }
                        seen += found.len();
                    }
                    seen
                })
            })
            .collect();
        for round in 0..400 {
            let next = 1 + round * 10;
            append(&wal, entries(1, next..next + 10, 500));
            if round % 5 == 4 {
                wait(|done| wal.purge(id(1, next - 10), done)).unwrap();
            }
        }
        stop.store(true, Ordering::SeqCst);
        for reader in readers {
            assert!(reader.join().unwrap() > 0);
        }
    });
}

#[test]
fn entries_in_memory_are_read_without_the_disk() {
    let dir = tempdir().unwrap();
    let options = Options {
        tail_bytes_max: 1000,
        ..options(dir.path())
    };
    let wal = Wal::open(options).unwrap();
    append(&wal, entries(1, 0..10, 300));
    append(&wal, entries(1, 10..11, 300));
    assert_eq!(wal.read_cached(0, 11, usize::MAX).unwrap(), None);
    let newest = wal.read_cached(9, 11, usize::MAX).unwrap();
    assert_eq!(newest, Some(entries(1, 9..11, 300)));
    let one = wal.read_cached(9, 11, 1).unwrap();
    assert_eq!(one, Some(entries(1, 9..10, 300)));
    assert_eq!(wal.read_cached(11, 20, 1).unwrap(), Some(Vec::new()));
}
