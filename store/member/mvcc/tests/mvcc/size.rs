//! Work that must not grow with the store, and space that must come back.

use std::{fs, path::Path, sync::mpsc};

use bytes::Bytes;
use mainstay_mvcc::{BlockCache, Error, Options, ReceivedSnapshot, Store, Writer};
use mainstay_proto::etcdserverpb::RangeRequest;

const MIB: u64 = 1 << 20;

/// Bytes that do not compress.
fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    let mut out = vec![0; bytes];
    for word in out.chunks_exact_mut(8) {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        word.copy_from_slice(&state.to_le_bytes());
    }
    out
}

pub fn key(number: u64) -> String {
    format!("key{number:06}")
}

pub fn put(
    writer: &mut Writer,
    numbers: impl Iterator<Item = u64>,
    value: impl Fn(u64) -> Vec<u8>,
) {
    let mut batch = writer.begin();
    for number in numbers {
        let mut mutation = batch.mutate();
        let put = mutation.put(key(number).as_bytes(), value(number).into(), 0, false);
        put.unwrap();
        mutation.finish();
    }
    batch.commit(Bytes::new()).unwrap();
}

pub fn delete(writer: &mut Writer, from: u64, end: u64) {
    let mut batch = writer.begin();
    let mut mutation = batch.mutate();
    let (from, end) = (key(from), key(end));
    let deleted = mutation.delete_range(from.as_bytes(), end.as_bytes(), false);
    deleted.unwrap();
    mutation.finish();
    batch.commit(Bytes::new()).unwrap();
}

/// Compacts everything, and waits for all background work that follows.
pub fn compact(store: &Store, writer: &mut Writer) {
    put(writer, [999_999].into_iter(), |_| Vec::new());
    let mut batch = writer.begin();
    batch.compact(store.revision()).unwrap();
    batch.commit(Bytes::new()).unwrap();
    let (done, wait) = mpsc::channel();
    store.when_reclaimed(move |result| done.send(result).unwrap());
    wait.recv().unwrap().unwrap();
}

#[test]
fn the_bound_of_a_list_covers_what_a_hold_sees_after_a_compaction() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
    put(&mut writer, 0..10, |number| noise(number, 100_000));
    let _hold = store.hold(mainstay_mvcc::Position::after(store.revision()));
    delete(&mut writer, 0, 10);
    let mut batch = writer.begin();
    batch.compact(store.revision()).unwrap();
    batch.commit(Bytes::new()).unwrap();
    assert!(store.logical_bytes() < 100_000 && store.list_bytes() > 1_000_000);
}

fn tables(dir: &Path) -> Vec<std::path::PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
    paths
        .filter(|path| path.extension().is_some_and(|it| it == "sst"))
        .collect()
}

fn table_bytes(dir: &Path) -> u64 {
    let tables = tables(&dir.join("db-000001"));
    let sizes = tables.iter().filter_map(|path| fs::metadata(path).ok());
    sizes.map(|it| it.len()).sum()
}

#[test]
fn a_compaction_frees_the_disk_without_further_writes() {
    type Remove = fn(&mut Writer);
    let cases: [(&str, Remove, u64); 3] = [
        ("all deleted", |writer| delete(writer, 0, 640), 1),
        ("the newer half", |writer| delete(writer, 320, 640), 21),
        ("overwritten", |writer| put(writer, 0..640, |_| vec![1]), 1),
    ];
    for (name, remove, mebibytes_max) in cases {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
        put(&mut writer, 0..640, |number| noise(number, 64 << 10));
        store.flush().unwrap();
        assert!(table_bytes(dir.path()) >= 40 * MIB);
        remove(&mut writer);
        compact(&store, &mut writer);
        let bytes = table_bytes(dir.path());
        assert!(bytes <= mebibytes_max * MIB, "{name}: {bytes} bytes");
    }
}

#[test]
fn deleted_keys_leave_the_index_with_their_compaction() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
    put(&mut writer, 0..4000, |_| vec![1]);
    store.checkpoint_index().unwrap();
    let full = store.index_bytes();
    assert!((4000 * 60..4000 * 100).contains(&full), "{full}");
    delete(&mut writer, 1000, 4000);
    compact(&store, &mut writer);
    let left = store.index_bytes();
    assert_eq!(left / (full / 100), 25);
    drop((store, writer));
    let (store, _writer) = Store::open(Options::new(dir.path())).unwrap();
    assert_eq!(store.index_bytes(), left);
}

