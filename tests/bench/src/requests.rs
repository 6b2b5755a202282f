//! Builds requests of etcd's API, and values for them.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::LazyLock;

use bytes::Bytes;
use mainstay_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use mainstay_proto::etcdserverpb::request_op::Request;
use mainstay_proto::etcdserverpb::{Compare, PutRequest, RequestOp, TxnRequest};

/// Values consist of this many different words, so they can be compressed to about a third.
const WORDS: u64 = 300;
const TEXT_WORDS: u64 = 500_000;

/// Each value is a part of this text.
static TEXT: LazyLock<Bytes> = LazyLock::new(|| {
    let word = |place| format!("{:08x} ", hash(hash(place) % WORDS) as u32);
    String::from_iter((0..TEXT_WORDS).map(word)).into()
});

/// A number that looks random, and is the same in each run.
pub fn hash(seed: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    seed.hash(&mut hasher);
    hasher.finish()
}

pub fn value(seed: impl Hash, bytes: usize) -> Bytes {
    let start = hash(seed) as usize % (TEXT.len() - bytes);
    TEXT.slice(start..start + bytes)
}

/// The end of the range of all keys with a prefix. The prefix must end with `/`.
pub fn prefix_end(prefix: &str) -> Bytes {
    format!("{}0", prefix.trim_end_matches('/')).into()
}

pub fn put(key: impl Into<Bytes>, value: Bytes) -> PutRequest {
    PutRequest {
        key: key.into(),
        value,
        ..Default::default()
    }
}

/// A transaction that runs the operations if all comparisons hold.
pub fn txn(
    compare: impl IntoIterator<Item = Compare>,
    success: impl IntoIterator<Item = Request>,
) -> TxnRequest {
    TxnRequest {
        compare: compare.into_iter().collect(),
        success: success.into_iter().map(operation).collect(),
        failure: Vec::new(),
    }
}

fn operation(request: Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

pub fn compare(key: impl Into<Bytes>, result: CompareResult, operand: TargetUnion) -> Compare {
    let target = match operand {
        TargetUnion::Version(_) => CompareTarget::Version,
        TargetUnion::CreateRevision(_) => CompareTarget::Create,
        TargetUnion::ModRevision(_) => CompareTarget::Mod,
        TargetUnion::Value(_) => CompareTarget::Value,
        TargetUnion::Lease(_) => CompareTarget::Lease,
    };
    Compare {
        key: key.into(),
        result: result.into(),
        target: target.into(),
        target_union: Some(operand),
        ..Default::default()
    }
}
