//! Compares random commands in random batches with a simple model of etcd's rules.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use mainstay_apply::{ApplyError, Outcome, Reply};
use mainstay_proto::{
    entry::{LeaseRevoke, command::Body},
    etcdserverpb::{
        Compare, DeleteRangeRequest, DeleteRangeResponse, LeaseGrantResponse, PutRequest,
        PutResponse, RangeRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp,
        TxnRequest, TxnResponse,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
        response_op::Response,
    },
    mvccpb::KeyValue,
};
use proptest::prelude::*;

use mainstay_proto::etcdserverpb::CompactionRequest;

use crate::support::{Harness, compare, complete, delete, grant, put_request, range, txn};

#[derive(Clone)]
struct Model {
    kvs: BTreeMap<Bytes, KeyValue>,
    leases: BTreeSet<i64>,
    revision: i64,
}

/// Executes the writes of one command on a copy of the model.
struct Draft<'a> {
    before: &'a Model,
    after: Model,
    wrote: bool,
}

fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader {
        revision,
        ..ResponseHeader::default()
    })
}

fn is_in_range(key: &[u8], from: &[u8], end: &[u8]) -> bool {
    if end.is_empty() {
        key == from
    } else {
        key >= from && (end == b"\0" || key < end)
    }
}

impl Model {
    fn apply(&mut self, body: &Body) -> Reply {
        let before = self.clone();
        let mut draft = Draft {
            before: &before,
            after: self.clone(),
            wrote: false,
        };
        let outcome = match body {
            Body::Put(request) => {
                draft.check_put(request)?;
                Outcome::Put(draft.put(request)?)
            }
            Body::DeleteRange(request) => Outcome::DeleteRange(draft.delete(request)),
            Body::Txn(request) => {
                let path = before.path(request);
                draft.check(request, &path)?;
                let mut response = draft.txn(request, &path)?;
                response.header = header(draft.revision());
                Outcome::Txn(response)
            }
            Body::LeaseGrant(request) => {
                if !draft.after.leases.insert(request.id) {
                    return Err(ApplyError::LeaseExists);
                }
                let (id, ttl) = (request.id, request.ttl.max(1));
                let header = header(before.revision);
                Outcome::LeaseGrant(LeaseGrantResponse {
                    header,
                    id,
                    ttl,
                    error: String::new(),
                })
            }
            Body::LeaseRevoke(LeaseRevoke { id, .. }) => {
                if !draft.after.leases.remove(id) {
                    return Err(ApplyError::LeaseNotFound);
                }
                let keys_before = draft.after.kvs.len();
                draft.after.kvs.retain(|_, kv| kv.lease != *id);
                draft.wrote = draft.after.kvs.len() < keys_before;
                Outcome::LeaseRevoke {
                    revision: draft.revision(),
                }
            }
            other => panic!("the test never generates {other:?}"),
        };
        let revision = draft.revision();
        *self = draft.after;
        self.revision = revision;
        Ok(outcome)
    }

    fn range(&self, request: &RangeRequest) -> RangeResponse {
        let in_range = |kv: &&KeyValue| is_in_range(&kv.key, &request.key, &request.range_end);
        let kvs: Vec<_> = self.kvs.values().filter(in_range).cloned().collect();
        RangeResponse {
            header: None,
            count: kvs.len() as i64,
            more: false,
            kvs,
        }
    }

    fn holds(&self, compare: &Compare) -> bool {
        let request = RangeRequest {
            key: compare.key.clone(),
            range_end: compare.range_end.clone(),
            ..RangeRequest::default()
        };
        let kvs = self.range(&request).kvs;
        let is_value = compare.target == CompareTarget::Value as i32;
        let matches = |kv: &KeyValue| {
            let order = match compare.target_union.as_ref().expect("the field is set") {
                TargetUnion::Version(version) => kv.version.cmp(version),
                TargetUnion::CreateRevision(revision) => kv.create_revision.cmp(revision),
                TargetUnion::ModRevision(revision) => kv.mod_revision.cmp(revision),
                TargetUnion::Value(value) => kv.value.cmp(value),
                TargetUnion::Lease(lease) => kv.lease.cmp(lease),
            };
            match compare.result {
                0 => order.is_eq(),
                1 => order.is_gt(),
                2 => order.is_lt(),
                _ => order.is_ne(),
            }
        };
        match kvs.is_empty() {
            true => !is_value && matches(&KeyValue::default()),
            false => kvs.iter().all(matches),
        }
    }

