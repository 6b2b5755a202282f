//! The frames between members, and their messages. The first byte of the input is the size of the
//! received pieces. The target uses the rest as the bytes of a connection, and as frames. As frames,
//! each part has one byte each for kind and id, and then the message.

use bytes::Bytes;
use mainstay_proto::{entry, etcdserverpb, peer};
use mainstay_raft::describe;
use mainstay_raft::fuzzing::copy_connection;
use prost::Message;

use crate::input::{Pieces, join, parts};

const APPEND: u8 = 1;
const VOTE: u8 = 2;
const TRANSFER: u8 = 4;
const FORWARD: u8 = 6;
const SNAPSHOT_BEGIN: u8 = 11;

pub fn run(input: &[u8]) -> bool {
    let [piece, rest @ ..] = input else {
        return false;
    };
    let piece = usize::from(*piece) + 1;
    let frames = parts(rest);
    for frame in &frames {
        if let [FORWARD, _, message @ ..] = frame {
            let request = peer::ForwardRequest::decode(message).unwrap_or_default();
            for command in request.commands {
                describe::entry(1, command);
            }
        }
    }
    let is_connection = check(rest, piece);
    check(&connection(&frames), piece) || is_connection
}

/// The size of the pieces makes no difference, and a member accepts what it has encoded itself.
fn check(bytes: &[u8], piece: usize) -> bool {
    let copy = |bytes: &[u8], piece| copy_connection(&mut Pieces::new(bytes, piece));
    let whole = copy(bytes, usize::MAX);
    assert_eq!(copy(bytes, piece), whole);
    if let Ok(encoded) = &whole {
        assert_eq!(copy(encoded, usize::MAX), whole);
    }
    whole.is_ok()
}

fn connection(frames: &[&[u8]]) -> Vec<u8> {
    let mut bytes = b"MSTY\x01\x01".to_vec();
    bytes.extend([7_u64, 1, 2].map(u64::to_be_bytes).concat());
    for frame in frames {
        if let [kind, id, message @ ..] = frame {
            bytes.extend((9 + message.len() as u32).to_be_bytes());
            bytes.push(*kind);
            bytes.extend(u64::from(*id).to_be_bytes());
            bytes.extend(message);
        }
    }
    bytes
}

fn frame(kind: u8, id: u8, message: &impl Message) -> Vec<u8> {
    [vec![kind, id], message.encode_to_vec()].concat()
}

pub fn seeds() -> Vec<Vec<u8>> {
    let id = |index| Some(peer::LogId { term: 3, index });
    let vote = Some(peer::Vote {
        term: 3,
        node: 1,
        committed: true,
    });
    let node = |id| peer::Node {
        id,
        peer_urls: vec![format!("http://{id}")],
        ..Default::default()
    };
    let membership = peer::Membership {
        configs: vec![peer::Voters { ids: vec![1, 2] }],
        nodes: vec![node(1), node(2), node(3)],
    };
    let put = entry::Command {
        body: Some(entry::command::Body::Put(etcdserverpb::PutRequest {
            key: "k".into(),
            ..Default::default()
        })),
        ..Default::default()
    };
    let payloads = [Vec::new(), put.encode_to_vec(), membership.encode_to_vec()];
    let entries = (0..).zip(payloads).map(|(kind, payload)| peer::Entry {
        log_id: id(5 + u64::from(kind)),
        kind,
        payload: Bytes::from(payload),
    });
    let append = peer::AppendRequest {
        vote,
        prev: id(4),
        commit: id(2),
        entries: entries.collect(),
    };
    let higher_vote = peer::AppendResponse {
        kind: peer::append_response::Kind::HigherVote.into(),
        vote,
        ..Default::default()
    };
    let snapshot = peer::SnapshotBegin {
        vote,
        meta: Some(peer::SnapshotMeta {
            membership: Some(peer::StoredMembership {
                log_id: id(1),
                membership: Some(membership),
            }),
            ..Default::default()
        }),
        ..Default::default()
    };
    let election = peer::VoteRequest {
        vote,
        last: id(7),
        ..Default::default()
    };
    let forward = peer::ForwardRequest {
        commands: vec![put.encode_to_vec().into()],
        term: 0,
    };
    let transfer = peer::TransferRequest {
        from: vote,
        to: 2,
        last: id(7),
        hand_overs: 1,
        is_chosen: false,
    };
    let seeds = [
        frame(APPEND, 0, &append),
        frame(SNAPSHOT_BEGIN, 0, &snapshot),
        join(&[frame(APPEND, 1, &higher_vote), frame(FORWARD, 2, &forward)]),
        join(&[frame(VOTE, 0, &election), frame(TRANSFER, 2, &transfer)]),
        connection(&[&frame(APPEND, 0, &append)]),
    ];
    seeds.map(|seed| [vec![2], seed].concat()).into()
}
