//! Which records the cache keeps, and when it gives their memory back. `model.rs` checks that it changes no result.

use std::sync::Arc;

use bytes::Bytes;
use mainstay_ids::StoreId;
use mainstay_mvcc::{BlockCache, Options, Store, Writer};
use mainstay_proto::etcdserverpb::RangeRequest;

use crate::size::{compact, delete, key, put};

fn open(dir: &tempfile::TempDir) -> (Store, Writer) {
    let options = Options {
        cache: BlockCache::new(0),
        record_cache_bytes: 1 << 20,
        ..Options::new(dir.path())
    };
    Store::open(options).unwrap()
}

fn list(store: &Store) -> Vec<Bytes> {
    let request = RangeRequest {
        key: key(0).into(),
        range_end: key(900_000).into(),
        ..RangeRequest::default()
    };
    let kvs = store.range(&request).unwrap().kvs;
    kvs.into_iter().map(|kv| kv.value).collect()
}

fn cached_keys(store: &Store, count: u64) -> usize {
    store.flush().unwrap();
    (0..count)
        .filter(|number| store.is_cached(key(*number).as_bytes()))
        .count()
}

#[test]
fn only_the_newest_records_of_watched_or_read_keys_are_kept() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = open(&dir);
    writer.set_want_prev(Some(Arc::new(|name| name < key(10).as_bytes())));
    let mut update =
        || (0..5).for_each(|version| put(&mut writer, 0..100, |_| vec![version; 1000]));
    update();
    assert_eq!(cached_keys(&store, 100), 10);
    list(&store);
    let bytes = store.record_cache_bytes();
    update();
    assert_eq!(cached_keys(&store, 100), 100);
    assert!(store.record_cache_bytes() < bytes * 11 / 10);
    delete(&mut writer, 0, 100);
    assert_eq!(store.record_cache_bytes(), 0);
}

#[test]
fn a_list_that_is_larger_than_the_cache_does_not_displace_keys_in_use() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = open(&dir);
    put(&mut writer, 0..100, |_| vec![1; 1000]);
    list(&store);
    put(&mut writer, 100..5000, |_| vec![2; 1000]);
    compact(&store, &mut writer);
    assert_eq!(list(&store).len(), 5000);
    assert_eq!(cached_keys(&store, 100), 100);
    assert!(store.record_cache_bytes() <= 1 << 20);
    store.retire();
    list(&store);
    assert_eq!(store.record_cache_bytes(), 0);
}

#[test]
fn stores_with_equal_keys_and_revisions_get_their_own_values() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options {
        manual_background: true,
        ..Options::new(dir.path())
    };
    let (default, mut writer) = Store::open(options).unwrap();
    put(&mut writer, 0..1, |_| b"default".to_vec());
    assert_eq!(list(&default), ["default"]);
    let bytes = default.record_cache_bytes();
    for value in ["first", "created again"] {
        let (store, mut writer) = default.open_other(StoreId(1), false).unwrap();
        put(&mut writer, 0..1, |_| value.into());
        assert_eq!([list(&store), list(&default)], [[value], ["default"]]);
        store.delete();
        drop((store, writer));
        (0..10).for_each(|_| default.work_in_background());
        assert_eq!(default.record_cache_bytes(), bytes);
    }
}

#[test]
fn a_batch_reads_each_value_ahead_once_and_only_as_many_as_the_cache_keeps() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = open(&dir);
    put(&mut writer, 0..100, |_| vec![1; 10_000]);
    let keys = Vec::from_iter((0..100).map(|number| Bytes::from(key(number))));
    assert_eq!(
        store.worth_reading_ahead(keys[..3].iter().cycle().take(60)),
        keys[..3]
    );
    store.read_ahead(&keys[0]);
    assert_eq!(store.worth_reading_ahead(&keys), keys[1..11]);
}

#[test]
fn old_versions_that_were_read_stay_until_they_are_compacted() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = open(&dir);
    put(&mut writer, 0..10, |_| vec![1; 1000]);
    let old = store.pin(0).unwrap();
    delete(&mut writer, 0, 10);
    assert_eq!(old.range_chunk(b"k", b"l", 99, false).unwrap().len(), 10);
    assert!(store.record_cache_bytes() > 10_000);
    compact(&store, &mut writer);
    assert_eq!(store.record_cache_bytes(), 0);
}

#[test]
fn records_that_nobody_reads_are_given_back() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = open(&dir);
    put(&mut writer, 0..100, |_| vec![1; 1000]);
    list(&store);
    let one = RangeRequest {
        key: key(7).into(),
        ..RangeRequest::default()
    };
    for cached in [100, 1, 1] {
        store.release_idle_records();
        assert_eq!(cached_keys(&store, 100), cached);
        store.range(&one).unwrap();
    }
}