#[test]
fn the_keys_of_the_compacted_delete_do_not_prevent_the_next_write() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
    put(&mut writer, 0..4000, |_| vec![1]);
    let full = store.index_bytes();
    delete(&mut writer, 1000, 4000);
    assert_eq!(store.needed_index_bytes(), full);
    let mut batch = writer.begin();
    batch.compact(store.revision()).unwrap();
    batch.commit(Bytes::new()).unwrap();
    drop((store, writer));
    let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
    assert_eq!(store.needed_index_bytes() / (full / 100), 25);
    put(&mut writer, 0..1, |_| vec![2]);
    assert_eq!(store.needed_index_bytes(), full / 5 * 4);
}

#[test]
fn the_compaction_of_a_large_store_is_hashed_only_on_request() {
    for hash_large_compactions in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let options = Options {
            hash_large_compactions,
            ..Options::new(dir.path())
        };
        let (store, mut writer) = Store::open(options).unwrap();
        put(&mut writer, 0..65, |_| vec![0; 1 << 20]);
        compact(&store, &mut writer);
        let hash = store.compaction_hash(store.revision());
        assert_eq!(hash.is_some(), hash_large_compactions);
    }
}

/// Changes a byte in the middle of the largest table, which is a record.
fn damage_a_record(dir: &Path) {
    let tables = tables(dir).into_iter();
    let path = tables.max_by_key(|path| fs::metadata(path).unwrap().len());
    let mut bytes = fs::read(path.as_ref().unwrap()).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(path.unwrap(), bytes).unwrap();
}

#[test]
fn only_the_receiver_of_a_snapshot_and_no_start_after_a_clean_stop_reads_old_records() {
    let dir = tempfile::tempdir().unwrap();
    let [sender, sent, receiver] = ["a", "sent", "b"].map(|name| dir.path().join(name));
    let (store, mut writer) = Store::open(Options::new(&sender)).unwrap();
    put(&mut writer, 0..128, |number| noise(number, 64 << 10));
    store.prepare_to_close().unwrap();
    drop((store, writer));
    damage_a_record(&sender.join("db-000001"));
    let (store, _writer) = Store::open(Options::new(&sender)).unwrap();
    assert_eq!(store.stats().keys, 128);
    let info = store.snapshot_to(&sent).unwrap();
    let received = ReceivedSnapshot::open(Options::new(receiver), &sent, &info);
    assert!(
        matches!(received, Err(Error::Corrupt { .. })),
        "{received:?}"
    );
}

#[test]
fn similar_values_compress_together_and_a_cold_list_has_all_of_them() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options {
        cache: BlockCache::new(64 << 10),
        ..Options::new(dir.path())
    };
    let (store, mut writer) = Store::open(options).unwrap();
    // No value compresses alone.
    let value = |number| [noise(0, 3800), noise(number + 1, 200)].concat();
    for _ in 0..2 {
        put(&mut writer, (0..5000).map(|at| at * 37 % 5000), value);
    }
    compact(&store, &mut writer);
    let bytes = table_bytes(dir.path());
    assert!(bytes < 5000 * 4000 / 8, "{bytes} bytes");
    let request = RangeRequest {
        key: key(0).into(),
        range_end: key(5000).into(),
        ..RangeRequest::default()
    };
    let kvs = store.range(&request).unwrap().kvs;
    assert_eq!(kvs.len(), 5000);
    for (number, kv) in (0..).zip(kvs) {
        assert_eq!(
            (kv.key, kv.value),
            (key(number).into(), value(number).into())
        );
    }
}

#[test]
fn deleted_keys_leave_the_index_although_a_compaction_always_waits() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
    put(&mut writer, [999_999].into_iter(), |_| Vec::new());
    store.checkpoint_index().unwrap();
    drop((store, writer));
    let options = Options {
        manual_background: true,
        ..Options::new(dir.path())
    };
    let (store, mut writer) = Store::open(options).unwrap();
    let sizes = Vec::from_iter((0..20).map(|round| {
        put(&mut writer, round * 2000..(round + 1) * 2000, |_| {
            Vec::new()
        });
        delete(&mut writer, round * 2000, (round + 1) * 2000);
        let mut batch = writer.begin();
        batch.compact(store.revision()).unwrap();
        batch.commit(Bytes::new()).unwrap();
        assert_eq!(store.own_removal_backlog(), store.removal_backlog());
        while store.removal_backlog().compactions > 1 {
            store.work_in_background();
        }
        store.index_bytes()
    }));
    assert!(sizes[19] < 8 * sizes[0], "{sizes:?}");
}
