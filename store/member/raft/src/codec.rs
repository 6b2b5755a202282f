//! Converts between openraft's types and our own messages, for the network and the disk. openraft's
//! serde support is not used: its format is not under our control.

pub mod applied;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use mainstay_ids::MemberId;
use mainstay_proto::peer;
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use prost::Message;

use crate::types::{
    AppendRequest, AppendResponse, Command, Entry, LogId, Membership, Peer, StoredMembership, Vote,
    term_of,
};

/// Entry kinds, the same in messages and in the log on disk.
pub const KIND_BLANK: u8 = 0;
pub const KIND_COMMAND: u8 = 1;
pub const KIND_MEMBERSHIP: u8 = 2;

#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    #[error("cannot decode message: {0}")]
    Prost(#[from] prost::DecodeError),
    #[error("the message has no {0}")]
    Missing(&'static str),
    #[error("this version does not know entry kind {0}")]
    Kind(u32),
    #[error("invalid membership: {0}")]
    Membership(String),
    #[error("the indexes or terms of the entries are out of order")]
    Order,
    #[error("term {0} is too large")]
    Term(u64),
}

/// A larger term is certainly invalid, and could overflow at the next election. With one election
/// per microsecond, a cluster reaches this term after 146,000 years.
const TERM_MAX: u64 = 1 << 62;

pub fn encode_log_id(id: &LogId) -> peer::LogId {
    peer::LogId {
        term: term_of(id),
        index: id.index,
    }
}

pub fn decode_log_id(id: peer::LogId) -> LogId {
    LogId::new_term_index(id.term, id.index)
}

pub fn encode_vote(vote: &Vote) -> peer::Vote {
    peer::Vote {
        term: vote.leader_id.term,
        node: vote.leader_id.voted_for.0,
        committed: vote.committed,
    }
}

pub fn decode_vote(vote: Option<peer::Vote>) -> Result<Vote, DecodeError> {
    let vote = vote.ok_or(DecodeError::Missing("vote"))?;
    if vote.term > TERM_MAX {
        return Err(DecodeError::Term(vote.term));
    }
    Ok(if vote.committed {
        Vote::new_committed(vote.term, MemberId(vote.node))
    } else {
        Vote::new(vote.term, MemberId(vote.node))
    })
}

pub fn encode_membership(membership: &Membership) -> peer::Membership {
    peer::Membership {
        configs: membership
            .get_joint_config()
            .iter()
            .map(|voters| peer::Voters {
                ids: voters.iter().map(|id| id.0).collect(),
            })
            .collect(),
        nodes: membership
            .nodes()
            .map(|(id, node)| peer::Node {
                id: id.0,
                name: node.name.clone(),
                peer_urls: node.peer_urls.clone(),
                joining: node.joining,
                lasting: node.lasting,
            })
            .collect(),
    }
}

pub fn decode_membership(membership: peer::Membership) -> Result<Membership, DecodeError> {
    let configs: Vec<BTreeSet<MemberId>> = membership
        .configs
        .into_iter()
        .map(|voters| voters.ids.into_iter().map(MemberId).collect())
        .collect();
    let nodes: BTreeMap<MemberId, Peer> = membership
        .nodes
        .into_iter()
        .map(|node| {
            let peer = Peer {
                name: node.name,
                peer_urls: node.peer_urls,
                joining: node.joining,
                lasting: node.lasting,
            };
            (MemberId(node.id), peer)
        })
        .collect();
    if configs.is_empty() && nodes.is_empty() {
        return Ok(Membership::default());
    }
    Membership::new(configs, nodes).map_err(|error| DecodeError::Membership(error.to_string()))
}

pub fn encode_stored_membership(stored: &StoredMembership) -> peer::StoredMembership {
    peer::StoredMembership {
        log_id: stored.log_id().as_ref().map(encode_log_id),
        membership: Some(encode_membership(stored.membership())),
    }
}

pub fn decode_stored_membership(
    stored: peer::StoredMembership,
) -> Result<StoredMembership, DecodeError> {
    let membership = decode_membership(stored.membership.unwrap_or_default())?;
    Ok(StoredMembership::new(
        stored.log_id.map(decode_log_id),
        membership,
    ))
}

/// Kind and bytes of an entry. The bytes of a command are shared, not copied.
pub fn encode_payload(payload: &EntryPayload<Command, Membership>) -> (u8, Bytes) {
    match payload {
        EntryPayload::Blank => (KIND_BLANK, Bytes::new()),
        EntryPayload::Normal(command) => (KIND_COMMAND, command.0.clone()),
        EntryPayload::Membership(membership) => (
            KIND_MEMBERSHIP,
            encode_membership(membership).encode_to_vec().into(),
        ),
    }
}

pub fn decode_entry(id: LogId, kind: u32, bytes: Bytes) -> Result<Entry, DecodeError> {
    let payload = match u8::try_from(kind) {
        Ok(KIND_BLANK) => EntryPayload::Blank,
        Ok(KIND_COMMAND) => EntryPayload::Normal(Command(bytes)),
        Ok(KIND_MEMBERSHIP) => {
            EntryPayload::Membership(decode_membership(peer::Membership::decode(bytes)?)?)
        }
        _ => return Err(DecodeError::Kind(kind)),
    };
    Ok(Entry::new(id, payload))
}

pub fn encode_append(request: &AppendRequest) -> peer::AppendRequest {
    peer::AppendRequest {
        vote: Some(encode_vote(&request.vote)),
        prev: request.prev_log_id.as_ref().map(encode_log_id),
        commit: request.leader_commit.as_ref().map(encode_log_id),
        entries: request
            .entries
            .iter()
            .map(|entry| {
                let (kind, payload) = encode_payload(&entry.payload);
                peer::Entry {
                    log_id: Some(encode_log_id(&entry.log_id)),
                    kind: u32::from(kind),
                    payload,
                }
            })
            .collect(),
    }
}

/// Decodes an append. Refuses entries whose indexes or terms are out of order, which a correct leader
/// never sends. openraft does not check the order itself, and such entries would stop this member.
pub fn decode_append(request: peer::AppendRequest) -> Result<AppendRequest, DecodeError> {
    let vote = decode_vote(request.vote)?;
    let prev = request.prev.map(decode_log_id);
    let mut last = prev;
    let mut entries = Vec::with_capacity(request.entries.len());
    for entry in request.entries {
        let id = decode_log_id(entry.log_id.ok_or(DecodeError::Missing("log id"))?);
        let expected_index = last.map_or(Some(0), |last| last.index.checked_add(1));
        let allowed_terms = last.map_or(0, |last| term_of(&last))..=vote.leader_id.term;
        if Some(id.index) != expected_index || !allowed_terms.contains(&term_of(&id)) {
            return Err(DecodeError::Order);
        }
        last = Some(id);
        entries.push(decode_entry(id, entry.kind, entry.payload)?);
    }
    Ok(AppendRequest {
        vote,
        prev_log_id: prev,
        entries,
        leader_commit: request.commit.map(decode_log_id),
    })
}

pub fn encode_append_response(response: &AppendResponse) -> peer::AppendResponse {
    use peer::append_response::Kind;
    let mut out = peer::AppendResponse::default();
    match response {
        AppendResponse::Success => out.set_kind(Kind::Success),
        AppendResponse::PartialSuccess(matched) => {
            out.set_kind(Kind::Partial);
            out.matched = matched.as_ref().map(encode_log_id);
        }
        AppendResponse::Conflict => out.set_kind(Kind::Conflict),
        AppendResponse::HigherVote(vote) => {
            out.set_kind(Kind::HigherVote);
            out.vote = Some(encode_vote(vote));
        }
    }
    out
}

/// The inner `Err` is the reason why the other member could not process the append.
pub fn decode_append_response(
    response: peer::AppendResponse,
) -> Result<Result<AppendResponse, String>, DecodeError> {
    use peer::append_response::Kind;
    Ok(match response.kind() {
        Kind::Success => Ok(AppendResponse::Success),
        Kind::Partial => Ok(AppendResponse::PartialSuccess(
            response.matched.map(decode_log_id),
        )),
        Kind::Conflict => Ok(AppendResponse::Conflict),
        Kind::HigherVote => Ok(AppendResponse::HigherVote(decode_vote(response.vote)?)),
        Kind::Failed => Err(response.reason),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn membership() -> Membership {
        let peer = |name: &str| Peer {
            name: name.into(),
            peer_urls: vec![format!("http://{name}:2380")],
            joining: name == "d",
            lasting: name == "e",
        };
        Membership::new(
            vec![
                BTreeSet::from([1, 2].map(MemberId)),
                BTreeSet::from([2, 3].map(MemberId)),
            ],
            BTreeMap::from([
                (MemberId(1), peer("a")),
                (MemberId(2), peer("b")),
                (MemberId(3), peer("c")),
                (MemberId(4), peer("d")),
            ]),
        )
        .unwrap()
    }

    #[test]
    fn a_joint_membership_with_a_learner_survives_the_round_trip() {
        let stored = StoredMembership::new(Some(LogId::new_term_index(3, 9)), membership());
        let back = decode_stored_membership(encode_stored_membership(&stored)).unwrap();
        assert_eq!(back, stored);
    }

    #[test]
    fn an_append_survives_the_round_trip() {
        let request = AppendRequest {
            vote: Vote::new_committed(7, MemberId(2)),
            prev_log_id: Some(LogId::new_term_index(6, 10)),
            entries: vec![
                Entry::new(LogId::new_term_index(7, 11), EntryPayload::Blank),
                Entry::new(
                    LogId::new_term_index(7, 12),
                    EntryPayload::Normal(Command(Bytes::from_static(b"x"))),
                ),
                Entry::new(
                    LogId::new_term_index(7, 13),
                    EntryPayload::Membership(membership()),
                ),
            ],
            leader_commit: None,
        };
        let bytes = encode_append(&request).encode_to_vec();
        let back = decode_append(peer::AppendRequest::decode(bytes.as_slice()).unwrap()).unwrap();
        assert_eq!(back.vote, request.vote);
        assert_eq!(back.prev_log_id, request.prev_log_id);
        assert_eq!(back.entries, request.entries);
    }

    #[test]
    fn appends_that_no_leader_sends_are_refused() {
        let entry = |term, index| peer::Entry {
            log_id: Some(peer::LogId { term, index }),
            kind: u32::from(KIND_BLANK),
            payload: Bytes::new(),
        };
        let append = |entries| {
            decode_append(peer::AppendRequest {
                vote: Some(encode_vote(&Vote::new_committed(7, MemberId(2)))),
                prev: Some(peer::LogId { term: 5, index: 10 }),
                commit: None,
                entries,
            })
        };
        assert!(append(vec![entry(5, 11), entry(7, 12)]).is_ok());
        for wrong in [
            vec![entry(7, 12)],
            vec![entry(7, 11), entry(7, 13)],
            vec![entry(7, 11), entry(6, 12)],
            vec![entry(4, 11)],
            vec![entry(8, 11)],
        ] {
            assert!(matches!(append(wrong), Err(DecodeError::Order)));
        }
        let vote = peer::Vote {
            term: u64::MAX,
            ..Default::default()
        };
        assert!(matches!(decode_vote(Some(vote)), Err(DecodeError::Term(_))));
    }

    #[test]
    fn an_unknown_entry_kind_is_refused() {
        let error = decode_entry(LogId::new_term_index(1, 1), 9, Bytes::new()).unwrap_err();
        assert!(matches!(error, DecodeError::Kind(9)));
    }
}
