//! What happens to the commands of followers when the leader changes.

use std::time::Duration;

use futures::FutureExt;
use mainstay_auth::Caller;
use mainstay_mvcc::DEFAULT_STORE;
use mainstay_proto::peer::ForwardRequest;
use tokio::time::Instant;

use super::{FORWARDS_MAX, ProposalState};
use crate::members::{Member, cluster, wait_until};
use crate::{Refusal, WriteError};

const PUT_TIMEOUT: Duration = Duration::from_secs(20);

/// After openraft has started a leadership transfer it refuses all commands. This test starts the transfer
/// directly in openraft. So the leader's proposer does not know about it, and still accepts commands.
#[test]
fn a_command_that_raft_refuses_goes_to_the_next_leader() {
    let members = cluster(3);
    let [leader, target, follower] = &members[..] else {
        panic!("expected three members");
    };
    follower.put("key", PUT_TIMEOUT).unwrap();
    let _frozen = target.freeze();
    let trigger = leader.node.0.raft.trigger();
    let transfer = trigger.transfer_leader(target.node.member_id());
    leader.runtime.block_on(transfer).unwrap();
    follower.put("key", PUT_TIMEOUT).unwrap();
}

/// The old leader stays frozen, and the time limit of frames to it is longer than that of a write. So a write ends before
/// its deadline only if the follower gives up its frames when the leader changes.
#[test]
fn writes_through_followers_continue_as_soon_as_there_is_a_new_leader() {
    const WRITES_IN_FLIGHT: usize = 24;
    let members = cluster(3);
    for member in &members {
        member.put("warm", PUT_TIMEOUT).unwrap();
    }
    let (leader, followers) = members.split_first().unwrap();
    let write = |member: &Member| member.propose(Member::put_command("key"), PUT_TIMEOUT);
    let mut writes = Vec::new();
    for _ in 0..WRITES_IN_FLIGHT {
        writes.extend(followers.iter().map(write));
    }
    let _frozen = leader.freeze();
    for follower in followers {
        let node = &follower.node.0;
        wait_until("a write waits behind the frames to the leader", || {
            let is_full = node.proposer.forwards.available_permits() == 0;
            writes.push(write(follower));
            is_full || node.leadership.known_leader_id() != Some(leader.node.member_id())
        });
    }
    let count = members.len() + writes.len();
    for response in writes {
        response.recv().unwrap().unwrap();
    }
    let revisions = followers
        .iter()
        .map(|follower| follower.node.0.applied_state.store().revision());
    assert_eq!(
        revisions.max(),
        Some(1 + count as i64),
        "each write is applied once"
    );
    for follower in followers {
        follower.put("after", PUT_TIMEOUT).unwrap();
    }
}

#[test]
fn a_write_that_was_answered_dropped_or_abandoned_is_not_sent_afterwards() {
    let members = cluster(3);
    let (follower, not_applied) = (&members[1], Err(WriteError::NotApplied(Refusal::NoLeader)));
    follower.put("warm", PUT_TIMEOUT).unwrap();
    let (node, deadline) = (&follower.node, Instant::now() + PUT_TIMEOUT);
    let forwards = node.0.proposer.forwards.acquire_many(FORWARDS_MAX as u32);
    let blocked = follower.runtime.block_on(forwards).unwrap();

    assert_eq!(
        follower.put("answered", Duration::from_millis(50)),
        not_applied
    );
    follower.runtime.block_on(async {
        let dropped = node.propose(Member::put_command("dropped"), deadline);
        assert!(dropped.now_or_never().is_none());
        let put = Member::put_command("abandoned");
        let abandoned = node.propose_until(DEFAULT_STORE, Caller::Member, put, deadline, async {});
        assert_eq!(abandoned.await, not_applied);
    });
    assert_eq!(node.metrics().pending, 0, "they count against no limit");

    drop(blocked);
    follower.put("last", PUT_TIMEOUT).unwrap();
    assert_eq!(node.0.applied_state.store().revision(), 3);
}

#[test]
fn a_lone_forward_gets_a_response_only_if_it_is_refused() {
    let members = cluster(3);
    let (leader, follower) = (&members[0], &members[1]);
    follower.put("warm", PUT_TIMEOUT).unwrap();
    let node = &follower.node.0;
    let client = node.peers.existing(leader.node.member_id()).unwrap();
    let put = node
        .proposer
        .encode(DEFAULT_STORE, 0, Caller::Member, Member::put_command("key"));
    let put = put.unwrap();
    let send = |term| {
        let commands = vec![put.clone()];
        let mut request = Some(ForwardRequest { commands, term });
        client.send_lone_forward(&mut || request.take()).unwrap()
    };
    let accepted = send(leader.node.term());
    wait_until("the put is applied", || {
        node.applied_state.store().revision() == 3
    });
    let refusal = follower.runtime.block_on(send(leader.node.term() + 1));
    assert!(!refusal.unwrap().accepted);
    assert!(accepted.now_or_never().is_none());
}

/// A lone forward takes no permit. So all of them are left for the writes behind it.
#[test]
fn writes_do_not_wait_for_a_lone_forward_that_is_never_applied() {
    let members = cluster(3);
    let follower = &members[1];
    follower.put("warm", PUT_TIMEOUT).unwrap();
    let (node, deadline) = (&follower.node, Instant::now() + PUT_TIMEOUT);
    // Nobody waits for this command, so the follower never learns what has become of its frame.
    let put = node.0.proposer.encode(
        DEFAULT_STORE,
        0,
        Caller::Member,
        Member::put_command("lost"),
    );
    node.0.proposer.enqueue(ProposalState::new(put.unwrap()));
    wait_until("it is sent", || {
        node.0.applied_state.store().revision() == 3
    });
    for _ in 0..=2 * FORWARDS_MAX {
        let put = node.propose(Member::put_command("key"), deadline);
        follower.runtime.block_on(put).unwrap();
    }
}
