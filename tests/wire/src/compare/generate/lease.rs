use mainstay_proto::etcdserverpb as pb;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::Generator;
use crate::compare::known_state::KnownState;
use crate::compare::request::Request;

/// Lease ids chosen by the client.
const IDS: &[i64] = &[1, 2, 3, 7, 1000, i64::MAX, -1, -42, i64::MIN];
/// Ids that are never granted.
const UNKNOWN_IDS: &[i64] = &[0, 999_999, -999_999];
/// TTLs in seconds. A lease with a short TTL would expire at an unknown time during the run, so only
/// the suite `script` uses short TTLs.
const TTLS: &[i64] = &[300, 600, 3600, 86_400, 9_000_000_000];
/// etcd's largest TTL is 9,000,000,000 s.
const TOO_LARGE_TTLS: &[i64] = &[9_000_000_001, i64::MAX];

pub fn request(generator: &mut Generator, state: &KnownState) -> Request {
    match generator.rng.random_range(0..20) {
        0..7 => grant(generator),
        7..10 => Request::LeaseRevoke(pb::LeaseRevokeRequest {
            id: random_id(generator, state),
        }),
        10..13 => {
            let count = generator.rng.random_range(0..4);
            let requests = (0..count).map(|_| pb::LeaseKeepAliveRequest {
                id: random_id(generator, state),
            });
            Request::LeaseKeepAlive(requests.collect())
        }
        13..18 => {
            let keys = generator.rng.random_bool(0.6);
            Request::LeaseTimeToLive(pb::LeaseTimeToLiveRequest {
                id: random_id(generator, state),
                keys,
            })
        }
        _ => Request::LeaseLeases,
    }
}

fn grant(generator: &mut Generator) -> Request {
    let ttls = match generator.rng.random_ratio(1, 10) {
        true => TOO_LARGE_TTLS,
        false => TTLS,
    };
    let ttl = ttls.choose(&mut generator.rng).copied().unwrap_or(300);
    let id_from_client = IDS.choose(&mut generator.rng).copied().unwrap_or(1);
    let id = match generator.server_chooses_lease_ids && generator.rng.random_bool(0.5) {
        true => 0,
        false => id_from_client,
    };
    Request::LeaseGrant(pb::LeaseGrantRequest { ttl, id })
}

/// Returns a random lease id, usually that of an existing lease.
pub fn random_id(generator: &mut Generator, state: &KnownState) -> i64 {
    let use_unknown_id = generator.rng.random_ratio(1, 8);
    let candidates = if use_unknown_id || state.leases.is_empty() {
        UNKNOWN_IDS
    } else {
        &state.leases
    };
    candidates.choose(&mut generator.rng).copied().unwrap_or(0)
}