    /// For each txn, depth first, whether its compares succeed.
    fn path(&self, request: &TxnRequest) -> Vec<bool> {
        let succeeded = request.compare.iter().all(|compare| self.holds(compare));
        let mut path = vec![succeeded];
        for op in if succeeded {
            &request.success
        } else {
            &request.failure
        } {
            if let Some(Request::RequestTxn(inner)) = &op.request {
                path.extend(self.path(inner));
            }
        }
        path
    }
}

impl Draft<'_> {
    fn revision(&self) -> i64 {
        self.before.revision + i64::from(self.wrote)
    }

    fn check(&self, request: &TxnRequest, path: &[bool]) -> Result<(), ApplyError> {
        self.check_branch(request, &mut path.iter().copied())
    }

    fn check_branch(
        &self,
        request: &TxnRequest,
        path: &mut dyn Iterator<Item = bool>,
    ) -> Result<(), ApplyError> {
        for op in branch(request, path) {
            match op.request.as_ref().expect("the field is set") {
                Request::RequestRange(range) if range.revision > self.before.revision => {
                    return Err(ApplyError::FutureRevision);
                }
                Request::RequestPut(put) => {
                    self.check_put(put)?;
                    let needs_existing_key = put.ignore_value || put.ignore_lease;
                    if needs_existing_key && !self.before.kvs.contains_key(&put.key) {
                        return Err(ApplyError::KeyNotFound);
                    }
                }
                Request::RequestTxn(inner) => self.check_branch(inner, path)?,
                _ => {}
            }
        }
        Ok(())
    }

    fn check_put(&self, put: &PutRequest) -> Result<(), ApplyError> {
        match put.lease != 0 && !self.before.leases.contains(&put.lease) {
            true => Err(ApplyError::LeaseNotFound),
            false => Ok(()),
        }
    }

    fn put(&mut self, put: &PutRequest) -> Result<PutResponse, ApplyError> {
        let prev = self.after.kvs.get(&put.key).cloned();
        let revision = self.before.revision + 1;
        let prev_if = |keep: bool| match keep {
            true => prev.as_ref().map(Some).ok_or(ApplyError::KeyNotFound),
            false => Ok(None),
        };
        let value = prev_if(put.ignore_value)?.map_or(put.value.clone(), |kv| kv.value.clone());
        let lease = prev_if(put.ignore_lease)?.map_or(put.lease, |kv| kv.lease);
        let kv = KeyValue {
            key: put.key.clone(),
            create_revision: prev.as_ref().map_or(revision, |kv| kv.create_revision),
            mod_revision: revision,
            version: prev.as_ref().map_or(1, |kv| kv.version + 1),
            value,
            lease,
        };
        self.after.kvs.insert(put.key.clone(), kv);
        self.wrote = true;
        let prev_kv = prev.filter(|_| put.prev_kv);
        Ok(PutResponse {
            header: header(self.revision()),
            prev_kv,
        })
    }

    fn delete(&mut self, request: &DeleteRangeRequest) -> DeleteRangeResponse {
        let (from, end) = (&request.key, &request.range_end);
        let in_range = |kv: &&KeyValue| is_in_range(&kv.key, from, end);
        let deleted_kvs: Vec<_> = self.after.kvs.values().filter(in_range).cloned().collect();
        self.after.kvs.retain(|key, _| !is_in_range(key, from, end));
        self.wrote |= !deleted_kvs.is_empty();
        let deleted = deleted_kvs.len() as i64;
        let prev_kvs = if request.prev_kv {
            deleted_kvs
        } else {
            Vec::new()
        };
        DeleteRangeResponse {
            header: header(self.revision()),
            deleted,
            prev_kvs,
        }
    }

    fn txn(&mut self, request: &TxnRequest, path: &[bool]) -> Result<TxnResponse, ApplyError> {
        self.run_branch(request, &mut path.iter().copied())
    }

    fn run_branch(
        &mut self,
        request: &TxnRequest,
        path: &mut dyn Iterator<Item = bool>,
    ) -> Result<TxnResponse, ApplyError> {
        let list = branch(request, path);
        let succeeded = std::ptr::eq(list, &request.success);
        let mut responses = Vec::new();
        for op in list {
            let response = match op.request.as_ref().expect("the field is set") {
                Request::RequestRange(range) => {
                    let model = if range.revision > 0 {
                        self.before
                    } else {
                        &self.after
                    };
                    let mut response = model.range(range);
                    response.header = header(self.revision());
                    Response::ResponseRange(response)
                }
                Request::RequestPut(put) => Response::ResponsePut(self.put(put)?),
                Request::RequestDeleteRange(delete) => {
                    Response::ResponseDeleteRange(self.delete(delete))
                }
                Request::RequestTxn(inner) => Response::ResponseTxn(self.run_branch(inner, path)?),
            };
            responses.push(ResponseOp {
                response: Some(response),
            });
        }
        let header = Some(ResponseHeader::default());
        Ok(TxnResponse {
            header,
            succeeded,
            responses,
        })
    }
}

