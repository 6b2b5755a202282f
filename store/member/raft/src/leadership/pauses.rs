//! Measures delays that endanger raft: time without contact from the leader, time during which the
//! consensus thread was blocked, and the response time of raft's own task.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::Instant as _;
use openraft::type_config::alias::InstantOf;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::storage::state_machine::{Raft, read_state};
use crate::types::{TypeConfig, Vote};

/// A time of openraft's clock.
type RaftInstant = InstantOf<TypeConfig>;

/// Duration of a timer on the consensus thread. If the timer fires late, the delay shows how long other
/// work has blocked the thread.
const THREAD_TIMER: Duration = Duration::from_millis(10);
/// How often this module asks raft's task for the time of the last message from the leader. The module
/// asks at least twice per heartbeat interval, so that it misses no heartbeat.
const RAFT_TASK_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The first bound of the histogram [`HeartbeatGaps`]. The bounds double up to 16 s, and one of them is
/// 500 ms, half of the default election timeout.
const GAP_BOUND_MICROS: u64 = 15_625;
const GAP_BUCKETS: usize = 11;

#[derive(Debug, Default)]
pub struct Pauses {
    heartbeat: Longest,
    thread: Longest,
    raft_task: Longest,
    late_heartbeats: AtomicU64,
    gap_buckets: [AtomicU64; GAP_BUCKETS],
    gap_count: AtomicU64,
    gap_micros: AtomicU64,
}

/// The longest pauses since the previous call of [`Pauses::take_longest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LongestPauses {
    /// Longest time without an append or heartbeat from the leader. Zero while this member leads.
    pub heartbeat: Duration,
    /// Longest delay of a 10 ms timer on the consensus thread.
    pub thread: Duration,
    /// Longest response time of raft's own task.
    pub raft_task: Duration,
}

/// Histogram of the times between two appends or heartbeats.
#[derive(Clone, Debug, PartialEq)]
pub struct HeartbeatGaps {
    /// Upper bounds in seconds, each with the number of gaps up to it.
    pub cumulative: Vec<(f64, u64)>,
    /// Number of all gaps, and their sum in seconds.
    pub count: u64,
    pub seconds: f64,
}

#[derive(Debug, Default)]
struct Longest(AtomicU64);

impl Longest {
    fn record(&self, pause: Duration) {
        self.0.fetch_max(micros(pause), Ordering::Relaxed);
    }

    fn take(&self) -> Duration {
        Duration::from_micros(self.0.swap(0, Ordering::Relaxed))
    }
}

impl Pauses {
    pub fn take_longest(&self) -> LongestPauses {
        LongestPauses {
            heartbeat: self.heartbeat.take(),
            thread: self.thread.take(),
            raft_task: self.raft_task.take(),
        }
    }

    /// How often a heartbeat was late while this member was the leader.
    pub fn late_heartbeats(&self) -> u64 {
        self.late_heartbeats.load(Ordering::Relaxed)
    }

    pub fn heartbeat_gaps(&self) -> HeartbeatGaps {
        let (mut count, mut bound) = (0, GAP_BOUND_MICROS);
        let mut cumulative = Vec::with_capacity(GAP_BUCKETS);
        for bucket in &self.gap_buckets {
            count += bucket.load(Ordering::Relaxed);
            cumulative.push((bound as f64 / 1e6, count));
            bound *= 2;
        }
        HeartbeatGaps {
            cumulative,
            count: self.gap_count.load(Ordering::Relaxed).max(count),
            seconds: self.gap_micros.load(Ordering::Relaxed) as f64 / 1e6,
        }
    }

    fn record_gap(&self, gap: Duration) {
        self.heartbeat.record(gap);
        let gap = micros(gap);
        let bucket = gap.div_ceil(GAP_BOUND_MICROS).next_power_of_two().ilog2();
        if let Some(bucket) = self.gap_buckets.get(bucket as usize) {
            bucket.fetch_add(1, Ordering::Relaxed);
        }
        self.gap_micros.fetch_add(gap, Ordering::Relaxed);
        self.gap_count.fetch_add(1, Ordering::Relaxed);
    }

    /// Measures until raft stops. `heartbeat` is the heartbeat interval of a leader.
    pub async fn measure(self: Arc<Self>, raft: Raft, own_id: u64, heartbeat: Duration) {
        tokio::select! {
            () = self.measure_thread() => {}
            () = self.measure_raft_task(raft, own_id, heartbeat) => {}
        }
    }

    async fn measure_thread(&self) {
        loop {
            let due = Instant::now() + THREAD_TIMER;
            sleep_until(due).await;
            self.thread.record(due.elapsed());
        }
    }

