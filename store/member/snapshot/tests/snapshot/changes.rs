//! A reader that applies the answers of `changes` must have the keys of the store, or be told of a gap.

use std::collections::BTreeMap;

use bytes::Bytes;
use mainstay_apply::rows;
use mainstay_mvcc::{Store, Writer};
use mainstay_proto::admin::{ChangesRequest, ChangesResponse, Stamp, StoreCursor};
use mainstay_proto::etcdserverpb::RangeRequest;
use mainstay_proto::mvccpb::{Event, KeyValue, event::EventType};
use mainstay_snapshot::changes;
use proptest::collection::vec;
use proptest::prelude::*;
use prost::Message;

use crate::store::{LEASE, Op, applied, op, open, run};

const STAMP: Stamp = Stamp { id: 7, number: 5 };

fn commit(writer: &mut Writer, stamp: Stamp) {
    let (mut batch, (key, value)) = (writer.begin(), rows::stamp(&stamp));
    batch.put_meta(key, Some(value));
    batch.commit(applied().encode()).unwrap();
}

fn ask(store: &Store, proof: Stamp, cursor: StoreCursor, bytes_max: usize) -> ChangesResponse {
    let request = ChangesRequest {
        proof: Some(proof),
        stamp: Some(proof),
        stores: vec![cursor],
        ..ChangesRequest::default()
    };
    changes(&store.freeze().unwrap(), &request, bytes_max).unwrap()
}

fn keys(store: &Store) -> BTreeMap<Bytes, KeyValue> {
    let all = RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        ..RangeRequest::default()
    };
    let kvs = store.range(&all).unwrap().kvs;
    kvs.into_iter().map(|kv| (kv.key.clone(), kv)).collect()
}

/// Returns true after a gap.
fn catch_up(
    store: &Store,
    cursor: &mut StoreCursor,
    copy: &mut BTreeMap<Bytes, KeyValue>,
    bytes_max: usize,
) -> bool {
    while let Some(mut changes) = ask(store, STAMP, *cursor, bytes_max).stores.pop() {
        *cursor = changes.cursor.unwrap();
        if changes.has_gap {
            *copy = keys(store);
            return true;
        }
        while !changes.events.is_empty() {
            let event = Event::decode_length_delimited(&mut changes.events).unwrap();
            let (kind, kv) = (event.r#type(), event.kv.unwrap());
            assert!(
                kv.lease == 0
                    || changes
                        .leases
                        .iter()
                        .any(|lease| (lease.id, lease.ttl) == (LEASE, 60))
            );
            // A repeated or a missing event shows in the version.
            let before = copy.remove(&kv.key).map_or(0, |kv| kv.version);
            match kind {
                EventType::Put => {
                    assert_eq!(copy.entry(kv.key.clone()).or_insert(kv).version, before + 1)
                }
                EventType::Delete => assert!(before > 0),
            }
        }
    }
    false
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_reader_has_the_keys_and_no_gap_while_the_removal_waits(rounds in vec((vec(op(), 0..12), any::<bool>(), 1..4000_usize), 1..8)) {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut writer) = open(dir.path());
        commit(&mut writer, STAMP);
        let (mut cursor, mut copy) = (StoreCursor::of_new_store(0), BTreeMap::new());
        for (ops, waits, bytes_max) in rounds {
            let delay = waits.then(|| store.delay_removal([(mainstay_mvcc::DEFAULT_STORE, (cursor.revision, u64::MAX))].into(), std::time::Instant::now()));
            run(&mut writer, &ops);
            if !waits {
                store.wait_compacted(store.compact_revision()).unwrap();
            }
            let is_compacted = store.compact_revision() > cursor.revision + 1;
            let has_gap = catch_up(&store, &mut cursor, &mut copy, bytes_max);
            prop_assert_eq!(has_gap, is_compacted && !waits);
            prop_assert_eq!((cursor.revision, &copy), (store.revision(), &keys(&store)));
            drop(delay);
            store.wait_compacted(store.compact_revision()).unwrap();
        }
    }
}

#[test]
fn only_a_committed_stamp_is_a_proof() {
    let dir = tempfile::tempdir().unwrap();
    let (store, mut writer) = open(dir.path());
    run(&mut writer, &[Op::Put(1, 1)]);
    commit(&mut writer, STAMP);
    let same_row = STAMP.id + (1 << 16);
    for (id, number, is_proof) in [
        (7, 5, true),
        (7, 4, true),
        (7, 6, false),
        (8, 1, false),
        (same_row, 1, false),
    ] {
        let response = ask(
            &store,
            Stamp { id, number },
            StoreCursor::of_new_store(0),
            100,
        );
        assert_eq!(
            (response.proof.is_some(), response.stores.len()),
            (is_proof, usize::from(is_proof)),
            "{id} {number}"
        );
    }
}
