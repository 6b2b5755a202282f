//! Describes log records as text, for `mainstay inspect` of a stopped member. Shows keys, but no
//! values or passwords. Also decodes the records for a backup of such a member.

use bytes::Bytes;
use mainstay_apply::{CommittedEntry, EntryPayload};
use mainstay_ids::{MemberId, StoreId};
use mainstay_proto::entry::{self, command::Body};
use mainstay_proto::peer;
use prost::Message;

use crate::codec::{KIND_BLANK, KIND_COMMAND, KIND_MEMBERSHIP};

/// Only this many bytes of a key are shown.
const KEY_BYTES_MAX: usize = 128;

pub fn entry(kind: u8, payload: Bytes) -> String {
    match kind {
        KIND_BLANK => "blank (first entry of a new leader)".to_owned(),
        KIND_COMMAND => match entry::Command::decode(payload) {
            Ok(command) => self::command(&command),
            Err(error) => format!("an invalid command: {error}"),
        },
        KIND_MEMBERSHIP => membership(payload),
        other => format!("unknown kind {other}"),
    }
}

/// True if an entry of this kind contains the members.
pub fn is_membership(kind: u8) -> bool {
    kind == KIND_MEMBERSHIP
}

/// The entry in the form that apply takes; `None` if its kind is unknown.
pub fn to_apply(entry: mainstay_wal::Entry) -> Option<CommittedEntry> {
    let payload = match entry.kind {
        KIND_BLANK => EntryPayload::Blank,
        KIND_COMMAND => EntryPayload::Command(entry.payload),
        KIND_MEMBERSHIP => EntryPayload::Membership(entry.payload),
        _ => return None,
    };
    Some(CommittedEntry {
        term: entry.id.term,
        index: entry.id.index,
        payload,
    })
}

/// The index in a committed hint; `None` if the hint is invalid.
pub fn committed_index(payload: Bytes) -> Option<u64> {
    peer::LogId::decode(payload).ok().map(|id| id.index)
}

pub fn vote(payload: Bytes) -> String {
    match peer::Vote::decode(payload) {
        Ok(vote) => {
            let role = if vote.committed {
                "leader"
            } else {
                "candidate"
            };
            format!("vote in term {} for {:x} as {role}", vote.term, vote.node)
        }
        Err(error) => format!("an invalid vote: {error}"),
    }
}

pub fn committed(payload: Bytes) -> String {
    match peer::LogId::decode(payload) {
        Ok(id) => format!("committed up to index {} of term {}", id.index, id.term),
        Err(error) => format!("an invalid commit index: {error}"),
    }
}

pub fn membership(payload: Bytes) -> String {
    let membership = match peer::Membership::decode(payload) {
        Ok(membership) => membership,
        Err(error) => return format!("an invalid membership: {error}"),
    };
    let voters = membership.configs.iter().map(|voters| {
        let ids: Vec<String> = voters.ids.iter().map(|id| format!("{id:x}")).collect();
        format!("[{}]", ids.join(" "))
    });
    let nodes = membership.nodes.iter().map(|node| {
        let (name, urls) = (&node.name, node.peer_urls.join(","));
        format!("{:x} {name} {urls}", node.id)
    });
    let (voters, nodes): (Vec<_>, Vec<_>) = (voters.collect(), nodes.collect());
    format!(
        "membership, voters {}: {}",
        voters.join(" and "),
        nodes.join("; ")
    )
}

fn command(command: &entry::Command) -> String {
    let Some(body) = &command.body else {
        return "a command without content".to_owned();
    };
    let what = match body {
        Body::Put(put) => format!("put {} ({} bytes)", key(&put.key), put.value.len()),
        Body::DeleteRange(delete) => {
            format!("delete {} to {}", key(&delete.key), key(&delete.range_end))
        }
        Body::Txn(txn) => {
            let (success, failure) = (txn.success.len(), txn.failure.len());
            format!(
                "txn of {} compares, {success} success operations and {failure} failure operations: {}",
                txn.compare.len(),
                std::fmt::from_fn(|f| mainstay_apply::describe::txn(f, txn))
            )
        }
        Body::Compact(compact) => format!("compact to revision {}", compact.revision),
        Body::LeaseGrant(grant) => format!("grant lease {:x} of {} s", grant.id, grant.ttl),
        Body::LeaseRevoke(revoke) if revoke.expired_in_term != 0 => {
            format!("revoke lease {:x}, which has expired", revoke.id)
        }
        Body::LeaseRevoke(revoke) => format!("revoke lease {:x}", revoke.id),
        Body::Publish(publish) => {
            let urls = publish.client_urls.join(",");
            format!("member {:x} is {} at {urls}", publish.member, publish.name)
        }
        Body::ClusterVersion(version) => format!("cluster version {}", version.version),
        other => name(other),
    };
    let user = match &command.origin {
        Some(entry::command::Origin::Caller(caller)) => {
            format!(" for the user {}", key(caller.user.as_bytes()))
        }
        _ => String::new(),
    };
    let proposer = MemberId(command.proposer);
    match StoreId(command.store) {
        mainstay_mvcc::DEFAULT_STORE => format!("{what}, proposed by {proposer}{user}"),
        store => format!("{what} in store {store}, proposed by {proposer}{user}"),
    }
}

/// The name of a command, without its contents.
fn name(body: &Body) -> String {
    let debug = format!("{body:?}");
    let end = debug.find(['(', ' ', '{']).unwrap_or(debug.len());
    debug.get(..end).unwrap_or_default().to_lowercase()
}

/// A key in quotes, with unprintable bytes escaped.
pub fn key(key: &[u8]) -> String {
    let start = key.get(..KEY_BYTES_MAX).unwrap_or(key);
    let ellipsis = if start.len() < key.len() { "…" } else { "" };
    format!("\"{}{ellipsis}\"", start.escape_ascii())
}

#[cfg(test)]
mod tests {
    use mainstay_proto::etcdserverpb::{AlarmRequest, PutRequest};

    use super::*;

    fn describe(body: Body) -> String {
        let command = entry::Command {
            format: 1,
            proposer: 0xab,
            request: 7,
            body: Some(body),
            ..Default::default()
        };
        entry(KIND_COMMAND, command.encode_to_vec().into())
    }

    #[test]
    fn keys_are_shown_and_values_are_not() {
        let put = PutRequest {
            key: "a\0".into(),
            value: "secret".into(),
            ..Default::default()
        };
        assert_eq!(
            describe(Body::Put(put)),
            "put \"a\\x00\" (6 bytes), proposed by ab"
        );
        assert_eq!(
            describe(Body::Alarm(AlarmRequest::default())),
            "alarm, proposed by ab"
        );
        assert!(key(&[b'k'; 200]).len() < 140);
    }

    #[test]
    fn invalid_records_are_reported() {
        let invalid = Bytes::from_static(&[0xff; 3]);
        for text in [
            entry(KIND_COMMAND, invalid.clone()),
            entry(KIND_MEMBERSHIP, invalid.clone()),
            vote(invalid.clone()),
            committed(invalid.clone()),
        ] {
            assert!(text.contains("an invalid"), "{text}");
        }
        assert!(entry(9, invalid).contains("kind 9"));
        assert!(entry(KIND_BLANK, Bytes::new()).starts_with("blank"));
    }
}
