//! A rate. Debt is never forgiven, and a new rate applies at once to those who wait.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep_until};

/// A store that was idle may use its rate for a second at once. [`Bucket::with_burst`] can lower that to this time.
const BURST_SECONDS_MIN: f64 = 0.1;
/// A waiter looks at the rate at least this often.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Waiters wake together at this interval. Their writes then share a sync of the log, and other stores seldom wait for one.
const TICK_MILLIS: u64 = 10;

pub struct Bucket(Mutex<Ledger>);

/// Both sums only grow. Their difference is the debt.
struct Ledger {
    charged: f64,
    paid: f64,
    updated_at: Instant,
    created_at: Instant,
    burst_max: f64,
}

/// A place in the queue of a bucket. If it is dropped before its turn, the bucket gets the amount back.
pub struct Ticket<'a> {
    bucket: &'a Bucket,
    /// What was charged before this ticket.
    position: f64,
    amount: f64,
}

impl Default for Bucket {
    fn default() -> Bucket {
        Bucket::with_burst(f64::INFINITY)
    }
}

impl Bucket {
    pub fn with_burst(burst_max: f64) -> Bucket {
        Bucket(Mutex::new(Ledger {
            charged: 0.0,
            paid: 0.0,
            updated_at: Instant::now(),
            created_at: Instant::now(),
            burst_max,
        }))
    }

    fn updated(&self, per_second: usize) -> MutexGuard<'_, Ledger> {
        let mut ledger = self.0.lock();
        let now = Instant::now();
        let earned = (now - ledger.updated_at).as_secs_f64() * per_second as f64;
        ledger.paid = ledger.charged.min(ledger.paid + earned);
        ledger.updated_at = now;
        ledger
    }

    fn tick_after(&self, delay: Duration) -> Instant {
        let created_at = self.0.lock().created_at;
        let millis = (created_at.elapsed() + delay).as_micros().div_ceil(1000) as u64;
        created_at + Duration::from_millis(millis.next_multiple_of(TICK_MILLIS))
    }

    /// Counts what was used since the bucket was last looked at.
    pub fn charge(&self, amount: usize) {
        self.0.lock().charged += amount as f64;
    }

    pub fn ticket(&self, amount: usize, per_second: usize) -> Ticket<'_> {
        let mut ledger = self.updated(per_second);
        let (position, amount) = (ledger.charged, amount as f64);
        ledger.charged += amount;
        Ticket {
            bucket: self,
            position,
            amount,
        }
    }
}

impl Ticket<'_> {
    /// The time until its turn.
    pub fn delay(&self, per_second: usize) -> Duration {
        let (ledger, rate) = (self.bucket.updated(per_second), per_second as f64);
        let burst_seconds = (ledger.burst_max / rate).clamp(BURST_SECONDS_MIN, 1.0);
        let seconds = (self.position - ledger.paid) / rate - burst_seconds;
        Duration::from_millis((seconds * 1000.0).round() as u64)
    }

    pub async fn wait(mut self, per_second: impl Fn() -> usize) {
        loop {
            match self.delay(per_second()) {
                Duration::ZERO => break,
                delay => sleep_until(self.bucket.tick_after(delay.min(CHECK_INTERVAL))).await,
            }
        }
        self.amount = 0.0;
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        if self.amount > 0.0 {
            self.bucket.0.lock().paid += self.amount;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn what_exceeds_the_burst_waits_for_the_rate() {
        for (per_second, count, amount, seconds) in [
            (usize::MAX, 1000, 1 << 30, 0),
            (10, 11, 1, 0),
            (10, 31, 1, 2),
            (1000, 9, 500, 3),
            (1000, 3, 50_000, 99),
        ] {
            let (bucket, began) = (Bucket::default(), Instant::now());
            join_all((0..count).map(|_| bucket.ticket(amount, per_second).wait(|| per_second)))
                .await;
            assert_eq!(began.elapsed(), seconds * SECOND, "{count} times {amount}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_is_between_a_tenth_and_all_of_the_rate() {
        for (per_second, burst) in [(10, 10), (500, 100), (5000, 500)] {
            let bucket = Bucket::with_burst(100.0);
            bucket.charge(burst + 2 * per_second);
            assert_eq!(bucket.ticket(0, per_second).delay(per_second), 2 * SECOND);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn waiters_wake_together() {
        let bucket = Bucket::default();
        bucket.charge(1001);
        let wake = async |_| {
            bucket.ticket(1, 1000).wait(|| 1000).await;
            Instant::now()
        };
        let mut times = join_all((0..100).map(wake)).await;
        times.dedup();
        assert_eq!(times.len(), 10);
    }

    #[tokio::test(start_paused = true)]
    async fn a_higher_rate_ends_the_wait() {
        let (bucket, began) = (Bucket::default(), Instant::now());
        bucket.charge(1 << 20);
        let rate = || {
            if began.elapsed() < 5 * SECOND {
                1
            } else {
                1 << 20
            }
        };
        bucket.ticket(0, 1).wait(rate).await;
        assert_eq!(began.elapsed(), 5 * SECOND);
    }

    #[tokio::test(start_paused = true)]
    async fn a_ticket_that_is_given_up_leaves_no_debt() {
        let bucket = Bucket::default();
        bucket.charge(30);
        drop(bucket.ticket(1000, 10));
        assert_eq!(bucket.ticket(0, 10).delay(10), 2 * SECOND);
    }

    #[tokio::test(start_paused = true)]
    async fn work_that_is_charged_late_is_paid_by_the_time_that_it_took() {
        let bucket = Bucket::default();
        sleep(100 * SECOND).await;
        bucket.charge(1030);
        assert_eq!(bucket.ticket(0, 10).delay(10), 2 * SECOND);
    }
}
