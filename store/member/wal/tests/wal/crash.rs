//! Tests with crash images. Any part of the last, unsynced batch may have reached the disk. The log must
//! open with all acknowledged entries, and with all entries of the torn batch or none of them.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use mainstay_wal::storage::{File, Storage};
use mainstay_wal::{Entry, Options, Wal};
use parking_lot::Mutex;
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};
use tempfile::tempdir;

use crate::power_cut::{Piece, PowerCut};
use crate::support::{all, append, copy_dir, entries, id, open, options, segments, wait};

const PAGE: usize = 4096;

type Keep = Box<dyn FnMut(&Piece) -> bool + Send>;

/// A file system that cuts the power just before a chosen sync.
struct CutAtSync {
    power: PowerCut,
    armed: AtomicBool,
    /// Number of syncs that succeed before the power cut.
    syncs_left: AtomicUsize,
    piece_bytes: usize,
    keep: Mutex<Keep>,
}

#[derive(Clone)]
struct Cutter(Arc<CutAtSync>);

impl Cutter {
    fn new(piece_bytes: usize, keep: Keep) -> Self {
        Self(Arc::new(CutAtSync {
            power: PowerCut::new(),
            armed: AtomicBool::new(false),
            syncs_left: AtomicUsize::new(0),
            piece_bytes,
            keep: Mutex::new(keep),
        }))
    }

    /// Lets the given number of syncs succeed and cuts the power just before the next one.
    fn arm(&self, syncs: usize) {
        self.0.syncs_left.store(syncs, Ordering::SeqCst);
        self.0.armed.store(true, Ordering::SeqCst);
    }

    fn cut_if_armed(&self) {
        if self.0.armed.load(Ordering::SeqCst)
            && self.0.syncs_left.fetch_sub(1, Ordering::SeqCst) == 0
        {
            let mut keep = self.0.keep.lock();
            self.0.power.cut_keeping(self.0.piece_bytes, &mut *keep);
        }
    }

    fn wrap(&self, file: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(CutterFile {
            cutter: self.clone(),
            file,
        })
    }
}

impl Storage for Cutter {
    fn create_dir(&self, dir: &Path) -> std::io::Result<()> {
        self.0.power.create_dir(dir)
    }
    fn list(&self, dir: &Path) -> std::io::Result<Vec<String>> {
        self.0.power.list(dir)
    }
    fn create(&self, path: &Path) -> std::io::Result<Arc<dyn File>> {
        Ok(self.wrap(self.0.power.create(path)?))
    }
    fn open(&self, path: &Path) -> std::io::Result<Arc<dyn File>> {
        Ok(self.wrap(self.0.power.open(path)?))
    }
    fn rename(&self, from: &Path, to: &Path) -> std::io::Result<()> {
        self.0.power.rename(from, to)
    }
    fn remove(&self, path: &Path) -> std::io::Result<()> {
        self.0.power.remove(path)
    }
    fn sync_dir(&self, dir: &Path) -> std::io::Result<()> {
        self.cut_if_armed();
        self.0.power.sync_dir(dir)
    }
}

struct CutterFile {
    cutter: Cutter,
    file: Arc<dyn File>,
}

impl File for CutterFile {
    fn len(&self) -> std::io::Result<u64> {
        self.file.len()
    }
    fn allocate(&self, len: u64) -> std::io::Result<()> {
        self.file.allocate(len)
    }
    fn read_at(&self, buf: &mut [u8], offset: u64) -> std::io::Result<()> {
        self.file.read_at(buf, offset)
    }
    fn write_at(&self, buf: &[u8], offset: u64) -> std::io::Result<()> {
        self.file.write_at(buf, offset)
    }
    fn sync(&self) -> std::io::Result<()> {
        self.cutter.cut_if_armed();
        self.file.sync()
    }
}

