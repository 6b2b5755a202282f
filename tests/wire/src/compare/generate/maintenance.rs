use mainstay_proto::etcdserverpb as pb;
use rand::RngExt;

use super::Generator;
use crate::compare::known_state::KnownState;
use crate::compare::normalise::FIRST_MEMBER;
use crate::compare::request::Request;

/// The id of a member that does not exist.
const UNKNOWN_MEMBER: u64 = 12_345;

pub fn request(generator: &mut Generator, state: &KnownState) -> Request {
    match generator.rng.random_range(0..20) {
        0..3 => Request::Status,
        3..6 => alarm(generator),
        6..7 => Request::Defragment,
        7..8 => Request::Hash,
        8..14 => hash_kv(generator, state),
        14..16 => {
            let target_id = match generator.rng.random_bool(0.5) {
                true => UNKNOWN_MEMBER,
                false => 0,
            };
            // With several members the leader may change, so the outcome is not predictable.
            if state.size > 1 {
                return Request::Status;
            }
            Request::MoveLeader(pb::MoveLeaderRequest { target_id })
        }
        _ => Request::MemberList(pb::MemberListRequest {
            linearizable: generator.rng.random(),
        }),
    }
}

fn hash_kv(generator: &mut Generator, state: &KnownState) -> Request {
    if generator.server_chooses_lease_ids {
        return Request::Status;
    }
    let mut revision = match generator.rng.random_range(0..8) {
        0..3 => 0,
        3 => -1,
        4 => state.revision + 1,
        _ => generator
            .rng
            .random_range(state.compacted_revision.max(0)..=state.revision),
    };
    // At the revision of a compaction, etcd returns the hash that it stored when that compaction
    // finished. A Compact request waits for the end of the compaction only if `physical` is set. If it
    // is not certain that etcd has stored the hash, set the revision to -1 instead.
    let hash_may_be_missing = !state.is_compaction_physical || state.size > 1;
    if hash_may_be_missing
        && (revision <= state.compacted_revision || state.compacted_revision == state.revision)
    {
        revision = -1;
    }
    // Avoid the revision of a txn that may have deleted a key and put it again: etcd treats the key as
    // deleted at that revision (see `deviations`).
    let effective_revision = match revision {
        0 => state.revision,
        _ => revision,
    };
    if state.recreating_revisions.contains(&effective_revision) {
        revision = -1;
    }
    Request::HashKv(pb::HashKvRequest { revision })
}

fn alarm(generator: &mut Generator) -> Request {
    let members = [0, FIRST_MEMBER, UNKNOWN_MEMBER];
    let member_id = members[generator.rng.random_range(0..3)];
    let alarm = generator.rng.random_range(0..3);
    // Send only valid actions: etcd crashes on an unknown one (see `deviations`).
    let action = generator.rng.random_range(0..3);
    Request::Alarm(pb::AlarmRequest {
        action,
        member_id,
        alarm,
    })
}

/// Deactivates the first active alarm.
pub fn disarm(state: &KnownState) -> Request {
    let (member_id, alarm) = state.alarms.first().copied().unwrap_or_default();
    let action = pb::alarm_request::AlarmAction::Deactivate as i32;
    Request::Alarm(pb::AlarmRequest {
        action,
        member_id,
        alarm,
    })
}
