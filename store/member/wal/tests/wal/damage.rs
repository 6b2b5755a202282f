//! A log with damage to durable bytes does not open. The error names file, offset and checksums, and the
//! files do not change.

use std::path::Path;

use mainstay_wal::{Error, Salvage, Wal};
use tempfile::tempdir;

use crate::support::{all, append, entries, id, open, options, segments, wait};

const PAGE: usize = 4096;

/// Writes batches of two entries. Each batch takes one page. Returns the segment files.
fn write_log(dir: &Path, batches: u64) -> Vec<std::path::PathBuf> {
    let wal = open(dir);
    for batch in 0..batches {
        append(&wal, entries(1, 2 * batch..2 * batch + 2, 60));
    }
    wal.close();
    segments(dir)
}

fn flip(path: &Path, at: usize, mask: u8) {
    let mut bytes = std::fs::read(path).unwrap();
    bytes[at] ^= mask;
    std::fs::write(path, bytes).unwrap();
}

#[test]
fn a_log_with_a_flipped_bit_below_a_durable_offset_does_not_open() {
    let dir = tempdir().unwrap();
    let path = write_log(dir.path(), 4).remove(0);
    let good = std::fs::read(&path).unwrap();
    // A batch header has 40 bytes, and a record header has 28.
    let batch_len = 40 + 2 * (28 + 60);
    // The pages of the first, a middle and the last batch. After a clean close, the log knows that the last
    // batch was durable too.
    for page in [1, 2, 4] {
        for byte in page * PAGE..page * PAGE + batch_len {
            flip(&path, byte, 1 << (byte % 8));
            let damaged = std::fs::read(&path).unwrap();
            match Wal::open(options(dir.path())).err() {
                Some(Error::Checksum {
                    file,
                    offset,
                    expected,
                    actual,
                }) => {
                    assert_eq!(file, path);
                    assert!(
                        (page * PAGE..=byte).contains(&(offset as usize)),
                        "byte {byte} is damaged, but the error names offset {offset}"
                    );
                    assert_ne!(expected, actual);
                }
                other => panic!("byte {byte}: expected a checksum error, got {other:?}"),
            }
            assert!(
                std::fs::read(&path).unwrap() == damaged,
                "opening a damaged log changed it"
            );
            std::fs::write(&path, &good).unwrap();
        }
    }
    assert_eq!(all(&open(dir.path())), entries(1, 0..8, 60));
}

#[test]
fn the_error_names_file_offset_and_checksums() {
    let dir = tempdir().unwrap();
    let path = write_log(dir.path(), 3).remove(0);
    flip(&path, PAGE + 40 + 28 + 5, 1);
    let text = Wal::open(options(dir.path())).err().unwrap().to_string();
    let start = format!(
        "raft log is corrupt: {} at offset 4136: expected ",
        path.display()
    );
    assert!(text.starts_with(&start), "{text}");
    assert!(
        text.contains("checksum 0x") && text.contains("actual 0x"),
        "{text}"
    );
}

#[test]
fn damaged_short_and_missing_segments_are_detected() {
    let dir = tempdir().unwrap();
    let files = write_log(dir.path(), 40);
    assert_eq!(files.len(), 3);
    let good = std::fs::read(&files[1]).unwrap();
    for page in [1, 7, 15] {
        flip(&files[1], page * PAGE + 41, 2);
        let error = Wal::open(options(dir.path())).err();
        assert!(
            matches!(error, Some(Error::Checksum { .. })),
            "page {page}: {error:?}"
        );
        std::fs::write(&files[1], &good).unwrap();
    }
    std::fs::write(&files[1], &good[..15 * PAGE]).unwrap();
    assert!(
        Wal::open(options(dir.path())).is_err(),
        "a shortened segment was accepted"
    );
    std::fs::remove_file(&files[1]).unwrap();
    let error = Wal::open(options(dir.path())).err();
    assert!(
        matches!(error, Some(Error::MissingSegment { .. })),
        "{error:?}"
    );
    std::fs::write(&files[1], &good).unwrap();
    let first = std::fs::read(&files[0]).unwrap();
    std::fs::remove_file(&files[0]).unwrap();
    let error = Wal::open(options(dir.path())).err();
    assert!(matches!(error, Some(Error::Malformed { .. })), "{error:?}");
    std::fs::write(&files[0], first).unwrap();
    assert_eq!(all(&open(dir.path())), entries(1, 0..80, 60));
}

