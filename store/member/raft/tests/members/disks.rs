//! Members with hung and slow disks.

use std::time::{Duration, Instant};

use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::PutRequest;

use crate::support::{
    CPU, ELECTION_TIMEOUT, LOG_BYTES_MAX, Member, cluster, cluster_with_timeout, wait_until,
};

/// Long enough for a busy machine.
const LIMIT: Duration = Duration::from_secs(60);
const HUNG: Duration = Duration::MAX;

fn started_cluster(size: usize) -> Vec<Member> {
    after_first_writes(cluster(size))
}

fn after_first_writes(members: Vec<Member>) -> Vec<Member> {
    for member in &members {
        member.put("warm", LIMIT).expect("a write");
    }
    members
}

/// Writes through the second member until the first one no longer leads.
fn expect_hand_over(members: &[Member]) {
    wait_until("another member leads", || {
        // A write may fail while the leader changes.
        drop(members[1].put("key", ELECTION_TIMEOUT));
        members[1..].iter().any(|member| member.node.is_leader())
    });
    members[2].put("after", LIMIT).expect("a write");
}

/// Writes 128 KiB at a time to one key.
fn write_mib(member: &Member, mib: usize) {
    let put = Body::Put(PutRequest {
        key: "large".into(),
        value: vec![7; 128 << 10].into(),
        ..PutRequest::default()
    });
    for _ in 0..mib * 8 {
        let result = member.propose(put.clone(), LIMIT).recv().unwrap();
        result.expect("a write");
    }
}

/// A write gets no response if its entry reaches the member inside a snapshot.
fn wait_until_serving(member: &Member) {
    let put = || member.put("last", ELECTION_TIMEOUT * 5);
    wait_until("the member serves again", || put().is_ok());
}

fn expect_refusal_then_recovery(member: &Member, heal: impl FnOnce()) {
    wait_until("the member reports no leader", || {
        member.node.leader().is_none()
    });
    let refused = member.propose(Member::put_command("refused"), Duration::from_secs(3600));
    assert!(refused.recv_timeout(LIMIT).expect("a response").is_err());
    heal();
    wait_until_serving(member);
}

#[test]
fn a_leader_with_a_hung_log_hands_over_and_refuses_requests() {
    let members = started_cluster(3);
    members[0].log_disk.set_delay(HUNG);
    expect_hand_over(&members);
    expect_refusal_then_recovery(&members[0], || {
        members[0].log_disk.set_delay(Duration::ZERO)
    });
}

#[test]
fn a_leader_with_a_hung_store_hands_over_and_refuses_requests() {
    let members = started_cluster(3);
    // The apply thread waits for this lock.
    let lock = members[0].leases.begin_update();
    expect_hand_over(&members);
    expect_refusal_then_recovery(&members[0], || drop(lock));
}

#[test]
fn a_leader_with_a_far_slower_log_hands_over() {
    let members = started_cluster(3);
    members[0].log_disk.set_delay(ELECTION_TIMEOUT * 4 / 10);
    expect_hand_over(&members);
}

#[test]
fn the_leader_stays_and_serves_if_all_logs_are_slow() {
    let clusters = [started_cluster(1), started_cluster(3)];
    let terms = || clusters.each_ref().map(|members| members[0].node.term());
    let before = terms();
    for member in clusters.iter().flatten() {
        member.log_disk.set_delay(ELECTION_TIMEOUT * 3 / 2);
    }
    // Longer than any rule waits.
    let end = Instant::now() + ELECTION_TIMEOUT * 8;
    while Instant::now() < end {
        let put = |members: &Vec<Member>| members[0].propose(Member::put_command("key"), LIMIT);
        for result in clusters.each_ref().map(put) {
            result.recv().unwrap().expect("a write");
        }
    }
    assert_eq!(terms(), before);
}

#[test]
fn heartbeats_confirm_the_leader_while_the_followers_write() {
    let members = started_cluster(3);
    let (leader, index) = (&members[0], members[0].node.status().last_index);
    for follower in &members[1..] {
        follower.log_disk.set_delay(HUNG);
    }
    leader.propose(Member::put_command("key"), LIMIT);
    wait_until("the followers have received the entry", || {
        members
            .iter()
            .all(|member| member.node.status().last_index > index)
    });
    let read = leader
        .node
        .read_barrier(tokio::time::Instant::now() + LIMIT);
    assert_eq!(leader.runtime.block_on(read), Ok(()));
}

#[test]
fn a_slow_follower_does_not_keep_the_log_of_the_leader() {
    let _cpu = CPU.lock();
    // The leader has only one quick follower, and must stay if a busy machine stalls that for a second.
    let members = after_first_writes(cluster_with_timeout(3, ELECTION_TIMEOUT * 4));
    let (leader, slow) = (&members[0], &members[2]);
    slow.log_disk.set_delay(ELECTION_TIMEOUT * 2);
    write_mib(leader, 48);
    wait_until("the leader's log is small", || {
        leader.log_bytes() < LOG_BYTES_MAX * 2
    });
    let sent_from_log = slow.log_disk.written_bytes();
    assert!(sent_from_log < 36 << 20, "{sent_from_log} bytes");
    slow.log_disk.set_delay(Duration::ZERO);
    wait_until_serving(slow);
}

#[test]
fn a_follower_with_a_hung_store_does_not_fill_its_log() {
    let _cpu = CPU.lock();
    let members = started_cluster(3);
    let (leader, hung) = (&members[0], &members[2]);
    let lock = hung.leases.begin_update();
    write_mib(leader, 64);
    assert!(hung.log_bytes() < 40 << 20, "{} bytes", hung.log_bytes());
    drop(lock);
    wait_until_serving(hung);
}

#[test]
fn the_log_of_a_large_store_waits_for_a_stopped_follower() {
    let _cpu = CPU.lock();
    let members = started_cluster(3);
    let mut noise = vec![0; 4 << 20];
    rand::fill(&mut noise[..]);
    let write_noise = |leader: &Member, mib: usize| {
        for value in noise.chunks(128 << 10).cycle().take(mib * 8) {
            let put = PutRequest {
                key: "noise".into(),
                value: value.to_vec().into(),
                ..PutRequest::default()
            };
            let result = leader.propose(Body::Put(put), LIMIT).recv().unwrap();
            result.expect("a write");
        }
    };
    write_noise(&members[0], 64);
    wait_until_serving(&members[2]);
    let (dir, pointer) = (members[2].dir.path().to_owned(), "store/CURRENT_DB");
    let database = std::fs::read(dir.join(pointer)).unwrap();
    let stopped = members[2].freeze();
    write_noise(&members[0], 2 * (LOG_BYTES_MAX >> 20) as usize);
    drop(stopped);
    wait_until_serving(&members[2]);
    let after = std::fs::read(dir.join(pointer)).unwrap();
    assert!(after == database, "the follower has installed a snapshot");
}