/// Writes a log and cuts the power during the sync of the entries in `last`. If `recycled` is true, these
/// entries go into a recycled segment file. Returns the acknowledged entries.
fn crash(dir: &Path, recycled: bool, last: &[Entry], piece_bytes: usize, keep: Keep) -> Vec<Entry> {
    let cutter = Cutter::new(piece_bytes, keep);
    let storage = Arc::new(cutter.clone());
    let wal = Wal::open(Options {
        storage,
        ..options(dir)
    })
    .unwrap();
    let first = last[0].id.index;
    // The loop below writes one batch for each entry, and 15 such batches fit into a segment. If `recycled` is
    // true, the loop purges the first segment, and the third segment reuses that file.
    let begin = if recycled { first - 34 } else { first - 3 };
    for index in begin..first {
        append(&wal, entries(1, index..index + 1, 900));
        if recycled && index == first - 8 {
            wait(|done| wal.purge(id(1, index), done)).unwrap();
        }
    }
    // Byte 9 of the segment header says whether the file was used before.
    let newest = std::fs::read(segments(dir).last().unwrap()).unwrap();
    assert_eq!(
        newest[9] == 1,
        recycled,
        "the `recycled` flag in the header of the newest segment is wrong"
    );
    let acknowledged = all(&wal);
    cutter.arm(0);
    wait(|done| wal.append(last.to_vec(), done)).unwrap_err();
    assert!(wal.poisoned().is_some());
    acknowledged
}

/// Opens a crash image and checks its entries. It must have the acknowledged entries, and also the entries in
/// `last` if `survived` is true. Then opens the image again and appends new entries.
fn check(dir: &Path, acknowledged: &[Entry], last: &[Entry], survived: bool, what: &str) {
    let mut expected = acknowledged.to_vec();
    if survived {
        expected.extend_from_slice(last);
    }
    let open_without_sync = || {
        Wal::open(Options {
            sync: false,
            ..options(dir)
        })
        .expect(what)
    };
    let wal = open_without_sync();
    assert_eq!(all(&wal), expected, "{what}");
    wal.close();
    let wal = open_without_sync();
    assert_eq!(
        wal.state().recovered.torn_tail,
        None,
        "{what}: the second recovery found another torn tail"
    );
    assert_eq!(all(&wal), expected, "{what}: second recovery");
    let next = expected.last().unwrap().id.index + 1;
    let more = entries(2, next..next + 2, 700);
    append(&wal, more.clone());
    wal.close();
    expected.extend(more);
    let wal = open(dir);
    assert_eq!(all(&wal), expected, "{what}: after new entries");
}

/// Tests one crash image for each mask. The bits of a mask choose the pieces of `last` that reach the disk.
fn check_subsets(
    recycled: bool,
    piece_bytes: usize,
    last: &[Entry],
    masks: impl Iterator<Item = u64>,
) {
    // A batch header has 40 bytes, and a record header has 28.
    let batch_len: usize = 40
        + last
            .iter()
            .map(|entry| 28 + entry.payload.len())
            .sum::<usize>();
    for mask in masks {
        let dir = tempdir().unwrap();
        let mut piece_number = 0;
        let keep = move |part: &Piece| {
            let kept = matches!(part, Piece::Data { .. }) && mask >> piece_number & 1 == 1;
            piece_number += 1;
            kept
        };
        let acknowledged = crash(dir.path(), recycled, last, piece_bytes, Box::new(keep));
        // Pieces that contain only padding do not matter: nothing reads them.
        let needed_mask = (1 << batch_len.div_ceil(piece_bytes)) - 1;
        let survived = mask & needed_mask == needed_mask;
        let what = format!("recycled {recycled}, pieces of {piece_bytes}, kept {mask:#b}");
        check(dir.path(), &acknowledged, last, survived, &what);
    }
}

#[test]
fn any_pages_of_the_last_batch_may_be_lost_in_a_new_segment() {
    check_subsets(false, PAGE, &entries(1, 3..8, 4000), 0..1 << 5);
}

#[test]
fn any_pages_of_the_last_batch_may_be_lost_in_a_recycled_segment() {
    check_subsets(true, PAGE, &entries(1, 100..105, 4000), 0..1 << 5);
}

#[test]
fn any_sectors_of_a_page_may_be_lost_in_a_new_segment() {
    check_subsets(false, 512, &entries(1, 3..8, 700), 0..1 << 8);
}

#[test]
fn any_sectors_of_a_page_may_be_lost_in_a_recycled_segment() {
    check_subsets(true, 512, &entries(1, 100..105, 700), 0..1 << 8);
}

