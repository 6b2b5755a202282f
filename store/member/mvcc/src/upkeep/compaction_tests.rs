//! Checks that a compaction does not read old records again.

use bytes::Bytes;
use mainstay_rocksdb::WriteBatch;

use crate::{
    Options, Store,
    format::{revision::Revision, schema::record_key},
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
