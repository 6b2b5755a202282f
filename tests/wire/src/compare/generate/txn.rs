use mainstay_proto::etcdserverpb::{
    self as pb, compare::TargetUnion, request_op::Request as OpRequest,
};
use rand::RngExt;

use super::{Generator, keys, kv, lease};
use crate::compare::known_state::KnownState;
use crate::compare::request::{Request, op};

/// Maximum nesting of random transactions. Deeper ones are generated separately.
const DEPTH: usize = 3;
/// Maximum nesting that Mainstay accepts; see `deviations`.
const MAX_DEPTH: usize = 40;
/// etcd's `--max-txn-ops` default.
const MAX_OPS: usize = 128;

pub fn request(generator: &mut Generator, state: &KnownState) -> Request {
    let mut txn = match generator.rng.random_range(0..50) {
        0 => at_or_above_max_ops(generator),
        1 => return deep(kv::simple_put(generator), 20),
        2 => return deep(kv::simple_put(generator), MAX_DEPTH),
        _ => random(generator, state, 0),
    };
    // See `deviations`: etcd can crash if the txn deletes a key and then puts it with `ignore_value` or
    // `ignore_lease`.
    if has_delete(&txn) {
        clear_ignore_flags(&mut txn);
    }
    Request::Txn(txn)
}

fn has_delete(txn: &pb::TxnRequest) -> bool {
    let ops = txn.success.iter().chain(&txn.failure);
    ops.filter_map(|op| op.request.as_ref()).any(|op| match op {
        OpRequest::RequestDeleteRange(_) => true,
        OpRequest::RequestTxn(inner) => has_delete(inner),
        _ => false,
    })
}

/// Clears `ignore_value` and `ignore_lease` in every put.
fn clear_ignore_flags(txn: &mut pb::TxnRequest) {
    let ops = txn.success.iter_mut().chain(&mut txn.failure);
    for op in ops.filter_map(|op| op.request.as_mut()) {
        match op {
            OpRequest::RequestPut(put) => (put.ignore_value, put.ignore_lease) = (false, false),
            OpRequest::RequestTxn(inner) => clear_ignore_flags(inner),
            _ => {}
        }
    }
}

fn random(generator: &mut Generator, state: &KnownState, depth: usize) -> pb::TxnRequest {
    let length_bound = if depth == 0 { 5 } else { 3 };
    let list = |generator: &mut Generator| -> Vec<pb::RequestOp> {
        let count = generator.rng.random_range(0..length_bound);
        (0..count)
            .map(|_| operation(generator, state, depth))
            .collect()
    };
    let (success, failure) = (list(generator), list(generator));
    let count = generator.rng.random_range(0..3);
    let compare = (0..count).map(|_| compare(generator, state)).collect();
    pb::TxnRequest {
        compare,
        success,
        failure,
    }
}

fn operation(generator: &mut Generator, state: &KnownState, depth: usize) -> pb::RequestOp {
    op(match generator.rng.random_range(0..100) {
        0 => return pb::RequestOp { request: None },
        1..35 => {
            let mut range = kv::range_fields(generator, state);
            kv::avoid_unsorted_limit(&mut range);
            // An invalid revision makes the whole txn fail, so most ranges read the current one.
            if generator.rng.random_bool(0.7) {
                range.revision = 0;
            }
            Request::Range(range)
        }
        35..70 => {
            let mut put = kv::put_fields(generator, state);
            if generator.rng.random_bool(0.7) {
                put.ignore_value = false;
                put.ignore_lease = false;
            }
            Request::Put(put)
        }
        70..82 => kv::delete(generator),
        _ if depth < DEPTH => Request::Txn(random(generator, state, depth + 1)),
        _ => read(generator),
    })
}

fn compare(generator: &mut Generator, state: &KnownState) -> pb::Compare {
    let key = keys::key_or_empty(generator);
    let target = generator.rng.random_range(0..5);
    // Sometimes the operand (`target_union`) does not match `target`, or is missing.
    let operand = if generator.rng.random_ratio(1, 8) {
        generator.rng.random_range(0..6)
    } else {
        target
    };
    let revision = |generator: &mut Generator| generator.rng.random_range(0..state.revision + 2);
    let target_union = match operand {
        0 => Some(TargetUnion::Version(generator.rng.random_range(-1..4))),
        1 => Some(TargetUnion::CreateRevision(revision(generator))),
        2 => Some(TargetUnion::ModRevision(revision(generator))),
        3 => Some(TargetUnion::Value(keys::value(generator))),
        4 if generator.rng.random_bool(0.5) => Some(TargetUnion::Lease(0)),
        4 => Some(TargetUnion::Lease(lease::random_id(generator, state))),
        _ => None,
    };
    let mut result = generator.rng.random_range(0..4);
    // Lease ids chosen by the server have a different order on each server, so they are only
    // compared for equality.
    if generator.server_chooses_lease_ids && target == 4 {
        result = [0, 3][generator.rng.random_range(0..2)];
    }
    let range_end = if generator.rng.random_ratio(1, 4) {
        keys::end(generator, &key)
    } else {
        bytes::Bytes::new()
    };
    pb::Compare {
        result,
        target,
        range_end,
        key,
        target_union,
    }
}

/// A read of one key.
fn read(generator: &mut Generator) -> Request {
    Request::Range(pb::RangeRequest {
        key: keys::key(generator),
        ..pb::RangeRequest::default()
    })
}

/// A txn with 128 or 129 elements in one of its lists: `compare`, `success` or `failure`.
fn at_or_above_max_ops(generator: &mut Generator) -> pb::TxnRequest {
    let count = MAX_OPS + generator.rng.random_range(0..2);
    let mut txn = pb::TxnRequest::default();
    let ops = (0..count).map(|_| op(read(generator))).collect();
    match generator.rng.random_range(0..3) {
        0 => txn.success = ops,
        1 => txn.failure = ops,
        _ => {
            let always_true = pb::Compare {
                key: "missing".into(),
                ..pb::Compare::default()
            };
            txn.compare = vec![always_true; count];
        }
    }
    txn
}

/// Wraps a request in `levels` nested transactions.
pub fn deep(request: Request, levels: usize) -> Request {
    (0..levels).fold(request, |inner, _| {
        Request::Txn(pb::TxnRequest {
            success: vec![op(inner)],
            ..pb::TxnRequest::default()
        })
    })
}
