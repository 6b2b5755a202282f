use mainstay_proto::etcdserverpb as pb;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::{Generator, STREAMS, keys};
use crate::compare::known_state::KnownState;
use crate::compare::request::Request;

/// Maximum number of concurrent watchers.
const WATCHERS: usize = 14;

pub fn request(generator: &mut Generator, state: &KnownState) -> Request {
    let stream = generator.rng.random_range(1..=STREAMS);
    match generator.rng.random_range(0..20) {
        // See `deviations`: after a compaction cancelled a watch, etcd sends no progress responses on the
        // stream of that watch.
        0..3 if !state.compacted_streams.contains(&stream) => Request::WatchProgress { stream },
        3 => Request::WatchUnset { stream },
        4 => Request::WatchCancel {
            stream,
            id: 987_654,
        },
        5..9 => cancel(generator, state, stream),
        _ if state.watchers.len() >= WATCHERS => cancel(generator, state, stream),
        _ => create(generator, state, stream),
    }
}

fn cancel(generator: &mut Generator, state: &KnownState, stream: usize) -> Request {
    // Never cancel the watcher on stream 0: it is the witness, which watches all keys.
    let watchers: Vec<_> = state
        .watchers
        .iter()
        .filter(|watcher| watcher.stream != 0)
        .collect();
    match watchers.choose(&mut generator.rng) {
        Some(watcher) => Request::WatchCancel {
            stream: watcher.stream,
            id: watcher.id,
        },
        None => create(generator, state, stream),
    }
}

fn create(generator: &mut Generator, state: &KnownState, stream: usize) -> Request {
    let key = keys::key_or_empty(generator);
    let mut range_end = keys::end(generator, &key);
    if range_end.is_empty() && generator.rng.random_bool(0.5) {
        range_end = keys::prefix_end(&key);
    }
    let mut start_revision = match generator.rng.random_range(0..10) {
        0..4 => 0,
        4..6 => super::kv::revision(generator, state),
        6 => state.revision + generator.rng.random_range(1..12),
        _ => generator
            .rng
            .random_range(state.compacted_revision.max(1)..=state.revision),
    };
    // A watcher that starts below the last compaction is cancelled. After that, the suite cannot request progress or
    // choose watch ids on the watcher's stream. So half of these watchers start at the compacted revision instead.
    let is_compacted = start_revision > 0 && start_revision < state.compacted_revision;
    if is_compacted && generator.rng.random_bool(0.5) {
        start_revision = state.compacted_revision;
    }
    let mut watch_id = if generator.rng.random_bool(0.7) {
        0
    } else {
        generator.rng.random_range(-3..20)
    };
    // See `deviations`: etcd uses the id -1 for progress responses, and when it refuses to create a watch.
    if watch_id == -1 {
        watch_id = -10;
    }
    // See `deviations`: etcd does not allow reusing the id of a watch that a compaction cancelled.
    if state.compacted_streams.contains(&stream) || is_compacted {
        watch_id = 0;
    }
    let mut filters = Vec::new();
    if generator.rng.random_ratio(1, 4) {
        filters = [
            vec![0],
            vec![1],
            vec![0, 1],
            vec![0, 0],
            vec![5],
            vec![1, 9],
        ]
        .choose(&mut generator.rng)
        .cloned()
        .unwrap_or_default();
    }
    let create = pb::WatchCreateRequest {
        key,
        range_end,
        start_revision,
        progress_notify: generator.rng.random_ratio(1, 4),
        filters,
        prev_kv: generator.rng.random_bool(0.5),
        watch_id,
        fragment: generator.rng.random_ratio(1, 4),
    };
    Request::WatchCreate { stream, create }
}