#[test]
fn random_sectors_of_many_pages_may_be_lost() {
    let mut rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let masks: Vec<u64> = (0..200).map(|_| rng.next_u64() | rng.next_u64()).collect();
    for (recycled, first) in [(false, 3), (true, 100)] {
        let last = entries(1, first..first + 5, 4000);
        check_subsets(recycled, 512, &last, masks.iter().copied());
    }
}

#[test]
fn the_last_batch_may_end_at_any_byte() {
    let dir = tempdir().unwrap();
    let wal = open(dir.path());
    append(&wal, entries(1, 0..3, 100));
    append(&wal, entries(1, 3..6, 100));
    let last = entries(1, 6..9, 50);
    append(&wal, last.clone());
    let path = segments(dir.path()).remove(0);
    let image = tempdir().unwrap();
    copy_dir(dir.path(), image.path()); // Copy before `close`, which writes another batch.
    wal.close();
    let image = std::fs::read(image.path().join(path.file_name().unwrap())).unwrap();
    let (start, batch_len) = (3 * PAGE, 40 + 3 * (28 + 50));
    for cut in 0..batch_len {
        for shorten in [false, true] {
            let dir = tempdir().unwrap();
            let mut bytes = image.clone();
            if shorten {
                bytes.truncate(start + cut);
            } else {
                bytes[start + cut..].fill(0);
            }
            std::fs::write(dir.path().join(path.file_name().unwrap()), &bytes).unwrap();
            let wal = Wal::open(Options {
                sync: false,
                ..options(dir.path())
            })
            .unwrap();
            assert_eq!(all(&wal), entries(1, 0..6, 100), "cut at {cut}");
            let torn_tail = wal
                .state()
                .recovered
                .torn_tail
                .map(|tail| (tail.offset, tail.bytes));
            // The first bytes of a batch are a checksum, which may start with zeros.
            let has_torn_bytes = image[start..start + cut].iter().any(|byte| *byte != 0);
            assert_eq!(torn_tail.is_some(), has_torn_bytes, "cut at {cut}");
            assert!(torn_tail.is_none_or(|(offset, bytes)| offset == start as u64 && bytes > 0));
            wal.close();
            let what = format!("cut at {cut}");
            check(dir.path(), &entries(1, 0..6, 100), &last, false, &what);
        }
    }
}

#[test]
fn a_power_cut_while_segments_start_and_are_recycled_loses_nothing() {
    // A batch of one entry takes one page. During about twenty batches and one purge, the log starts two
    // segments and recycles one. It syncs headers, file names and batches separately. Each run cuts the
    // power at a different sync. File names that were not synced are lost in one run and kept in
    // another.
    for (syncs, keep_names) in (0..34).flat_map(|syncs| [(syncs, false), (syncs, true)]) {
        let dir = tempdir().unwrap();
        let keep = move |piece: &Piece| keep_names && matches!(piece, Piece::Name);
        let cutter = Cutter::new(PAGE, Box::new(keep));
        let storage = Arc::new(cutter.clone());
        let wal = Wal::open(Options {
            storage,
            ..options(dir.path())
        })
        .unwrap();
        for index in 0..13 {
            append(&wal, entries(1, index..index + 1, 100));
        }
        cutter.arm(syncs);
        let mut acknowledged_end = 13;
        let mut purged = None;
        for index in 13..60 {
            match wait(|done| wal.append(entries(1, index..index + 1, 100), done)) {
                Ok(()) => acknowledged_end = index + 1,
                Err(_) => break,
            }
            if index == 17 && wait(|done| wal.purge(id(1, 15), done)).is_ok() {
                purged = Some(id(1, 15));
            }
        }
        assert!(wal.poisoned().is_some(), "the power was never cut");
        drop(wal);
        let wal = open(dir.path());
        let first = if purged.is_some() { 16 } else { 0 };
        assert_eq!(
            all(&wal),
            entries(1, first..acknowledged_end, 100),
            "power cut after {syncs} syncs, keep_names: {keep_names}"
        );
        assert_eq!(
            wal.state().purged,
            purged,
            "power cut after {syncs} syncs, keep_names: {keep_names}"
        );
        append(
            &wal,
            entries(2, acknowledged_end..acknowledged_end + 20, 100),
        );
        wal.close();
        assert!(Wal::open(options(dir.path())).is_ok());
    }
}
