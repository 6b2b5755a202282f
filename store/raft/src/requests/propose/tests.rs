//! The leader's proposer accepts a command from a follower, but openraft on the leader then refuses it.

use std::time::Duration;

use crate::members::cluster;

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
