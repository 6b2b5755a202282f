//! Members whose disks were restored from copies that were made at different times.

use std::thread;
use std::time::{Duration, Instant};

use tokio::time::timeout;

use crate::support::{Member, StoppedMember, cluster, wait_until};

const LIMIT: Duration = Duration::from_secs(30);

fn put(member: &Member, count: usize) {
    for number in 0..count {
        member
            .put(&format!("key{number}"), LIMIT)
            .expect("put failed");
    }
}

/// Two members restart from old copies of their disks. The copies lack entries that the third member has applied. The two
/// members are a majority, so they elect a leader and write different entries.
#[test]
fn a_member_stops_if_the_others_have_lost_entries() {
    let members = cluster(3);
    // A write through each member, so that each has applied entries.
    members.iter().for_each(|member| put(member, 1));
    // `copy_data` freezes each of the two followers for a moment. The first member continues to lead.
    let old_copies = [members[1].copy_data(), members[2].copy_data()];
    put(&members[0], 20);
    let new_copy = members[0].copy_data();

    let mut stopped: Vec<StoppedMember> = members.into_iter().map(Member::stop).collect();
    let former_leader = stopped.remove(0);
    let restored = stopped.into_iter().zip(old_copies);
    let restored: Vec<Member> = restored.map(|(member, copy)| member.start(copy)).collect();
    let begun = Instant::now();
    while !restored.iter().any(|member| member.node.is_leader()) {
        assert!(begun.elapsed() < LIMIT, "no leader was elected");
        thread::sleep(Duration::from_millis(10));
    }
    put(&restored[0], 1);

    let failure = failure_of(&former_leader.start(new_copy));
    assert!(failure.contains("have lost entries"), "{failure}");
}

/// Waits until the member fails, and returns the reason.
fn failure_of(member: &Member) -> String {
    let failure = async { timeout(LIMIT, member.node.wait_for_failure()).await };
    let failure = member.runtime.block_on(failure);
    failure.expect("the member did not stop")
}

#[test]
fn a_follower_with_an_older_copy_of_its_disk_gets_its_entries_again() {
    let mut members = cluster(3);
    members.iter().for_each(|member| put(member, 1));
    let follower = members.remove(2);
    let old_copy = follower.copy_data();
    put(&follower, 20);
    let (term, applied) = (members[0].node.term(), follower.node.status().applied_index);
    let follower = follower.stop().start(old_copy);
    wait_until("the follower has its entries again", || {
        follower.node.status().applied_index >= applied
    });
    put(&follower, 1);
    assert_eq!(members[0].node.term(), term);
}
