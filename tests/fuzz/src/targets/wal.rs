//! Our log. The parts of the input are pages, and a page with a segment header starts a new file.
//! `docs/internals/formats.md#the-format-of-the-log` has the offsets of the fields.

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use mainstay_wal::{Callback, Entry, EntryId, Error, Options, Wal};

use crate::input::{PAGE, from_pages, pages, xor};
use crate::memory_disk::MemoryDisk;

const DIR: &str = "log";
const BATCH_HEADER: usize = 40;
const RECORD_HEADER: usize = 28;

pub fn run(input: &[u8]) -> bool {
    let disk = Arc::new(MemoryDisk::default());
    let copy = tempfile::tempdir().unwrap();
    for mut segment in segments(input) {
        toggle_checksums(&mut segment);
        let name = format!("{:016x}.wal", number::<8>(&segment, 16));
        fs::write(copy.path().join(&name), &segment).unwrap();
        disk.put(PathBuf::from(DIR).join(name), segment);
    }
    // `mainstay inspect` has its own reader, which continues after damage.
    mainstay_wal::last_entry(copy.path()).unwrap();
    let before = disk.files();
    match open(&disk) {
        Ok(wal) => check_open_log(wal, &disk),
        Err(Error::Io { .. } | Error::NoSpace { .. }) => return false,
        Err(error) => {
            assert!(disk.files() == before, "a refused log was changed: {error}");
            return false;
        }
    }
    true
}

/// A log that opens has no gaps, takes a new entry, and has the same content after a restart.
fn check_open_log(wal: Wal, disk: &Arc<MemoryDisk>) {
    let before = wal.state();
    let mut expected = entries(&wal);
    let last = expected.last().map(|entry| entry.id);
    assert_eq!(last.or(before.purged), before.last);
    let index = before.last.map_or(0, |last| last.index.saturating_add(1));
    if index < u64::MAX {
        let next = entry(9, index);
        wait(|done| wal.append(vec![next.clone()], done));
        expected.push(next);
    }
    wal.close();
    let wal = open(disk).expect("the log opened before");
    let after = wal.state();
    assert_eq!(entries(&wal), expected);
    assert_eq!((after.vote, after.purged), (before.vote, before.purged));
    assert_eq!(after.recovered.torn_tail, None);
}

fn entries(wal: &Wal) -> Vec<Entry> {
    let state = wal.state();
    let count = state.recovered.entries;
    let Some(last) = state.last.filter(|_| count > 0) else {
        return Vec::new();
    };
    let first = last.index - (count - 1);
    let entries = wal.read(first, u64::MAX, usize::MAX).unwrap();
    let indexes = entries.iter().map(|entry| entry.id.index);
    assert!(indexes.eq(first..=last.index), "{entries:?} in {state:?}");
    entries
}

fn segments(input: &[u8]) -> Vec<Vec<u8>> {
    let mut segments: Vec<Vec<u8>> = Vec::new();
    for page in pages(input) {
        match segments.last_mut() {
            Some(segment) if !page.starts_with(b"MSTNDWAL") => segment.extend(page),
            _ => segments.push(page),
        }
    }
    segments
}

/// Applies [`xor`] to each checksum, and to the generation and offset in each batch header.
fn toggle_checksums(segment: &mut [u8]) {
    let sum = crc32c::crc32c(&segment[..56]);
    xor(&mut segment[56..60], &sum.to_le_bytes());
    let generation = number::<8>(segment, 24).to_le_bytes();
    let position = |at: usize| [generation, (at as u64).to_le_bytes()].concat();
    for batch in (PAGE..segment.len()).step_by(PAGE) {
        let header = &mut segment[batch..][..BATCH_HEADER];
        if &header[4..8] != b"MWB1" {
            continue;
        }
        let correct = [&header[4..8], &position(batch), &header[24..]].concat();
        xor(&mut header[..4], &crc32c::crc32c(&correct).to_le_bytes());
        xor(&mut header[8..24], &position(batch));
        let mut at = batch + BATCH_HEADER;
        let end = segment
            .len()
            .min(at + number::<4>(segment, batch + 32) as usize);
        while at + RECORD_HEADER <= end {
            let next = end.min(at + RECORD_HEADER + number::<4>(segment, at + 4) as usize);
            let sum = crc32c::crc32c_append(crc32c::crc32c(&position(at)), &segment[at + 4..next]);
            xor(&mut segment[at..at + 4], &sum.to_le_bytes());
            at = next;
        }
    }
}

fn number<const BYTES: usize>(bytes: &[u8], at: usize) -> u64 {
    let mut number = [0; 8];
    number[..BYTES].copy_from_slice(&bytes[at..at + BYTES]);
    u64::from_le_bytes(number)
}

fn open(disk: &Arc<MemoryDisk>) -> Result<Wal, Error> {
    Wal::open(Options {
        segment_bytes: 5 * PAGE as u64,
        zero_next_segment: false,
        storage: disk.clone(),
        ..Options::new(DIR)
    })
}

fn entry(term: u64, index: u64) -> Entry {
    Entry {
        id: EntryId { term, index },
        kind: 1,
        payload: Bytes::from_static(b"put"),
    }
}

/// Makes a change and waits until it is written. So each change gets its own batch.
fn wait(change: impl FnOnce(Callback) -> Result<(), Error>) {
    let (sender, receiver) = mpsc::channel();
    change(Box::new(move |result| drop(sender.send(result)))).unwrap();
    receiver.recv().unwrap().unwrap();
}

/// One log after each of its changes. The later ones have several segments.
pub fn seeds() -> Vec<Vec<u8>> {
    let disk = Arc::new(MemoryDisk::default());
    let wal = open(&disk).unwrap();
    let changes: [&dyn Fn(Callback) -> Result<(), Error>; 7] = [
        &|done| wal.append(vec![entry(1, 0), entry(1, 1), entry(2, 2)], done),
        &|done| wal.save_vote("vote".into(), done),
        &|done| wal.truncate_after(Some(1), done),
        &|done| {
            wal.save_committed("hint".into())?;
            wal.append(vec![entry(3, 2), entry(3, 3)], done)
        },
        &|done| wal.purge(entry(1, 1).id, done),
        &|done| wal.purge(entry(4, 8).id, done),
        &|done| wal.append(vec![entry(4, 9)], done),
    ];
    let seed = |change: &dyn Fn(Callback) -> Result<(), Error>| {
        wait(change);
        let mut files = disk.files();
        files.retain(|path, _| path.extension().is_some_and(|end| end == "wal"));
        let mut segments: Vec<_> = files.into_values().collect();
        for segment in &mut segments {
            toggle_checksums(segment);
        }
        from_pages(&segments.concat())
    };
    changes.into_iter().map(seed).collect()
}
