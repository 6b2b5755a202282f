use mainstay_proto::etcdserverpb::RangeResponse;
use prost::Message;

use super::*;
use crate::{Options, work::Uncounted};

#[test]
fn keys_come_from_the_index_until_the_list_has_found_all() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = Store::open(Options::new(dir.path())).unwrap();
    let mut put = |keys: std::ops::Range<u8>, compacts: bool| {
        let mut batch = writer.begin();
        let mut mutation = batch.mutate();
        for key in keys {
            mutation.put(&[key], "value".into(), 7, false).unwrap();
        }
        let revision = mutation.finish();
        if compacts {
            batch.compact(revision).unwrap();
        }
        batch.commit(Bytes::new()).unwrap();
    };
    put(1..100, false);
    let request = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        keys_only: true,
        ..RangeRequest::default()
    };
    let expected = store.range(&request).unwrap().kvs;
    let format = ListFormat {
        field: 2,
        index_bytes_max: 40,
    };
    let mut list = store.list(&request, format, &Uncounted).unwrap();
    let mut encoded = Vec::new();
    list.encode_next(list.next_bytes(300), &mut encoded)
        .unwrap();
    assert_eq!(store.record_cache_bytes(), 0);
    for compacts in [false, true] {
        put(30..200, compacts);
        list.encode_next(list.next_bytes(300), &mut encoded)
            .unwrap();
        assert_eq!(list.delays_compaction().is_some(), compacts);
    }
    list.find_all().unwrap();
    assert_eq!(list.delays_compaction(), None);
    let (done, removed) = std::sync::mpsc::channel();
    store.when_compacted(store.compact_revision(), move |result| {
        done.send(result).unwrap()
    });
    removed.recv().unwrap().unwrap();
    list.encode_next(list.remaining_bytes(), &mut encoded)
        .unwrap();
    assert_eq!(RangeResponse::decode(&encoded[..]).unwrap().kvs, expected);
}
