//! The reader must read what the writer wrote.

use mainstay_snapshot::bbolt::Error;
use mainstay_snapshot::bbolt::{Form, Writer};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use crate::support::{Buckets, read, rows, write};

/// Values around the sizes at which a page becomes full, and some that need several pages.
fn value() -> impl Strategy<Value = Vec<u8>> {
    let length = prop_oneof![
        8 => 0..60_usize,
        4 => 900..1100_usize,
        2 => 4000..4200_usize,
        1 => 8000..20_000_usize,
    ];
    // A strategy for each byte would take most of the test's time.
    length.prop_perturb(|length, mut random| {
        let mut value = vec![0; length];
        random.fill_bytes(&mut value);
        value
    })
}

fn buckets() -> impl Strategy<Value = Buckets> {
    let key = vec(any::<u8>(), 1..40);
    let rows = btree_map(key, value(), 0..120);
    btree_map(vec(any::<u8>(), 1..12), rows, 0..8)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn written_buckets_are_read_back(buckets in buckets()) {
        let bytes = write(&buckets);
        prop_assert_eq!(bytes.len() % 4096, 0);
        prop_assert_eq!(read(&bytes).unwrap(), buckets);
    }
}

#[test]
fn trees_of_different_heights_are_read_back() {
    // With values of 1,200 bytes, a leaf has only three rows, so the tree grows quickly.
    for count in [0, 1, 2, 3, 4, 500, 501, 502, 503, 3000, 40_000] {
        let rows = rows(count, 1200);
        let buckets = Buckets::from([(b"key".to_vec(), rows)]);
        assert!(read(&write(&buckets)).unwrap() == buckets, "{count} rows");
    }
}

#[test]
fn keys_of_the_maximum_length_are_read_back() {
    let long_row = |byte: u8| (vec![byte; 32_768], vec![byte]);
    let rows = (0..40).map(long_row).collect();
    let buckets = Buckets::from([(b"b".to_vec(), rows)]);
    assert!(read(&write(&buckets)).unwrap() == buckets);
}

#[test]
fn empty_unsorted_and_too_long_keys_are_refused() {
    let mut writer = Writer::new(tempfile::tempfile().unwrap(), Form::Plain).unwrap();
    let mut bucket = writer.bucket(b"b");
    assert!(matches!(bucket.put(b"", b""), Err(Error::Order)));
    bucket.put(b"k", b"").unwrap();
    assert!(matches!(bucket.put(b"k", b""), Err(Error::Order)));
    assert!(matches!(bucket.put(b"j", b""), Err(Error::Order)));
    let long = bucket.put(&[b'z'; 32_769], b"");
    assert!(matches!(long, Err(Error::TooLarge { what: "key", .. })));
}
