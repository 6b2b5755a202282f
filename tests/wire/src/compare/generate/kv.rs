use bytes::Bytes;
use mainstay_proto::etcdserverpb as pb;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::{Generator, keys};
use crate::compare::known_state::KnownState;
use crate::compare::request::Request;

/// Value sizes around etcd's two limits: 1.5 MiB for a proposal, 2 MiB for a message.
const OVERSIZE: &[usize] = &[1_572_800, 1_572_900, 2_097_100, 2_200_000];

/// A put with only key and value.
pub fn simple_put(generator: &mut Generator) -> Request {
    let (key, value) = (keys::key(generator), keys::value(generator));
    Request::Put(pb::PutRequest {
        key,
        value,
        ..pb::PutRequest::default()
    })
}

pub fn put(generator: &mut Generator, state: &KnownState) -> Request {
    let mut put = put_fields(generator, state);
    if generator.rng.random_ratio(1, 40) {
        let size = OVERSIZE.choose(&mut generator.rng).copied().unwrap_or(0);
        put.value = vec![b'v'; size].into();
    }
    Request::Put(put)
}

/// A put with any combination of fields, including invalid ones.
pub fn put_fields(generator: &mut Generator, state: &KnownState) -> pb::PutRequest {
    let ignore_value = generator.rng.random_ratio(1, 10);
    let ignore_lease = generator.rng.random_ratio(1, 10);
    // With `ignore_value` or `ignore_lease`, sending a value or lease is an error. So usually send none.
    let skip_value = ignore_value && generator.rng.random_bool(0.7);
    let skip_lease = ignore_lease && generator.rng.random_bool(0.7);
    let lease = match generator.rng.random_ratio(1, 4) {
        true => super::lease::random_id(generator, state),
        false => 0,
    };
    pb::PutRequest {
        key: keys::key_or_empty(generator),
        value: match skip_value {
            true => Bytes::new(),
            false => keys::value(generator),
        },
        lease: if skip_lease { 0 } else { lease },
        prev_kv: generator.rng.random_ratio(1, 3),
        ignore_value,
        ignore_lease,
    }
}

pub fn delete(generator: &mut Generator) -> Request {
    let key = keys::key_or_empty(generator);
    let mut range_end = keys::end(generator, &key);
    // The end `\0` deletes all keys from `key` on. Usually avoid it, because too few keys would remain.
    if &range_end[..] == b"\0" && generator.rng.random_bool(0.6) {
        range_end.clear();
    }
    Request::DeleteRange(pb::DeleteRangeRequest {
        key,
        range_end,
        prev_kv: generator.rng.random_bool(0.4),
    })
}

pub fn range(generator: &mut Generator, state: &KnownState) -> Request {
    let mut range = range_fields(generator, state);
    avoid_unsorted_limit(&mut range);
    Request::Range(range)
}

pub fn range_stream(generator: &mut Generator, state: &KnownState) -> Request {
    let mut range = range_fields(generator, state);
    // See `deviations`: etcd sorts each chunk separately.
    if range.sort_order == 0 {
        range.sort_target = 0;
    }
    Request::RangeStream(range)
}

/// A range with any combination of fields.
pub fn range_fields(generator: &mut Generator, state: &KnownState) -> pb::RangeRequest {
    let key = keys::key_or_empty(generator);
    let mut range = pb::RangeRequest {
        range_end: keys::end(generator, &key),
        key,
        serializable: generator.rng.random_ratio(1, 5),
        keys_only: generator.rng.random_ratio(1, 6),
        count_only: generator.rng.random_ratio(1, 6),
        ..pb::RangeRequest::default()
    };
    if generator.rng.random_ratio(1, 3) {
        range.limit = generator.rng.random_range(-1..8);
    }
    if generator.rng.random_ratio(1, 3) {
        range.revision = revision(generator, state);
    }
    if generator.rng.random_ratio(1, 3) {
        range.sort_order = generator.rng.random_range(0..3);
        range.sort_target = generator.rng.random_range(0..5);
    }
    if generator.rng.random_ratio(1, 30) {
        range.sort_order = *[3, 9, -1].choose(&mut generator.rng).unwrap_or(&3);
    }
    if generator.rng.random_ratio(1, 30) {
        range.sort_target = *[5, 77, -2].choose(&mut generator.rng).unwrap_or(&5);
    }
    if generator.rng.random_ratio(1, 5) {
        let mut bound = || generator.rng.random_range(-1..state.revision + 3);
        let bounds = [bound(), bound(), bound(), bound()];
        match generator.rng.random_range(0..5) {
            0 => range.min_mod_revision = bounds[0],
            1 => range.max_mod_revision = bounds[1],
            2 => range.min_create_revision = bounds[2],
            3 => range.max_create_revision = bounds[3],
            _ => {
                range.min_mod_revision = bounds[0].min(bounds[1]);
                range.max_mod_revision = bounds[0].max(bounds[1]);
                range.min_create_revision = bounds[2].min(bounds[3]);
                range.max_create_revision = bounds[2].max(bounds[3]);
            }
        }
    }
    range
}

/// Removes the limit if the range has a sort target, but no sort order and no filter on revisions.
/// `deviations` says why.
pub fn avoid_unsorted_limit(range: &mut pb::RangeRequest) {
    let filtered = range.min_mod_revision != 0
        || range.max_mod_revision != 0
        || range.min_create_revision != 0
        || range.max_create_revision != 0;
    if range.sort_order == 0 && range.sort_target != 0 && range.limit > 0 && !filtered {
        range.limit = 0;
    }
}

/// Returns a random revision: a past, current, future, compacted, negative or extreme one.
pub fn revision(generator: &mut Generator, state: &KnownState) -> i64 {
    match generator.rng.random_range(0..12) {
        0 => -1,
        1 => state.revision + 1,
        2 => state.revision,
        3 => state.compacted_revision,
        4 => state.compacted_revision - 1,
        5 => state.compacted_revision + 1,
        6 => i64::MAX,
        7 => i64::MIN,
        _ => generator
            .rng
            .random_range(state.compacted_revision.max(1)..=state.revision),
    }
}

pub fn compact(generator: &mut Generator, state: &KnownState) -> Request {
    // Usually compact only a few revisions, so that old revisions remain readable.
    let step = (state.revision - state.compacted_revision.max(0)) / 4;
    let mut revision = match generator.rng.random_range(0..12) {
        0 => state.revision,
        1 => state.revision + generator.rng.random_range(1..5),
        2 => state.compacted_revision,
        3 => -1,
        4 => i64::MAX,
        5 => state.compacted_revision - 1,
        _ => state.compacted_revision.max(0) + generator.rng.random_range(0..=step.max(1)),
    };
    // See `deviations`: if a txn deleted and recreated a key, a compaction at its revision makes etcd lose a record and crash.
    if state.recreating_revisions.contains(&revision) {
        revision = state.compacted_revision;
    }
    // See `deviations`: etcd stores a hash for a compaction at 0.
    if revision == 0 && state.compacted_revision < 0 {
        revision = 1;
    }
    Request::Compact(pb::CompactionRequest {
        revision,
        physical: generator.rng.random_bool(0.6),
    })
}
