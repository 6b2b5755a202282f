//! Limits what one store takes from a member. The limits act before the log, because apply has no clock.
//!
//! Requests wait in the queue of their own store. Only a few writes of each store are in the queues of raft and apply, so
//! the stores take turns there. The default store has no such limits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use mainstay_apply::limit;
use mainstay_proto::admin::StoreSettings;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::error::Error;
use crate::limits::WAITING_CALL_BYTES;

/// A store that was idle may use its rates for this time at once.
const BURST: Duration = Duration::from_secs(1);
/// A large response delays the next requests by at most this time. Controllers must still renew their leases.
const DEBT_MAX: Duration = Duration::from_secs(2);
/// The writes of a store that this member has proposed and not applied yet. A large write counts as several.
const WRITES_MAX: usize = 64;
const BYTES_PER_WRITE: usize = 16 << 10;

/// What one store is using on this member.
pub struct Share {
    paid_until: Mutex<PaidUntil>,
    waiting_bytes: AtomicUsize,
    writes: Semaphore,
    /// Half of the scan threads.
    pub scans: Arc<Semaphore>,
    pub backups: Arc<Semaphore>,
    pub requests: AtomicU64,
    pub delayed: AtomicU64,
    pub refused: AtomicU64,
}

/// When the requests so far would end, if they ran at exactly the rate of the store.
struct PaidUntil {
    requests: Instant,
    bytes: Instant,
}

/// Counts the memory of a request while it waits.
struct Waiting<'a>(&'a AtomicUsize, usize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Relaxed);
    }
}

fn time_for(amount: usize, per_second: i64) -> Duration {
    Duration::from_secs_f64(amount as f64 / limit(per_second) as f64)
}

impl Share {
    pub fn new(scan_threads: usize) -> Share {
        let now = Instant::now();
        Share {
            paid_until: Mutex::new(PaidUntil {
                requests: now,
                bytes: now,
            }),
            waiting_bytes: AtomicUsize::new(0),
            writes: Semaphore::new(WRITES_MAX),
            scans: Arc::new(Semaphore::new(scan_threads.div_ceil(2))),
            backups: Arc::new(Semaphore::new(1)),
            requests: AtomicU64::new(0),
            delayed: AtomicU64::new(0),
            refused: AtomicU64::new(0),
        }
    }

    /// Waits until the rates allow a request of this size. Fails at once if that would be after `deadline`, or if the
    /// waiting requests use the store's memory.
    pub async fn wait_for_rate(
        &self,
        settings: &StoreSettings,
        bytes: usize,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.requests.fetch_add(1, Relaxed);
        let now = Instant::now();
        let (wait, _waiting) = {
            let mut paid = self.paid_until.lock();
            let wait = paid
                .requests
                .max(paid.bytes)
                .saturating_duration_since(now + BURST);
            if now + wait > deadline {
                return Err(self.refuse());
            }
            let waiting = (!wait.is_zero())
                .then(|| self.count_waiting(settings, bytes))
                .transpose()?;
            paid.requests = paid.requests.max(now) + time_for(1, settings.requests_per_second);
            paid.bytes =
                paid.bytes.max(now) + time_for(bytes, settings.bytes_per_second).min(DEBT_MAX);
            (wait, waiting)
        };
        if !wait.is_zero() {
            self.delayed.fetch_add(1, Relaxed);
            sleep_until(now + wait).await;
        }
        Ok(())
    }

    /// Counts bytes that are known only after the request.
    pub fn charge(&self, settings: &StoreSettings, bytes: usize) {
        let (now, mut paid) = (Instant::now(), self.paid_until.lock());
        let charged = paid.bytes.max(now) + time_for(bytes, settings.bytes_per_second);
        paid.bytes = paid.bytes.max(charged.min(now + BURST + DEBT_MAX));
    }

