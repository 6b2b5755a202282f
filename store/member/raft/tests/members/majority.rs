//! A removal keeps a majority that can store entries.

use std::time::Duration;

use mainstay_ids::MemberId;
use mainstay_raft::{MembershipChange, MembershipRefusal, WriteError};
use tokio::time::Instant;

use crate::support::{CPU, Member, cluster, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);

async fn remove(through: &Member, id: MemberId) -> Result<(), WriteError> {
    let removal = MembershipChange::Remove { id };
    through.node.change(removal, Instant::now() + TIMEOUT).await
}

/// Returns when the first member has been connected to the others for long enough to allow a removal.
fn settled_cluster(size: usize) -> Vec<Member> {
    let members = cluster(size);
    let first = &members[0];
    first.put("warm", TIMEOUT).unwrap();
    wait_until("all members count as healthy", || {
        // An addition needs them too, and the URL in use keeps it from happening.
        let addition = MembershipChange::Add {
            id: MemberId(1),
            peer_urls: vec![first.peer_url().to_owned()],
            role: mainstay_raft::Role::Learner,
        };
        let added = first.node.change(addition, Instant::now() + TIMEOUT);
        first.runtime.block_on(added) == Err(MembershipRefusal::UrlExists.into())
    });
    members
}

#[test]
fn a_hung_disk_does_not_count_although_nothing_was_written_since() {
    let _cpu = CPU.lock();
    let members = settled_cluster(3);
    let (leader, healthy) = (&members[0], members[1].node.member_id());
    members[2].log_disk.set_delay(TIMEOUT);
    let refused = leader.runtime.block_on(remove(leader, healthy));
    assert_eq!(refused, Err(MembershipRefusal::NotEnoughStarted.into()));
    leader.put("serves", TIMEOUT).unwrap();
    members[2].log_disk.set_delay(Duration::ZERO);
    assert_eq!(leader.runtime.block_on(remove(leader, healthy)), Ok(()));
}

#[test]
fn the_hung_disk_of_the_leader_does_not_count_either() {
    let _cpu = CPU.lock();
    let members = settled_cluster(3);
    let (leader, healthy) = (&members[0], members[1].node.member_id());
    leader.log_disk.set_delay(TIMEOUT);
    let removal = MembershipChange::Remove { id: healthy };
    let deadline = Instant::now() + Duration::from_secs(7);
    let removed = leader
        .runtime
        .block_on(leader.node.change(removal, deadline));
    assert!(
        matches!(removed, Err(WriteError::NotApplied(_))),
        "{removed:?}"
    );
    members[2].put("serves", TIMEOUT).unwrap();
}

#[test]
fn a_dead_member_is_removed_beside_a_slow_one() {
    let _cpu = CPU.lock();
    let mut members = settled_cluster(3);
    let dead = members.pop().unwrap();
    let (leader, id) = (&members[0], dead.node.member_id());
    dead.stop();
    members[1].log_disk.set_delay(Duration::from_millis(1600));
    leader.propose(Member::put_command("ahead"), TIMEOUT);
    assert_eq!(leader.runtime.block_on(remove(leader, id)), Ok(()));
}

#[test]
fn a_removal_follows_a_leadership_that_moves_during_its_check() {
    let _cpu = CPU.lock();
    let members = settled_cluster(4);
    let [leader, successor, others @ ..] = &members[..] else {
        panic!("expected four members");
    };
    for member in others {
        member.log_disk.set_delay(Duration::from_millis(300));
    }
    let removed = leader.runtime.block_on(async {
        let before = leader.node.status().last_index;
        let move_after_trial = async {
            while leader.node.status().last_index == before {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            leader.node.move_leader(successor.node.member_id()).await
        };
        tokio::join!(remove(leader, others[0].node.member_id()), move_after_trial).0
    });
    assert_eq!(removed, Ok(()));
}