#[test]
fn a_segment_of_another_log_is_detected() {
    let (dir, other) = (tempdir().unwrap(), tempdir().unwrap());
    let files = write_log(dir.path(), 40);
    let others = write_log(other.path(), 40);
    std::fs::copy(&others[1], &files[1]).unwrap();
    let error = Wal::open(options(dir.path())).err();
    assert!(matches!(error, Some(Error::Malformed { .. })), "{error:?}");
}

#[test]
fn the_error_names_an_unknown_format_version() {
    let dir = tempdir().unwrap();
    let path = write_log(dir.path(), 1).remove(0);
    flip(&path, 8, 1 ^ 9);
    let text = Wal::open(options(dir.path())).err().unwrap().to_string();
    assert!(text.ends_with("has raft log format version 9, this program reads version 1"));
}

#[test]
fn an_entry_that_is_damaged_while_the_log_is_open_is_never_returned() {
    let dir = tempdir().unwrap();
    let path = write_log(dir.path(), 4).remove(0);
    let wal = open(dir.path());
    flip(&path, 2 * PAGE + 40 + 28 + 28 + 60, 4);
    assert_eq!(wal.read(0, 3, usize::MAX).unwrap(), entries(1, 0..3, 60));
    let error = wal.read(3, 4, usize::MAX).unwrap_err();
    assert!(
        matches!(error, Error::Checksum { offset: 8320, .. }),
        "{error}"
    );
}

#[test]
fn a_salvage_keeps_the_entries_that_continue_the_store() {
    // The second segment has the entries 30 to 59. Without a page, it is missing.
    for (page, in_store, expected) in [
        (Some(0), None, 0..80),
        (Some(6), None, 0..40),
        (Some(6), Some(9), 10..40),
        (Some(6), Some(40), 0..0),
        (Some(6), Some(41), 42..80),
        (None, Some(9), 10..30),
        (None, Some(70), 71..80),
    ] {
        let dir = tempdir().unwrap();
        let files = write_log(dir.path(), 40);
        match page {
            Some(page) => flip(&files[1], page * PAGE + 41, 2),
            None => std::fs::remove_file(&files[1]).unwrap(),
        }
        let contents = |dir: &Path| {
            Vec::from_iter(
                segments(dir)
                    .iter()
                    .map(|file| std::fs::read(file).unwrap()),
            )
        };
        let before = contents(dir.path());
        let salvage =
            Salvage::read(&options(dir.path()), in_store.map(|index| id(1, index))).unwrap();
        assert_eq!(salvage.max_index, 79);
        salvage.replace_log(&options(dir.path())).unwrap();
        assert_eq!(all(&open(dir.path())), entries(1, expected, 60));
        assert!(contents(&dir.path().join("damaged-1")) == before);
    }
}

#[test]
fn a_salvage_does_not_continue_entries_that_the_damaged_part_has_replaced() {
    let dir = tempdir().unwrap();
    let wal = open(dir.path());
    append(&wal, entries(1, 0..4, 60));
    wait(|done| wal.truncate_after(Some(1), done)).unwrap();
    append(&wal, entries(2, 2..4, 60));
    append(&wal, entries(2, 4..6, 60));
    wal.close();
    for page in [2, 3] {
        flip(&segments(dir.path())[0], page * PAGE + 41, 2);
    }
    let salvage = Salvage::read(&options(dir.path()), None).unwrap();
    assert_eq!(salvage.entries, entries(1, 0..4, 60));
}