fn branch<'a>(request: &'a TxnRequest, path: &mut dyn Iterator<Item = bool>) -> &'a Vec<RequestOp> {
    match path.next().expect("the path has one element for each txn") {
        true => &request.success,
        false => &request.failure,
    }
}

fn key() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec!["a", "b", "c", "d"])
}

fn range_end() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec!["", "", "c", "z", "\0"])
}

fn a_put() -> impl Strategy<Value = PutRequest> {
    let lease = prop::sample::select(vec![0, 0, 0, 1, 2, 3]);
    (key(), 0u8..3, lease, any::<[bool; 3]>()).prop_map(|(key, value, lease, flags)| {
        let [prev_kv, ignore_value, ignore_lease] = flags;
        // The API refuses a put with both `ignore_lease` and a lease.
        let lease = if ignore_lease { 0 } else { lease };
        let put = put_request(
            key,
            &if ignore_value {
                String::new()
            } else {
                value.to_string()
            },
        );
        PutRequest {
            lease,
            prev_kv,
            ignore_value,
            ignore_lease,
            ..put
        }
    })
}

fn a_delete() -> impl Strategy<Value = DeleteRangeRequest> {
    (key(), range_end(), any::<bool>()).prop_map(|(key, end, prev_kv)| DeleteRangeRequest {
        prev_kv,
        ..delete(key, end)
    })
}

fn a_compare() -> impl Strategy<Value = Compare> {
    let union = prop_oneof![
        (0i64..4).prop_map(|n| (CompareTarget::Version, TargetUnion::Version(n))),
        (0i64..9).prop_map(|n| (CompareTarget::Create, TargetUnion::CreateRevision(n))),
        (0i64..9).prop_map(|n| (CompareTarget::Mod, TargetUnion::ModRevision(n))),
        (0i64..4).prop_map(|n| (CompareTarget::Lease, TargetUnion::Lease(n))),
        (0u8..3).prop_map(|n| {
            (
                CompareTarget::Value,
                TargetUnion::Value(n.to_string().into()),
            )
        }),
    ];
    (key(), range_end(), union, 0i32..4).prop_map(|(key, end, (target, union), result)| {
        let mut compare = compare(key, target, CompareResult::Equal, union);
        compare.result = result;
        compare.range_end = end.into();
        compare
    })
}

