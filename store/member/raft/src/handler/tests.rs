use std::time::Duration;

use mainstay_proto::peer;
use openraft::async_runtime::WatchReceiver;

use crate::codec;
use crate::members::{Member, cluster};
use crate::peer::frame::MessageKind;
use crate::types::{LogId, Vote};

const LIMIT: Duration = Duration::from_secs(30);

/// Asks for a vote in the name of a leader that transfers its leadership. Returns the voter's vote.
fn ask(candidate: &Member, voter: &Member, vote: Vote, last: LogId) -> Vote {
    let id = voter.node.member_id();
    let address = candidate.node.0.changer.members.peer(id).unwrap();
    let client = candidate.node.0.peers.client(id, &address);
    let request = peer::VoteRequest {
        vote: Some(codec::encode_vote(&vote)),
        last: Some(codec::encode_log_id(&last)),
        transfer: true,
    };
    let response = client.call(MessageKind::Vote, &request, LIMIT);
    let response: peer::VoteResponse = candidate.runtime.block_on(response).unwrap();
    codec::decode_vote(response.vote).unwrap()
}

#[test]
fn a_transfer_of_an_earlier_leader_does_not_end_the_lease_of_a_newer_one() {
    let members = cluster(3);
    let (leader, candidate, voter) = (&members[0], &members[1], &members[2]);
    // A member knows the addresses of the others only when it has applied the first entries.
    candidate.put("key", LIMIT).unwrap();
    voter.put("key", LIMIT).unwrap();
    let _frozen = leader.freeze();
    let raft = &voter.node.0.raft;
    let last = raft.data_metrics().borrow_watched().last_log.unwrap();
    // The voter has heard a heartbeat of a newer leader, but has none of its entries yet.
    let newer = Vote::new_committed(voter.node.term() + 5, leader.node.member_id());
    let heartbeat = crate::types::AppendRequest {
        vote: newer,
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    };
    let send_heartbeat = || {
        voter
            .runtime
            .block_on(raft.append_entries(heartbeat.clone()))
    };
    send_heartbeat().unwrap().unwrap();
    crate::members::wait_until("the vote is saved", || {
        voter.node.term() == newer.leader_id.term
    });
    send_heartbeat().unwrap().unwrap();

    let vote = Vote::new(newer.leader_id.term + 1, candidate.node.member_id());
    assert_eq!(ask(candidate, voter, vote, last), newer);
    let of_newer_leader = LogId::new_term_index(newer.leader_id.term, last.index + 1);
    assert_eq!(ask(candidate, voter, vote, of_newer_leader), vote);
}
