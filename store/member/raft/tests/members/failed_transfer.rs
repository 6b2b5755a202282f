//! A leadership transfer to a member that does not answer.

use std::sync::mpsc;
use std::time::Duration;

use mainstay_ids::MemberId;
use mainstay_raft::TransferError;

use crate::support::{CPU, Member, cluster};

const ROUNDS: u64 = 4;
const PUT_TIMEOUT: Duration = Duration::from_secs(30);

/// The member that is neither leader nor target must not start an election during the transfer. If it
/// does, a few milliseconds decide whether it wins. So the test repeats the transfer several times.
#[test]
fn the_leader_stays_leader_if_the_target_of_a_transfer_is_frozen() {
    let _cpu = CPU.lock();
    let members = cluster(3);
    let (leader, others) = members.split_first().expect("three members");
    let target = &others[0];
    for round in 0..ROUNDS {
        for member in &members {
            member.put("key", PUT_TIMEOUT).expect("a write");
        }
        let freeze_guard = target.freeze();
        let result = move_leader(leader, target.node.member_id());
        assert_eq!(result, Err(TransferError::Timeout), "round {round}");
        leader.put("key", PUT_TIMEOUT).expect("a write");
        assert!(
            leader.node.is_leader(),
            "round {round}: another member leads"
        );
        drop(freeze_guard);
    }
}

fn move_leader(leader: &Member, target: MemberId) -> Result<(), TransferError> {
    let node = leader.node.clone();
    let (sender, receiver) = mpsc::channel();
    leader.runtime.spawn(async move {
        let _ = sender.send(node.move_leader(target).await);
    });
    receiver.recv().expect("the leader runs")
}
