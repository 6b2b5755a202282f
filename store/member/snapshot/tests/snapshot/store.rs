//! A store that is exported and imported again must have the same content.

use std::path::Path;

use bytes::Bytes;
use mainstay_apply::{AppliedPosition, LogPosition, rows};
use mainstay_ids::MemberId;
use mainstay_lease::row as lease_row;
use mainstay_mvcc::{Options, Store, Writer};
use mainstay_proto::etcdserverpb::RangeRequest;
use mainstay_snapshot::bbolt::Form;
use mainstay_snapshot::{Control, Error, ImportSummary, export, import, origin, status, trailer};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::support::{Buckets, bytes, file, write};

pub const LEASE: i64 = 0x1234;

#[derive(Debug, Clone)]
pub enum Op {
    /// The key and the length of the value.
    Put(u8, usize),
    Leased(u8),
    Delete(u8, u8),
    /// Several writes in one revision.
    Txn(Vec<u8>),
    /// Compacts to this many revisions before the latest one.
    Compact(i64),
}

pub fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        6 => (any::<u8>(), 0..3000_usize).prop_map(|(key, length)| Op::Put(key % 32, length)),
        2 => any::<u8>().prop_map(|key| Op::Leased(key % 32)),
        2 => (any::<u8>(), 1..6_u8).prop_map(|(key, width)| Op::Delete(key % 32, width)),
        2 => vec(0..32_u8, 1..6).prop_map(Op::Txn),
        1 => (0..8_i64).prop_map(Op::Compact),
    ]
}

pub fn run(writer: &mut Writer, ops: &[Op]) {
    for op in ops {
        let mut batch = writer.begin();
        let mut mutation = batch.mutate();
        match op {
            Op::Put(key, length) => {
                let value = Bytes::from(vec![*key; *length]);
                mutation.put(&[*key], value, 0, false).unwrap();
            }
            Op::Leased(key) => {
                mutation
                    .put(&[*key], "leased".into(), LEASE, false)
                    .unwrap();
            }
            Op::Delete(key, width) => {
                let end = [key.saturating_add(*width)];
                mutation.delete_range(&[*key], &end, false).unwrap();
            }
            Op::Txn(keys) => {
                let keys: std::collections::BTreeSet<_> = keys.iter().collect();
                for key in keys {
                    mutation.put(&[*key], "txn".into(), 0, false).unwrap();
                }
            }
            Op::Compact(_) => {}
        }
        mutation.finish();
        if let Op::Compact(back) = op {
            let to = (batch.revision() - back).max(0);
            if to > batch.compact_revision() {
                batch.compact(to).unwrap();
            }
        }
        let (key, value) = lease_row::encode(LEASE, 60);
        batch.put_meta(key, Some(value));
        batch.put_meta(rows::alarm_key(1, MemberId(7)), Some(Bytes::new()));
        batch.commit(applied().encode()).unwrap();
    }
}

pub fn applied() -> AppliedPosition {
    AppliedPosition {
        log: Some(LogPosition { term: 3, index: 99 }),
        membership: None,
    }
}

pub fn open(dir: &Path) -> (Store, Writer) {
    Store::open(Options::new(dir)).unwrap()
}

fn backup_with_checksum(store: &Store) -> Vec<u8> {
    let file = tempfile::tempfile().unwrap();
    let mut writer = mainstay_snapshot::bbolt::Writer::new(file, Form::Plain).unwrap();
    export(store, &mut writer, &|_| {}).unwrap();
    bytes(writer.finish().unwrap())
}

fn backup(store: &Store) -> Vec<u8> {
    let exported = crate::support::without_checksum(backup_with_checksum(store));
    let begin = |size| {
        assert_eq!(size, exported.len() as u64);
        Vec::new()
    };
    let streamed = mainstay_snapshot::export_stream(
        store,
        mainstay_snapshot::Content::AllStores,
        &Control::default(),
        begin,
    )
    .unwrap();
    assert!(streamed == exported, "the stream differs from the file");
    exported
}

