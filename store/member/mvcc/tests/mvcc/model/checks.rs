//! Compares all reads of the store with those of the reference store.

use std::ops::ControlFlow;

use bytes::Bytes;
use mainstay_mvcc::{Error, KeySet, ListFormat, PinnedRead, RangeResult, work::Uncounted};
use mainstay_proto::{
    etcdserverpb::{RangeRequest, RangeResponse},
    mvccpb::KeyValue,
};
use prost::Message;

use super::{
    harness::Harness,
    reference::{ReadError, ReferenceStore, is_in_range},
    steps::{at_revision, key},
};

impl Harness {
    pub fn check(&self, requests: &[(RangeRequest, u8)]) {
        let (store, reference) = (self.store(), &self.reference);
        assert_eq!(store.revision(), reference.revision);
        assert_eq!(store.compact_revision(), reference.compact);
        assert_eq!(store.size().logical_bytes, reference.logical_bytes());
        for (request, revision_percent) in requests {
            let request = at_revision(request, *revision_percent, reference);
            check_range(reference, &request, store.range(&request));
            check_range(reference, &request, self.list(&request));
            self.check_pinned_read(&request);
            self.check_changes(&request, &requests[0].0);
        }
        let alive = reference.at(reference.revision);
        assert_eq!(store.stats().keys, alive.len() as i64);
        let leased: Vec<_> = alive.iter().filter(|(_, kv)| kv.lease != 0).collect();
        let leased: Vec<_> = leased
            .iter()
            .map(|(k, kv)| (kv.lease, Bytes::from((*k).clone())))
            .collect();
        assert_eq!(store.leased_keys(), leased);
        for number in 0..24 {
            let meta = store
                .key_meta(&key(number))
                .map(|m| (m.create_revision, m.mod_revision, m.version, m.lease));
            let kv = alive.get(&key(number));
            assert_eq!(
                meta,
                kv.map(|kv| (kv.create_revision, kv.mod_revision, kv.version, kv.lease))
            );
        }
        self.check_history();
        let middle = reference.compact.max(1) + (reference.revision - reference.compact.max(1)) / 2;
        for revision in [reference.revision, middle] {
            let hash = store.hash_kv(revision).unwrap();
            // At a compact revision, the store returns the hash that the compaction computed. Then
            // `hash.compact_revision` is the previous compact revision. The reference store cannot compute this hash.
            if hash.compact_revision == reference.compact {
                assert_eq!(hash, reference.hash(revision));
            }
        }
    }

    fn list(&self, request: &RangeRequest) -> Result<RangeResult, Error> {
        let format = ListFormat {
            field: 2,
            index_bytes_max: if request.limit % 2 == 0 { 40 } else { 4000 },
        };
        let mut list = self.store().list(request, format, &Uncounted)?;
        let mut encoded = Vec::new();
        while list.remaining_bytes() > 0 {
            list.keep_begun_record(encoded.len() % 3 > 0);
            list.encode_next(list.next_bytes(5 + encoded.len() % 60), &mut encoded)?;
        }
        let kvs = RangeResponse::decode(&encoded[..]).unwrap().kvs;
        Ok(RangeResult {
            kvs,
            count: list.count,
            more: list.more,
            revision: list.revision,
        })
    }

    fn check_pinned_read(&self, request: &RangeRequest) {
        let Ok(pinned) = self.store().pin(request.revision) else {
            return;
        };
        let (mut from, mut seen) = (request.key.clone(), Vec::new());
        let limit = 1 + request.limit as usize;
        loop {
            let chunk = pinned
                .range_chunk(&from, &request.range_end, limit, false)
                .unwrap();
            let more = chunk.len() == limit && !request.range_end.is_empty();
            from = chunk
                .last()
                .map(|kv| PinnedRead::next_key(&kv.key))
                .unwrap_or_default();
            seen.extend(chunk);
            if !more {
                break;
            }
        }
        let mut expected: Vec<KeyValue> =
            self.reference.at(pinned.revision()).into_values().collect();
        expected.retain(|kv| is_in_range(&kv.key, &request.key, &request.range_end));
        assert_eq!(seen, expected);
        let count = pinned.count(&request.key, &request.range_end).unwrap();
        assert_eq!(count, expected.len() as i64);
    }

    /// The changes of the keys of both requests, from the revision of the first one on.
    fn check_changes(&self, request: &RangeRequest, other: &RangeRequest) {
        let (store, reference) = (self.store(), &self.reference);
        let ranges = [request, other].map(|it| (it.key.clone(), it.range_end.clone()));
        let keys = KeySet::new(ranges.clone(), !request.keys_only);
        let mut from = request.revision.max(1);
        let lists = [
            store.few_changes(&keys, (from, i64::MAX), 30),
            store.first_changes(&keys, (from, i64::MAX), 3 + request.limit as usize),
        ];
        for list in lists.iter().flatten() {
            assert!(from >= reference.compact);
            let mut seen = Vec::new();
            let visited = store.visit_changes(list, from, |change| {
                seen.push((change.revision, change.sub, change.kv));
                ControlFlow::Continue(())
            });
            visited.unwrap();
            let all = reference.history(from, *list.covers().end()).into_iter();
            let wanted = all.filter(|change| {
                let has_key = |(key, end): &(Bytes, Bytes)| is_in_range(&change.kv.key, key, end);
                ranges.iter().any(has_key) && (change.delete || !request.keys_only)
            });
            assert_eq!(
                seen,
                Vec::from_iter(wanted.map(|it| (it.revision, it.sub, it.kv)))
            );
            from += 1;
        }
        let is_readable = (reference.compact..=reference.revision).contains(&from);
        let all = store.few_changes(&keys, (from, i64::MAX), usize::MAX);
        assert!(all.is_some() || !is_readable || !store.knows_changes(from));
    }

    fn check_history(&self) {
        let (store, reference) = (self.store(), &self.reference);
        let from = reference.compact.max(0);
        assert!(
            reference.compact <= 0
                || matches!(
                    store.history(reference.compact - 1, i64::MAX, usize::MAX, true),
                    Err(Error::Compacted)
                )
        );
        let expected = reference.history(from, i64::MAX);
        assert_eq!(
            store.history(from, i64::MAX, usize::MAX, true).unwrap(),
            expected
        );
        let (mut chunk_start, mut seen) = (from, Vec::new());
        loop {
            let chunk = store
                .history(chunk_start, reference.revision, 20, false)
                .unwrap();
            let Some(last) = chunk.last() else { break };
            chunk_start = last.revision + 1;
            seen.extend(chunk.into_iter().map(|c| (c.revision, c.sub)));
        }
        let expected: Vec<_> = expected.into_iter().map(|c| (c.revision, c.sub)).collect();
        assert_eq!(seen, expected);
    }
}

pub fn check_range(
    reference: &ReferenceStore,
    request: &RangeRequest,
    got: Result<mainstay_mvcc::RangeResult, Error>,
) {
    match (reference.range(request), got) {
        (Ok((kvs, count, more)), Ok(got)) => {
            assert_eq!(got.kvs, kvs, "{request:?}");
            assert_eq!((got.count, got.more), (count, more), "{request:?}");
            assert_eq!(got.revision, reference.revision);
        }
        (Err(ReadError::Compacted), Err(Error::Compacted)) => {}
        (Err(ReadError::Future), Err(Error::FutureRevision)) => {}
        (expected, got) => panic!("{request:?}: expected {expected:?}, got {got:?}"),
    }
}
