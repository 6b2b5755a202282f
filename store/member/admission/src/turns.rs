//! Applies the rates and the limits on open calls to the requests of a store.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mainstay_proto::admin::StoreSettings;
use tokio::time::Instant;

use super::bucket::Bucket;
use super::limits::{
    STORE_BYTES_PER_SECOND, STORE_CALL_BYTES_MIN, STORE_EVENT_WORK, STORE_RENEWAL_WORK,
    STORE_WATCH_STREAMS_MIN, WAITING_CALL_BYTES, WORK_PER_SECOND_OF_CPU,
};
use super::{Held, Share, StoreLimit, limit};

/// A longer request or response waits for all earlier ones of its store.
const SHORT_BYTES: usize = 256 << 10;
/// After a longer wait, the store has the state of a refusal.
const LONG_DELAY: Duration = Duration::from_secs(5);

/// The replicated state of a store that its limits depend on.
pub trait StoreState: Sync {
    fn settings(&self) -> Arc<StoreSettings>;
    /// What apply has done for the store since this member started.
    fn applied_work(&self) -> u64;
}

/// Why a request of a store may not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// It would wait too long, or too many requests wait.
    TooManyRequests,
    TooManyCalls,
}

/// The queue of a store that pays for the time of a scan thread.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Payer {
    Work,
    /// The scan also waits until the store has no debt.
    WorkAfterDebt,
    LittleReads,
    Renewals,
}

/// The queues of one store, with its present settings.
#[derive(Clone, Copy)]
pub struct Turns<'a> {
    share: &'a Share,
    store: &'a dyn StoreState,
}