fn restore(backup: &[u8], dir: &Path, raise_by: Option<u64>) -> Result<ImportSummary, Error> {
    import(
        file(backup),
        &Options::new(dir),
        &applied(),
        raise_by,
        &|_| {},
    )
}

/// All data that a client can read, from the compact revision on.
fn visible_state(store: &Store) -> Vec<String> {
    let from = store.compact_revision().max(1);
    let mut visible_state = vec![format!("{from} {}", store.revision())];
    for revision in from..=store.revision() {
        let request = RangeRequest {
            key: b"\0".as_slice().into(),
            range_end: b"\0".as_slice().into(),
            revision,
            ..RangeRequest::default()
        };
        let range = store.range(&request).unwrap();
        visible_state.push(format!("{:?} {}", range.kvs, range.count));
    }
    visible_state.push(format!(
        "{:?}",
        store.history(from, i64::MAX, usize::MAX, true).unwrap()
    ));
    visible_state.push(format!("{:?}", store.meta_scan(b"").unwrap()));
    visible_state
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_restored_store_has_the_same_content(
        ops in vec(op(), 0..60),
        later_ops in vec(op(), 1..20),
    ) {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut writer) = open(&dir.path().join("a"));
        run(&mut writer, &ops);
        store.flush().unwrap();
        let compact_revision = store.compact_revision();
        let backup = backup(&store);
        let imported = restore(&backup, &dir.path().join("b"), None).unwrap();
        prop_assert_eq!(imported.revision, store.revision());
        prop_assert_eq!(imported.compact_revision, compact_revision);
        let (copy, mut copy_writer) = open(&dir.path().join("b"));
        prop_assert_eq!(visible_state(&copy), visible_state(&store));
        prop_assert_eq!(copy.stats().keys, store.stats().keys);
        // A store remembers the hashes of its last compactions and may return one of them. Open the
        // original store again, so that it must compute the hash.
        drop((store, writer));
        let (store, mut writer) = open(&dir.path().join("a"));
        prop_assert_eq!(copy.hash_kv(0).unwrap(), store.hash_kv(0).unwrap());
        let status = status(file(&backup), &|_| {}).unwrap();
        prop_assert_eq!(status.total_key as i64, store.stats().keys);
        // Exporting the copy gives the same file, except for a store without any applied entry.
        prop_assert!(ops.is_empty() || self::backup(&copy) == backup);
        // Later writes give the same results in both stores.
        run(&mut writer, &later_ops);
        run(&mut copy_writer, &later_ops);
        prop_assert_eq!(visible_state(&copy), visible_state(&store));
        prop_assert_eq!(copy.size().logical_bytes - store.size().logical_bytes, 0);
    }
}

#[test]
fn a_raised_revision_compacts_all_earlier_ones() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = open(&dir.path().join("a"));
    run(
        &mut writer,
        &[
            Op::Put(1, 10),
            Op::Put(1, 20),
            Op::Put(2, 5),
            Op::Delete(2, 1),
        ],
    );
    let backup = backup(&store);
    let raised = restore(&backup, &dir.path().join("b"), Some(1000)).unwrap();
    assert_eq!((raised.revision, raised.compact_revision), (1005, 1005));
    let plain = restore(&backup, &dir.path().join("plain"), None).unwrap();
    assert_eq!(raised.keys, plain.keys);
    let (copy, mut copy_writer) = open(&dir.path().join("b"));
    copy.wait_compacted(1005).unwrap();
    let request = |revision| RangeRequest {
        key: b"\0".as_slice().into(),
        range_end: b"\0".as_slice().into(),
        revision,
        ..RangeRequest::default()
    };
    let latest = copy.range(&request(0)).unwrap();
    assert_eq!((latest.kvs.len(), latest.kvs[0].mod_revision), (1, 3));
    assert!(copy.range(&request(1004)).is_err());
    run(&mut copy_writer, &[Op::Put(3, 1)]);
    assert_eq!(copy.revision(), 1006);
    // The checkpoint of the key index must also contain the record that raised the revision.
    copy.flush().unwrap();
    copy.checkpoint_index().unwrap();
    let hash = copy.hash_kv(0).unwrap();
    drop((copy, copy_writer));
    let (copy, _writer) = open(&dir.path().join("b"));
    assert_eq!(copy.hash_kv(0).unwrap(), hash);
    // Export and import again. In the file, the record that raised the revision is a row without a value.
    let new_backup = self::backup(&copy);
    restore(&new_backup, &dir.path().join("c"), None).unwrap();
    let (second, _writer) = open(&dir.path().join("c"));
    assert_eq!(second.hash_kv(0).unwrap(), copy.hash_kv(0).unwrap());
    assert!(restore(&new_backup, &dir.path().join("d"), Some(u64::MAX)).is_err());
}

