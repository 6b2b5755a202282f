//! What clients of the followers see when the leader's machine vanishes.

use std::thread;
use std::time::{Duration, Instant};

use crate::support::{CPU, Member, cluster};

/// Writers per follower: enough that the follower reaches its limit of concurrent frames to the leader.
const WRITERS: usize = 24;
/// Longest allowed time between the election and the next successful write through each follower. The election
/// takes at most two seconds, and a frame to the vanished leader times out after three seconds. So if a write
/// waits for such a timeout, it ends at least one second after the election, and the test fails.
const RESUMES_WITHIN: Duration = Duration::from_millis(950);

#[test]
fn writes_through_followers_continue_as_soon_as_there_is_a_new_leader() {
    let _cpu = CPU.lock();
    let members = cluster(3);
    for member in &members {
        member
            .put("warm", Duration::from_secs(30))
            .expect("a write");
    }
    let (leader, followers) = members.split_first().expect("three members");
    let end = Instant::now() + Duration::from_secs(9);
    thread::scope(|scope| {
        let mut writers = Vec::new();
        for follower in followers {
            for number in 0..WRITERS {
                let key = format!("key{number}");
                writers.push(scope.spawn(move || longest_outage(follower, &key, end)));
            }
        }
        thread::sleep(Duration::from_secs(1));
        let start = Instant::now();
        let frozen = leader.freeze();
        while !followers.iter().any(|member| member.node.is_leader()) {
            assert!(Instant::now() < end, "no new leader");
            thread::sleep(Duration::from_millis(5));
        }
        let elected_at = Instant::now();
        println!("a new leader after {:?}", elected_at - start);
        for writer in writers {
            let (outage, resumed_at) = writer.join().expect("a writer");
            let delay = resumed_at.saturating_duration_since(elected_at);
            println!("{outage:?} without a write, {delay:?} of it under the new leader");
            assert!(
                delay < RESUMES_WITHIN,
                "the first write succeeded {delay:?} after the election"
            );
        }
        drop(frozen);
    });
}

/// The longest time without a successful write, and when it ended.
fn longest_outage(member: &Member, key: &str, end: Instant) -> (Duration, Instant) {
    let mut last_write = Instant::now();
    let mut longest = (Duration::ZERO, last_write);
    while last_write < end {
        if member.put(key, Duration::from_secs(20)).is_ok() {
            longest = longest.max((last_write.elapsed(), Instant::now()));
            last_write = Instant::now();
        }
    }
    longest
}