/// The operations of one branch of a txn. They never put a key twice, and never put a key that they also
/// delete, because the API refuses such a txn.
fn a_branch(depth: u32) -> BoxedStrategy<Vec<Request>> {
    let reads = (key(), range_end(), 0i64..3)
        .prop_map(|(key, end, placeholder)| (range(key, end), placeholder));
    let writes = prop_oneof![
        prop::collection::btree_map(key(), a_put(), 0..3).prop_map(|puts| {
            let put = |(key, put): (&str, PutRequest)| {
                Request::RequestPut(PutRequest {
                    key: Bytes::copy_from_slice(key.as_bytes()),
                    ..put
                })
            };
            puts.into_iter().map(put).collect::<Vec<_>>()
        }),
        prop::collection::vec(a_delete().prop_map(Request::RequestDeleteRange), 0..3),
    ];
    let flat = (writes, prop::collection::vec(reads, 0..3)).prop_map(|(mut list, reads)| {
        for (at, (range, placeholder)) in reads.into_iter().enumerate() {
            // `fill_revisions` replaces the placeholder when the revision of the store is known: 0 stays 0
            // (read the latest state), 1 becomes the revision before this txn, 2 becomes a future revision.
            let range = RangeRequest {
                revision: placeholder,
                ..range
            };
            list.insert((at * 2).min(list.len()), Request::RequestRange(range));
        }
        list
    });
    if depth == 0 {
        return flat.boxed();
    }
    let nested = (
        prop::collection::vec(a_compare(), 0..2),
        a_branch(depth - 1),
        a_branch(depth - 1),
    )
        .prop_map(|(compare, success, failure)| {
            vec![Request::RequestTxn(txn(compare, success, failure))]
        });
    prop_oneof![3 => flat, 1 => nested].boxed()
}

fn a_command() -> impl Strategy<Value = Body> {
    prop_oneof![
        4 => a_put().prop_map(Body::Put),
        2 => a_delete().prop_map(Body::DeleteRange),
        6 => (prop::collection::vec(a_compare(), 0..3), a_branch(2), a_branch(2))
            .prop_map(|(compare, success, failure)| Body::Txn(txn(compare, success, failure))),
        1 => (1i64..4).prop_map(|id| grant(id, 60)),
        1 => (1i64..4).prop_map(|id| Body::LeaseRevoke(LeaseRevoke { id, expired_in_term: 0 })),
    ]
}

/// Replaces the placeholders in ranges with revisions.
fn fill_revisions(list: &mut [RequestOp], current: i64) {
    for op in list {
        match &mut op.request {
            Some(Request::RequestRange(range)) => {
                range.revision = [0, current, current + 1][range.revision as usize];
            }
            Some(Request::RequestTxn(txn)) => {
                fill_revisions(&mut txn.success, current);
                fill_revisions(&mut txn.failure, current);
            }
            _ => {}
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn apply_agrees_with_the_model(
        batches in prop::collection::vec(prop::collection::vec(a_command(), 1..6), 1..12),
    ) {
        let (mut harness, mut follower) = (Harness::new(-1), Harness::new(-1));
        let mut model = Model { kvs: BTreeMap::new(), leases: BTreeSet::new(), revision: 1 };
        let mut unread = Vec::new();
        for mut batch in batches {
            let mut expected = Vec::new();
            for body in &mut batch {
                if let Body::Txn(txn) = body {
                    fill_revisions(&mut txn.success, model.revision);
                    fill_revisions(&mut txn.failure, model.revision);
                }
                expected.push(model.apply(body));
            }
            let replies = harness.apply_without_late_reads(batch.clone()).expect("apply does not stop");
            unread.extend(batch.clone().into_iter().zip(replies).zip(expected));
            // Late reads must not depend on later writes and compactions.
            let compaction = CompactionRequest { revision: model.revision, physical: false };
            let _ = harness.apply(Body::Compact(compaction));
            assert_same_state(&harness, &model)?;
            // This member has no waiters, and other batches.
            for body in batch {
                let entry = follower.entry(0, body);
                follower.applier.apply(&[entry]).expect("apply does not stop");
            }
            assert_same_state(&follower, &model)?;
        }
        for ((body, reply), expected) in unread {
            prop_assert_eq!(complete(reply), expected, "{:?}", body);
        }
        harness.applied_state.store().wait_compacted(model.revision).expect("the removal goes on");
        assert_same_state(&harness.reopen(-1), &model)?;
    }
}

fn assert_same_state(harness: &Harness, model: &Model) -> Result<(), TestCaseError> {
    let records: Vec<_> = model.kvs.values().cloned().collect();
    prop_assert_eq!(harness.records(), records);
    prop_assert_eq!(harness.revision(), model.revision);
    for id in 1..4 {
        let keys = model
            .kvs
            .values()
            .filter(|kv| kv.lease == id)
            .map(|kv| kv.key.clone());
        let expected = model.leases.contains(&id).then(|| keys.collect::<Vec<_>>());
        prop_assert_eq!(harness.leases.keys(id), expected);
    }
    Ok(())
}