#[test]
fn the_checksum_detects_truncation_and_flipped_bits() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = open(&dir.path().join("a"));
    run(
        &mut writer,
        &[Op::Put(1, 10), Op::Leased(2), Op::Delete(1, 1)],
    );
    let whole = backup_with_checksum(&store);
    trailer::verify(&file(&whole)).unwrap();
    for at in 0..whole.len() {
        assert!(trailer::verify(&file(&whole[..at])).is_err(), "cut at {at}");
        let mut flipped = whole.clone();
        flipped[at] ^= 1 << (at % 8);
        assert!(trailer::verify(&file(&flipped)).is_err(), "flipped at {at}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    /// The import must fail or create a store that can be opened.
    #[test]
    fn an_unchecked_file_with_flipped_bits_gives_a_usable_store_or_an_error(
        flips in vec((any::<prop::sample::Index>(), 0..8_u8), 1..6),
    ) {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut writer) = open(&dir.path().join("a"));
        run(&mut writer, &[Op::Put(1, 10), Op::Leased(2), Op::Txn(vec![1, 2, 3]), Op::Delete(1, 1)]);
        let mut bytes = backup(&store);
        for (at, bit) in flips {
            // Flip bits only after the two meta pages, because those have their own checksum.
            let place = 8192 + at.index(1200);
            bytes[place] ^= 1 << bit;
        }
        let target = dir.path().join("b");
        if let Ok(imported) = restore(&bytes, &target, None) {
            let (copy, _writer) = open(&target);
            prop_assert_eq!(copy.revision(), imported.revision);
            copy.hash_kv(0).unwrap();
            mainstay_lease::Lessor::load(&copy).unwrap();
        }
    }
}

#[test]
fn the_voters_of_a_file_without_conf_state_are_its_members_except_learners() {
    let row = |key: &str, value: &str| (key.as_bytes().to_vec(), value.as_bytes().to_vec());
    let members = [
        row("a", r#"{"id":10,"peerURLs":["http://a:1"]}"#),
        row("b", r#"{"id":11,"peerURLs":["http://b:1"]}"#),
        row(
            "c",
            r#"{"id":12,"peerURLs":["http://c:1"],"isLearner":true}"#,
        ),
    ];
    let before_3_5 = write(&Buckets::from([
        (b"members".to_vec(), members.into()),
        (b"meta".to_vec(), Default::default()),
    ]));
    assert_eq!(origin(file(&before_3_5)).unwrap().voters, 2);
}

#[test]
fn invalid_imports_and_cancelled_exports_fail() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = open(&dir.path().join("a"));
    run(&mut writer, &[Op::Put(1, 10), Op::Leased(2)]);
    let backup = backup(&store);
    let origin = origin(file(&backup)).unwrap();
    assert_eq!((origin.index, origin.term), (99, 3));
    for length in [0, 100, 4096, 8192, backup.len() - 1] {
        let cut = restore(
            &backup[..length],
            &dir.path().join(length.to_string()),
            None,
        );
        assert!(matches!(cut, Err(Error::Damaged(_))), "{length}: {cut:?}");
    }
    let existing = restore(&backup, &dir.path().join("a"), None);
    assert!(existing.is_err(), "an existing store is never overwritten");
    let cancel = Control::default();
    cancel.cancel();
    let cancelled = mainstay_snapshot::export_packed(
        &store,
        mainstay_snapshot::Content::AllStores,
        &cancel,
        Vec::new(),
    );
    assert!(matches!(cancelled, Err(Error::Cancelled)));
}