impl<'a> Turns<'a> {
    pub fn new(share: &'a Share, store: &'a dyn StoreState) -> Turns<'a> {
        Turns { share, store }
    }

    fn requests_per_second(self) -> usize {
        limit(self.store.settings().requests_per_second)
    }

    fn bytes_per_second(self) -> usize {
        limit(self.store.settings().bytes_per_second)
    }

    /// By default a quarter of a thread. A store with a lower rate of bytes does not get less.
    fn work_per_second(self) -> usize {
        self.bytes_per_second().max(limit(STORE_BYTES_PER_SECOND))
    }

    fn memory_bytes(self) -> usize {
        limit(self.store.settings().memory_bytes)
    }

    /// With more long requests in progress, some would be refused for the rate or the memory of the store.
    pub fn upload_bytes_max(self) -> usize {
        self.bytes_per_second().min(self.memory_bytes() / 2)
    }

    /// Waits until the rates of the store allow a request of this size. Fails at once if that would be after `time_limit`,
    /// or if the waiting requests use the store's memory.
    pub async fn wait_for_rate(self, bytes: usize, time_limit: Duration) -> Result<(), Refusal> {
        let share = self.share;
        share.requests.fetch_add(1, Relaxed);
        let (requests_rate, bytes_rate) = (self.requests_per_second(), self.bytes_per_second());
        let is_short = bytes <= SHORT_BYTES;
        let bucket = if is_short {
            &share.short_bytes
        } else {
            &share.all_bytes
        };
        let (of_request, of_bytes) = (
            share.request_rate.0.ticket(1, requests_rate),
            bucket.ticket(bytes, bytes_rate),
        );
        let delay = of_request
            .delay(requests_rate)
            .max(of_bytes.delay(bytes_rate));
        if delay > time_limit {
            return Err(self.refuse());
        }
        let _waiting = (!delay.is_zero())
            .then(|| self.count_waiting(bytes))
            .transpose()?;
        share
            .delayed
            .fetch_add(u64::from(!delay.is_zero()), Relaxed);
        of_request.wait(|| self.requests_per_second()).await;
        of_bytes.wait(|| self.bytes_per_second()).await;
        share.all_bytes.charge(if is_short { bytes } else { 0 });
        Ok(())
    }

    pub async fn wait_for_watch_rate(self) {
        self.share.requests.fetch_add(1, Relaxed);
        self.wait_in(&self.share.watch_rate.0, 1, || self.requests_per_second())
            .await;
    }

    pub fn count_waiting(self, bytes: usize) -> Result<Held, Refusal> {
        let waiting = &self.share.waiting_bytes;
        let held = waiting.hold(WAITING_CALL_BYTES + bytes, self.memory_bytes());
        held.ok_or_else(|| self.refuse())
    }

    /// Counts a response. A long one waits for the rate, for as long as its client wants.
    pub async fn wait_to_send(self, bytes: usize) {
        if bytes > SHORT_BYTES {
            return Box::pin(self.pay_for_piece(bytes)).await;
        }
        self.share.short_bytes.charge(bytes);
        self.share.all_bytes.charge(bytes);
    }

    /// For a piece of a long response or of a backup.
    pub async fn pay_for_piece(self, bytes: usize) {
        self.wait_in(&self.share.all_bytes, bytes, || self.bytes_per_second())
            .await;
    }

    /// These waits refuse nothing, so the host must see them in another way. Returns the expected time of the wait.
    async fn wait_in(self, bucket: &Bucket, amount: usize, rate: impl Fn() -> usize) -> Duration {
        let ticket = bucket.ticket(amount, rate());
        let delay = ticket.delay(rate());
        if !delay.is_zero() {
            self.share.delayed.fetch_add(1, Relaxed);
        }
        if delay > LONG_DELAY {
            self.record_refusal(StoreLimit::Rate);
        }
        ticket.wait(rate).await;
        delay
    }

    /// `credit` is what the stream may still send in its present turn. Returns the new credit.
    ///
    /// With one response in each turn, a stream of short events would nearly stop beside streams of long ones. So a stream
    /// that has waited gets its share of half of the bytes that have passed meanwhile.
    pub async fn pay_for_event(self, bytes: usize, credit: usize) -> usize {
        let share = self.share;
        self.wait_in(&share.event_work, STORE_EVENT_WORK, || {
            self.work_per_second()
        })
        .await;
        if let Some(rest) = credit.checked_sub(bytes) {
            share.event_bytes.charge(bytes);
            return rest;
        }
        let _waiting = share.waiting_streams.hold(1, usize::MAX);
        let streams = share.waiting_streams.get().max(1);
        let delay = self
            .wait_in(&share.event_bytes, bytes, || self.bytes_per_second())
            .await;
        let passed = (delay.as_secs_f64() * self.bytes_per_second() as f64) as usize;
        (passed / 2 / streams).min(SHORT_BYTES)
    }

    /// A stream of watches counts as a watcher, because some clients open one for each watch.
    pub fn hold_watch_stream(self) -> Result<Held, Refusal> {
        let streams_max = limit(self.store.settings().watchers).max(STORE_WATCH_STREAMS_MIN);
        let held = self.share.watch_streams.hold(1, streams_max);
        held.ok_or(Refusal::TooManyCalls)
    }

    pub fn hold_call_bytes(self, bytes: usize) -> Result<Held, Refusal> {
        let bytes_max = self.memory_bytes().max(STORE_CALL_BYTES_MIN);
        let held = self.share.call_bytes.hold(bytes, bytes_max);
        held.ok_or(Refusal::TooManyCalls)
    }

    /// Each member charges all entries that it applies. So expiries count too, and writes through other members.
    fn charge_apply_work(self) {
        let total = self.store.applied_work();
        let charged = self.share.charged_apply_work.fetch_max(total, Relaxed);
        let more = total.saturating_sub(charged);
        self.share.work.charge(more as usize);
    }

    pub fn charge_scan(self, payer: Payer, cpu_time: Duration) {
        let bucket = match payer {
            Payer::Work | Payer::WorkAfterDebt => &self.share.work,
            Payer::LittleReads => &self.share.little_work,
            Payer::Renewals => &self.share.renewal_work,
        };
        bucket.charge((cpu_time.as_secs_f64() * WORK_PER_SECOND_OF_CPU) as usize);
    }

    pub fn is_in_debt(self) -> bool {
        self.charge_apply_work();
        let rate = self.work_per_second();
        !self.share.work.ticket(0, rate).delay(rate).is_zero()
    }

    /// Waits until the store has paid for its work so far, and then charges `work`.
    pub async fn wait_for_work(self, work: usize) {
        self.charge_apply_work();
        self.wait_in(&self.share.work, work, || self.work_per_second())
            .await;
    }

    pub async fn wait_for_little_work(self) {
        self.wait_in(&self.share.little_work, 0, || self.work_per_second())
            .await;
    }

    /// Waits until the store may send so many renewals to the leader.
    pub async fn wait_to_renew(self, count: usize) {
        let (renewals, rate) = (&self.share.renewal_work, || self.work_per_second());
        let ticket = renewals.ticket(count * STORE_RENEWAL_WORK, rate());
        ticket.wait(rate).await;
    }

    pub async fn until<T>(
        self,
        deadline: Instant,
        wait: impl Future<Output = T>,
    ) -> Result<T, Refusal> {
        tokio::time::timeout_at(deadline, wait)
            .await
            .map_err(|_| self.refuse())
    }

    /// The list of stores shows the limit for a while.
    pub fn record_refusal(self, limit: StoreLimit) {
        let refusal = (Instant::now(), self.store.settings());
        self.share.refusals.lock().insert(limit, refusal);
    }

    fn refuse(self) -> Refusal {
        self.share.refused.fetch_add(1, Relaxed);
        Refusal::TooManyRequests
    }
}
