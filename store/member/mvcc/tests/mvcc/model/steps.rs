//! Random steps and requests for the comparison with the reference store.

use mainstay_proto::etcdserverpb::RangeRequest;
use proptest::{collection::vec, prelude::*};

use super::reference::ReferenceStore;

#[derive(Debug, Clone)]
pub enum Op {
    Put {
        key: u8,
        value: u16,
        lease: i64,
    },
    Delete {
        from: u8,
        to: u8,
    },
    /// Drops the mutation without finishing it.
    Abandon,
}

#[derive(Debug, Clone)]
pub enum Step {
    /// The mutations of one commit, each a list of writes.
    Commit(Vec<Vec<Op>>),
    /// A delete that is a commit of its own.
    LongDelete {
        from: u8,
        to: u8,
    },
    /// Compacts to a revision between the compact revision (0 percent) and the latest one (100 percent).
    Compact(u8),
    WaitCompacted,
    /// The index forgets its older versions, at some time during the next steps.
    Forget,
    CheckpointIndex,
    Flush,
    Reopen,
    /// Opens a copy of the directory, so unflushed data is lost.
    Crash,
}

fn op(key_count: u8) -> impl Strategy<Value = Op> {
    prop_oneof![
        12 => (0..key_count, any::<u16>(), prop_oneof![3 => Just(0i64), 1 => 1..5i64])
            .prop_map(|(key, value, lease)| Op::Put { key, value, lease }),
        3 => (0..key_count, 0..key_count).prop_map(|(from, to)| Op::Delete { from, to }),
        1 => Just(Op::Abandon),
    ]
}

pub fn step(key_count: u8) -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => vec(vec(op(key_count), 1..4), 1..8).prop_map(Step::Commit),
        2 => (0..key_count, 0..key_count).prop_map(|(from, to)| Step::LongDelete { from, to }),
        4 => (0..=100u8).prop_map(Step::Compact),
        1 => Just(Step::WaitCompacted),
        1 => Just(Step::Forget),
        3 => Just(Step::CheckpointIndex),
        2 => Just(Step::Flush),
        3 => Just(Step::Reopen),
        3 => Just(Step::Crash),
    ]
}

pub fn key(number: u8) -> Vec<u8> {
    format!("k{}{number:03}", "/x".repeat(usize::from(number % 3))).into_bytes()
}

/// A request, and a percentage from which [`at_revision`] computes the revision of the request. Some
/// of these revisions are compacted or in the future, so the store must refuse them.
pub fn request() -> impl Strategy<Value = (RangeRequest, u8)> {
    let bounds = (
        any::<u8>(),
        prop_oneof![Just(None), any::<u8>().prop_map(Some)],
        0..8u8,
    );
    let sort = (0..3i32, 0..5i32, 0..6i64, any::<bool>(), 0..8u8);
    let filters = vec(prop_oneof![3 => Just(0i64), 1 => 1..60i64], 4);
    (bounds, sort, filters, 0..=120u8).prop_map(|((from, end, shape), sort, filters, percent)| {
        let (sort_order, sort_target, limit, keys_only, count_choice) = sort;
        // If `shape` is 0 or 1, the range starts before all keys. If it is 0, the range also has no end,
        // which etcd writes as `[0]`.
        let range_end = match (shape, end) {
            (0, _) => vec![0],
            (_, Some(end)) => key(end % 24),
            (_, None) => Vec::new(),
        };
        let request = RangeRequest {
            key: if shape < 2 {
                vec![0].into()
            } else {
                key(from % 24).into()
            },
            range_end: range_end.into(),
            limit,
            sort_order,
            sort_target,
            keys_only,
            count_only: count_choice == 0,
            min_mod_revision: filters[0],
            max_mod_revision: filters[1],
            min_create_revision: filters[2],
            max_create_revision: filters[3],
            ..RangeRequest::default()
        };
        (request, percent)
    })
}

/// Sets the revision of a request. 0 percent gives a revision slightly below the compact revision. 100 percent
/// gives a revision slightly above the latest one. With more than 100 percent, the request has no revision.
pub fn at_revision(
    request: &RangeRequest,
    percent: u8,
    reference: &ReferenceStore,
) -> RangeRequest {
    let (low, high) = (reference.compact - 2, reference.revision + 2);
    let revision = if percent > 100 {
        0
    } else {
        low + (high - low) * i64::from(percent) / 100
    };
    RangeRequest {
        revision,
        ..request.clone()
    }
}