    /// Waits until the store may propose a write of this size. Keep the permit until the write is applied.
    pub async fn wait_to_write(
        &self,
        settings: &StoreSettings,
        bytes: usize,
        deadline: Instant,
    ) -> Result<SemaphorePermit<'_>, Error> {
        let count = (1 + bytes / BYTES_PER_WRITE).min(WRITES_MAX) as u32;
        if let Ok(permit) = self.writes.try_acquire_many(count) {
            return Ok(permit);
        }
        let _waiting = self.count_waiting(settings, bytes)?;
        let permit = timeout_at(deadline, self.writes.acquire_many(count)).await;
        permit
            .map_err(|_| Error::Timeout)?
            .map_err(|_| Error::Stopped)
    }

    /// One request may always wait, however large it is.
    fn count_waiting(&self, settings: &StoreSettings, bytes: usize) -> Result<Waiting<'_>, Error> {
        let waiting = Waiting(&self.waiting_bytes, WAITING_CALL_BYTES + bytes);
        match self.waiting_bytes.fetch_add(waiting.1, Relaxed) < limit(settings.memory_bytes) {
            true => Ok(waiting),
            false => Err(self.refuse()),
        }
    }

    fn refuse(&self) -> Error {
        self.refused.fetch_add(1, Relaxed);
        Error::TooManyRequests
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::future::join_all;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn settings(
        requests_per_second: i64,
        bytes_per_second: i64,
        memory_bytes: usize,
    ) -> StoreSettings {
        StoreSettings {
            requests_per_second,
            bytes_per_second,
            memory_bytes: memory_bytes as i64,
            ..StoreSettings::default()
        }
    }

    /// Sends requests at once. Returns how many pass, and how long the last one waits.
    async fn burst(
        share: &Share,
        settings: &StoreSettings,
        count: usize,
        bytes: usize,
    ) -> (usize, Duration) {
        let began = Instant::now();
        let requests = (0..count).map(|_| share.wait_for_rate(settings, bytes, began + 3 * SECOND));
        let results = join_all(requests).await;
        (results.iter().flatten().count(), began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn requests_above_a_rate_wait_and_only_a_full_queue_refuses() {
        for (settings, count, bytes, passed, seconds) in [
            (settings(-1, -1, 1 << 20), 1000, 1 << 20, 1000, 0),
            (settings(10, -1, 1 << 20), 11, 0, 11, 0),
            (settings(10, -1, 1 << 20), 31, 0, 31, 2),
            (settings(10, -1, 1 << 20), 100, 0, 41, 3),
            (settings(-1, 1000, 1 << 20), 100, 500, 9, 3),
            (settings(10, -1, 10 * WAITING_CALL_BYTES), 100, 0, 21, 1),
        ] {
            let share = Share::new(4);
            let found = burst(&share, &settings, count, bytes).await;
            assert_eq!(found, (passed, seconds * SECOND), "{settings:?}");
            assert_eq!(share.refused.load(Relaxed) as usize, count - passed);
            assert_eq!(share.waiting_bytes.load(Relaxed), 0);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_huge_response_delays_the_next_request_but_does_not_refuse_it() {
        let (share, settings) = (Share::new(4), settings(-1, 1000, 1 << 20));
        share.charge(&settings, 1 << 30);
        share.charge(&settings, 1 << 30);
        assert_eq!(burst(&share, &settings, 1, 0).await, (1, DEBT_MAX));
    }

    #[tokio::test(start_paused = true)]
    async fn a_store_has_few_writes_in_the_log_and_a_large_one_counts_as_many() {
        let (share, settings) = (Share::new(4), settings(-1, -1, 1 << 20));
        let write = |bytes| share.wait_to_write(&settings, bytes, Instant::now() + SECOND);
        let small: Vec<_> = std::iter::from_fn(|| write(100).now_or_never()).collect();
        assert_eq!(small.len(), WRITES_MAX);
        assert_eq!(write(100).await.err(), Some(Error::Timeout));
        drop(small);
        let _large = write(2 << 20).await.unwrap();
        assert!(write(100).now_or_never().is_none());
    }
}
