//! Truncated, damaged and random files. Reading must end with rows or an error, never with a panic
//! or an endless loop.

use mainstay_snapshot::status;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::support::{Buckets, file, read, rows, write};

/// A file with several pages, an inline bucket and a value longer than one page.
fn sample() -> Buckets {
    let mut key_rows = rows(120, 90);
    key_rows.insert(b"zz".to_vec(), vec![9; 5000]);
    Buckets::from([
        (b"empty".to_vec(), Default::default()),
        (b"key".to_vec(), key_rows),
        (b"small".to_vec(), rows(3, 5)),
    ])
}

#[test]
fn a_truncated_file_is_refused() {
    let bytes = write(&sample());
    for length in (0..bytes.len())
        .step_by(97)
        .chain(bytes.len() - 40..bytes.len())
    {
        assert!(read(&bytes[..length]).is_err(), "{length} bytes");
    }
}

#[test]
fn a_flipped_bit_is_refused_or_changes_only_rows() {
    let good = write(&sample());
    let buckets = sample();
    let (mut refused, mut unchanged, mut changed) = (0, 0, 0);
    for at in 0..good.len() {
        let mut bytes = good.clone();
        bytes[at] ^= 1 << (at % 8);
        match read(&bytes) {
            Err(_) => refused += 1,
            Ok(found) if found == buckets => unchanged += 1,
            Ok(_) => changed += 1,
        }
    }
    // bbolt has no checksum over rows. Only the checksum at the end of a backup detects changes in
    // them.
    assert!(refused > 100 && unchanged > 100 && changed > 100);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn many_flipped_bits_end_in_rows_or_an_error(flips in vec((any::<usize>(), 0..8_u8), 1..40)) {
        let mut bytes = write(&sample());
        for (at, bit) in flips {
            let at = at % bytes.len();
            bytes[at] ^= 1 << bit;
        }
        let _ = read(&bytes);
        let _ = status(file(&bytes), &|_| {});
    }

    #[test]
    fn random_pages_after_a_valid_meta_are_refused(pages in vec(any::<u8>(), 4096 * 6)) {
        let mut bytes = write(&sample());
        let length = bytes.len().min(8192 + pages.len());
        bytes[8192..length].copy_from_slice(&pages[..length - 8192]);
        prop_assert!(read(&bytes).is_err());
    }
}

#[test]
fn a_branch_with_an_invalid_child_is_refused() {
    let bytes = write(&Buckets::from([(b"key".to_vec(), rows(3000, 90))]));
    let page = |at: usize| &bytes[at * 4096..(at + 1) * 4096];
    let branch = (2..bytes.len() / 4096)
        .find(|at| page(*at)[8] == 1)
        .unwrap();
    for target in [branch as u64, 0, 1, u64::MAX, bytes.len() as u64 / 4096] {
        let mut damaged = bytes.clone();
        // The page id of the first child.
        let place = branch * 4096 + 16 + 8;
        damaged[place..place + 8].copy_from_slice(&target.to_le_bytes());
        assert!(read(&damaged).is_err(), "child {target}");
    }
}
