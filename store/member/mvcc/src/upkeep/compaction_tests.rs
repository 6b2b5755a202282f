//! Checks that a compaction does not read old records again, and leaves none behind.

use bytes::Bytes;
use mainstay_rocksdb::WriteBatch;

use crate::{
    Options, Store, Writer,
    format::{
        revision::Revision,
        schema::{RECORDS, record_key},
    },
};

#[test]
fn between_checkpoints_a_compaction_does_not_read_old_records_again() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
    writer.put_one("a");
    store.checkpoint_index().unwrap();
    for key in ["b", "c", "d"] {
        writer.put_one(key);
    }
    let mut batch = writer.begin();
    batch.compact(5).unwrap();
    batch.commit(Bytes::new()).unwrap();
    store.wait_compacted(5).unwrap();

    // The next compaction would fail if it read this record again.
    let mut damage = WriteBatch::default();
    damage.put(record_key(Revision::new(4, 0)), b"damaged");
    store.inner().db.write(damage).unwrap();
    writer.put_one("e");
    // Use a resumed compaction because it computes no hash. Computing the hash would read all records.
    store.inner().compactor.resume(6, 5);
    store.wait_compacted(6).unwrap();
}

fn compact(store: &Store, writer: &mut Writer, revision: i64) {
    let mut batch = writer.begin();
    batch.compact(revision).unwrap();
    batch.commit(Bytes::new()).unwrap();
    store.wait_compacted(revision).unwrap();
}

#[test]
fn a_tombstone_that_the_index_had_forgotten_is_removed_after_a_restart() {
    for forgets in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
        writer.put_one("a");
        let mut batch = writer.begin();
        let mut mutation = batch.mutate();
        mutation.delete_range(b"a", b"", false).unwrap();
        mutation.finish();
        batch.commit(Bytes::new()).unwrap();
        writer.put_one("b");
        store.checkpoint_index().unwrap();
        for key in ["a"].into_iter().chain(["b"; 10]) {
            writer.put_one(key);
        }
        if forgets {
            super::forgetting::forget_half(store.inner());
        }
        // This revision lies between the tombstone and the next put of its key.
        compact(&store, &mut writer, 4);
        drop((store, writer));

        let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
        compact(&store, &mut writer, store.revision());
        assert_eq!(store.inner().db.rows(&[RECORDS]).count(), 2, "{forgets}");
    }
}