    async fn measure_raft_task(&self, raft: Raft, own_id: u64, heartbeat: Duration) {
        let mut silence = LeaderSilence::default();
        loop {
            let asked_at = Instant::now();
            // Raft's task updates `vote_last_modified` when it accepts an append, before it waits for a
            // disk.
            let query = read_state(&raft, |state| {
                (*state.vote_ref(), state.vote_last_modified())
            });
            let mut query = pin!(query);
            let (vote, heard_at) = loop {
                match timeout(RAFT_TASK_POLL_INTERVAL, query.as_mut()).await {
                    Ok(Some(answer)) => break answer,
                    Ok(None) => return,
                    // The task may be blocked for a long time, so record the delay so far, without
                    // waiting for the answer.
                    Err(_) => {
                        self.raft_task.record(asked_at.elapsed());
                        silence.record_silence(self, RaftInstant::now());
                    }
                }
            };
            let delay = asked_at.elapsed();
            self.raft_task.record(delay);
            let contact = LeaderContact::of(&vote, own_id, heard_at);
            if delay > heartbeat && matches!(contact, LeaderContact::ThisMember) {
                self.late_heartbeats.fetch_add(1, Ordering::Relaxed);
            }
            silence.update(self, contact, RaftInstant::now());
            sleep(RAFT_TASK_POLL_INTERVAL.min(heartbeat / 2)).await;
        }
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// What raft's task knows about the leader.
enum LeaderContact {
    /// This member leads.
    ThisMember,
    /// There is no leader yet.
    NoLeader,
    /// Another member leads, and was last heard at this time.
    Leader(RaftInstant),
}

impl LeaderContact {
    fn of(vote: &Vote, own_id: u64, heard_at: Option<RaftInstant>) -> LeaderContact {
        match heard_at {
            _ if vote.committed && vote.leader_id.voted_for == own_id => LeaderContact::ThisMember,
            Some(heard_at) if vote.committed => LeaderContact::Leader(heard_at),
            _ => LeaderContact::NoLeader,
        }
    }
}

/// When a leader was last heard. The silence continues during an election, until there is a new leader.
#[derive(Default)]
struct LeaderSilence(Option<RaftInstant>);

impl LeaderSilence {
    fn update(&mut self, pauses: &Pauses, contact: LeaderContact, now: RaftInstant) {
        match (contact, self.0) {
            (LeaderContact::ThisMember, _) => self.0 = None,
            (LeaderContact::Leader(heard_at), Some(before)) if heard_at > before => {
                pauses.record_gap(heard_at - before);
                self.0 = Some(heard_at);
            }
            (LeaderContact::Leader(heard_at), None) => self.0 = Some(heard_at),
            (LeaderContact::Leader(_) | LeaderContact::NoLeader, _) => {}
        }
        self.record_silence(pauses, now);
    }

    fn record_silence(&self, pauses: &Pauses, now: RaftInstant) {
        if let Some(heard_at) = self.0 {
            pauses.heartbeat.record(now - heard_at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_gap_lasts_until_the_next_leader_is_heard() {
        let (pauses, start) = (Pauses::default(), RaftInstant::now());
        let at = |millis: u32| start + MS * millis;
        let mut silence = LeaderSilence::default();
        silence.update(&pauses, LeaderContact::Leader(at(0)), at(10));
        silence.update(&pauses, LeaderContact::Leader(at(100)), at(110));
        assert_eq!(pauses.take_longest().heartbeat, MS * 100);
        silence.update(&pauses, LeaderContact::NoLeader, at(1400));
        assert_eq!(
            pauses.take_longest().heartbeat,
            MS * 1300,
            "the gap must grow while there is no leader"
        );
        silence.update(&pauses, LeaderContact::Leader(at(1500)), at(1501));
        assert_eq!(pauses.take_longest().heartbeat, MS * 1400);
        silence.update(&pauses, LeaderContact::ThisMember, at(9000));
        silence.update(&pauses, LeaderContact::Leader(at(20_000)), at(20_000));
        assert_eq!(
            pauses.take_longest().heartbeat,
            Duration::ZERO,
            "the time in which this member leads must not count as a gap"
        );

        let gaps = pauses.heartbeat_gaps();
        assert_eq!((gaps.count, gaps.seconds), (2, 1.5));
        let upto = |bound| {
            gaps.cumulative
                .iter()
                .find(|(at, _)| *at == bound)
                .unwrap()
                .1
        };
        assert_eq!(
            (upto(0.0625), upto(0.125), upto(1.0), upto(2.0)),
            (0, 1, 1, 2)
        );
    }

    #[test]
    fn each_gap_is_counted_in_the_right_bucket() {
        let pauses = Pauses::default();
        for micros in [0, 15_625, 15_626, 500_000, 500_001, 60_000_000] {
            pauses.record_gap(Duration::from_micros(micros));
        }
        let gaps = pauses.heartbeat_gaps();
        let counts: Vec<_> = gaps.cumulative.iter().map(|(_, count)| *count).collect();
        assert_eq!(counts, [2, 3, 3, 3, 3, 4, 5, 5, 5, 5, 5]);
        assert_eq!(gaps.count, 6);
    }

    #[tokio::test]
    async fn a_blocked_thread_delays_the_timer() {
        let pauses = Arc::new(Pauses::default());
        let measuring = tokio::spawn({
            let pauses = pauses.clone();
            async move { pauses.measure_thread().await }
        });
        sleep(MS * 15).await;
        // Block the thread.
        std::thread::sleep(MS * 80);
        sleep(MS).await;
        // Both timers may have fired together. Let the measuring task run first.
        tokio::task::yield_now().await;
        let delay = pauses.take_longest().thread;
        assert!(delay >= MS * 70, "{delay:?}");
        measuring.abort();
    }
}
