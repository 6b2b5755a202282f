//! A slow state machine must not block raft.

use std::thread;
use std::time::{Duration, Instant};

use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::DeleteRangeRequest;

use crate::support::{Member, cluster};

/// More than the 1024 commands that openraft's queue to the state machine holds by default.
const COMMITS: u64 = 1500;
/// Timeout of each step, long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn raft_continues_while_thousands_of_commits_wait_for_a_long_apply() {
    let members = cluster(3);
    let leader = &members[0];
    leader.put("warm", TIMEOUT).expect("a write");
    let last_written = leader.node.status().last_index;
    for member in &members {
        // Wait until all earlier entries are applied, so that only the delete waits for the locks below.
        while member.node.status().applied_index < last_written {
            thread::sleep(Duration::from_millis(10));
        }
    }
    // On every member, the apply thread waits for a lock that the test holds.
    let lease_locks: Vec<_> = members
        .iter()
        .map(|member| member.leases.begin_update())
        .collect();
    let everything = DeleteRangeRequest {
        key: b"\0".to_vec().into(),
        range_end: b"\0".to_vec().into(),
        ..DeleteRangeRequest::default()
    };
    leader.propose(Body::DeleteRange(everything), TIMEOUT);
    wait_for_commit(leader, last_written + 1);
    // One by one, so that raft commits each one separately.
    for number in 1..=COMMITS {
        leader.propose(Member::put_command("key"), TIMEOUT);
        wait_for_commit(leader, last_written + 1 + number);
    }
    let applied = leader.node.metrics().applied_index;
    drop(lease_locks);
    assert_eq!(
        applied, last_written,
        "the delete did not wait for the lock"
    );
    leader
        .put("last", TIMEOUT)
        .expect("a write after all others");
}

fn wait_for_commit(leader: &Member, index: u64) {
    let start = Instant::now();
    while leader.node.metrics().committed_index < index {
        assert!(
            start.elapsed() < TIMEOUT,
            "raft does not commit index {index}"
        );
        thread::sleep(Duration::from_micros(200));
    }
}
