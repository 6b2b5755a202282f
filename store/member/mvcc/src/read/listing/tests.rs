use mainstay_proto::etcdserverpb::RangeResponse;

use super::*;
use crate::{Options, work::Uncounted};

#[test]
fn keys_come_from_the_index_until_their_revision_is_compacted() {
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
        key_bytes_max: 40,
    };
    let mut list = store.list(&request, format, &Uncounted).unwrap();
    let mut encoded = Vec::new();
    list.encode_next(list.next_bytes(300), &mut encoded)
        .unwrap();
    assert_eq!(store.record_cache_bytes(), 0);
    for (compacts, bytes) in [(false, 300), (true, usize::MAX)] {
        put(30..200, compacts);
        list.encode_next(list.next_bytes(bytes), &mut encoded)
            .unwrap();
        assert_eq!(list.unread_keys.is_none(), compacts);
    }
    assert_eq!(RangeResponse::decode(&encoded[..]).unwrap().kvs, expected);
}
