//! Measures delays that endanger raft: time without contact from the leader, time during which the
//! consensus thread was blocked, and the response time of raft's own task.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use mainstay_ids::MemberId;
use mainstay_threads::next_tick;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout};

use super::Leadership;
use crate::storage::state_machine::{Raft, read_state};

/// How often a timer and a question to raft's task measure the delays, unless heartbeats are more frequent. If the timer
/// fires late, other work has blocked the thread. A follower measures less often: its gaps between heartbeats show the same delays.
const PERIOD: Duration = Duration::from_millis(100);

/// The first bound of the histogram [`HeartbeatGaps`]. The bounds double up to 16 s, and one of them is
/// 500 ms, half of the default election timeout.
const GAP_BOUND_MICROS: u64 = 15_625;
const GAP_BUCKETS: usize = 11;

#[derive(Debug, Default)]
pub struct Pauses {
    /// When a leader was last heard. The silence continues during an election, and ends when this member leads.
    heard_at: Mutex<Option<Instant>>,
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
    /// Longest delay of a periodic timer on the consensus thread.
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
        let silence = self.heard_at.lock().map(|at| at.elapsed());
        LongestPauses {
            heartbeat: self.heartbeat.take().max(silence.unwrap_or_default()),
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

    /// Call this when an append or a heartbeat of the leader arrives, before it waits for a disk.
    pub fn record_contact(&self) {
        let now = Instant::now();
        if let Some(before) = self.heard_at.lock().replace(now) {
            self.record_gap(now - before);
        }
    }

    fn end_silence(&self) {
        if let Some(heard_at) = self.heard_at.lock().take() {
            self.heartbeat.record(heard_at.elapsed());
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
    pub async fn measure(
        self: Arc<Self>,
        raft: Raft,
        leadership: Arc<Leadership>,
        heartbeat: Duration,
    ) {
        let period = || leadership.period_for_role(PERIOD.min(heartbeat));
        tokio::select! {
            () = self.measure_thread(period) => {}
            () = self.measure_raft_task(raft, leadership.own_id, period, heartbeat) => {}
        }
    }

    async fn measure_thread(&self, period: impl Fn() -> Duration) {
        loop {
            let due = next_tick(period());
            sleep_until(due).await;
            self.thread.record(due.elapsed());
        }
    }

    async fn measure_raft_task(
        &self,
        raft: Raft,
        own_id: MemberId,
        period: impl Fn() -> Duration,
        heartbeat: Duration,
    ) {
        loop {
            let asked_at = Instant::now();
            let mut query = pin!(read_state(&raft, |state| *state.vote_ref()));
            let vote = loop {
                let answer = timeout(period(), query.as_mut()).await;
                // The task may be blocked for a long time, so the delay so far counts too.
                self.raft_task.record(asked_at.elapsed());
                match answer {
                    Ok(Some(vote)) => break vote,
                    Ok(None) => return,
                    Err(_) => {}
                }
            };
            if vote.committed && vote.leader_id.voted_for == own_id {
                self.end_silence();
                if asked_at.elapsed() > heartbeat {
                    self.late_heartbeats.fetch_add(1, Ordering::Relaxed);
                }
            }
            sleep_until(next_tick(period())).await;
        }
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn a_gap_lasts_until_the_next_leader_is_heard() {
        let pauses = Pauses::default();
        pauses.record_contact();
        sleep(MS * 100).await;
        pauses.record_contact();
        assert_eq!(pauses.take_longest().heartbeat, MS * 100);
        sleep(MS * 1300).await;
        assert_eq!(
            pauses.take_longest().heartbeat,
            MS * 1300,
            "the gap must grow while there is no leader"
        );
        sleep(MS * 100).await;
        pauses.record_contact();
        assert_eq!(pauses.take_longest().heartbeat, MS * 1400);
        pauses.end_silence();
        sleep(MS * 9000).await;
        pauses.record_contact();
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
            async move { pauses.measure_thread(|| MS * 10).await }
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
