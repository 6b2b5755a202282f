//! Applies the rates and the limits on open calls to the requests of a store.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt};
use mainstay_apply::limit;
use mainstay_threads::{Permit, memory::Grant};
use tokio::time::Instant;

use super::Context;
use crate::error::Error;
use crate::fairness::{Bucket, Share};
use crate::gauge::Held;
use crate::limits::{
    INLINE_RESPONSE_BYTES, STORE_BYTES_PER_SECOND, STORE_CALL_BYTES_MIN, STORE_EVENT_WORK,
    STORE_RENEWAL_WORK, STORE_WATCH_STREAMS_MIN, STREAM_BYTES, WAITING_CALL_BYTES,
};
use crate::rights::{Method, Rpc, RpcKind};
use crate::wire::grpc::{MessageStream, Piece};

/// A longer request or response waits for all earlier ones of its store.
const SHORT_BYTES: usize = INLINE_RESPONSE_BYTES;
/// This much of a watch response passes in one turn. With a turn for each piece, all streams would finish last.
const PREPAID_BYTES: usize = 2 << 20;
/// After a longer wait, the store has the state of a refusal.
const LONG_DELAY: Duration = Duration::from_secs(5);

/// Counts a call or a watch of a store until it is dropped.
#[derive(Default)]
pub struct OpenCall {
    _held: [Option<Held>; 2],
    _of_member: Option<Grant>,
}

impl Context {
    fn bytes_per_second(&self) -> usize {
        limit(self.tenant.settings().bytes_per_second)
    }

    /// By default a quarter of a thread. A store with a lower rate of bytes does not get less.
    fn work_per_second(&self) -> usize {
        self.bytes_per_second().max(limit(STORE_BYTES_PER_SECOND))
    }

    /// Leaves the long requests at their clients that would be refused for the rate or the memory of the store.
    pub fn limit_uploads(&self) {
        let memory = limit(self.tenant.settings().memory_bytes);
        let of_store = self
            .share
            .as_ref()
            .map_or(usize::MAX, |_| self.bytes_per_second().min(memory / 2));
        let bytes = of_store.min(self.limits.memory.limit() / 16);
        self.budget.upload_bytes_max.store(bytes.max(1), Relaxed);
    }

    /// Waits until the rates of the store allow a request of this size. Fails at once if that would be after the time limit,
    /// or if the waiting requests use the store's memory.
    pub async fn wait_for_rate(&self, bytes: usize) -> Result<(), Error> {
        match &self.share {
            // Boxed. Otherwise the future of every request would be larger, even in a cluster without stores.
            Some(share) => Box::pin(self.wait_in_queue(share, bytes)).await,
            None => Ok(()),
        }
    }

    pub async fn wait_for_watch_rate(&self) {
        if let Some(share) = &self.share {
            share.requests.fetch_add(1, Relaxed);
            let rate = || limit(self.tenant.settings().requests_per_second);
            self.wait_in(&share.watch_rate.0, 1, rate).await;
        }
    }

    async fn wait_in_queue(&self, share: &Share, bytes: usize) -> Result<(), Error> {
        share.requests.fetch_add(1, Relaxed);
        let requests_per_second = || limit(self.tenant.settings().requests_per_second);
        let (requests_rate, bytes_rate) = (requests_per_second(), self.bytes_per_second());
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
        if delay > self.limits.request_timeout() {
            return Err(refuse(share));
        }
        let _waiting = (!delay.is_zero())
            .then(|| self.count_waiting(share, bytes))
            .transpose()?;
        share
            .delayed
            .fetch_add(u64::from(!delay.is_zero()), Relaxed);
        of_request.wait(requests_per_second).await;
        of_bytes.wait(|| self.bytes_per_second()).await;
        share.all_bytes.charge(if is_short { bytes } else { 0 });
        Ok(())
    }

    pub(super) fn count_waiting(&self, share: &Share, bytes: usize) -> Result<Held, Error> {
        let memory = limit(self.tenant.settings().memory_bytes);
        let held = share.waiting_bytes.hold(WAITING_CALL_BYTES + bytes, memory);
        held.ok_or_else(|| refuse(share))
    }

    /// Counts a response. A long one waits for the rate, for as long as its client wants.
    pub async fn wait_to_send(&self, bytes: usize) {
        match &self.share {
            Some(share) if bytes > SHORT_BYTES => Box::pin(self.pay(&share.all_bytes, bytes)).await,
            Some(share) => {
                share.short_bytes.charge(bytes);
                share.all_bytes.charge(bytes);
            }
            None => {}
        }
    }

    async fn pay(&self, bucket: &Bucket, bytes: usize) {
        self.wait_in(bucket, bytes, || self.bytes_per_second())
            .await;
    }

    /// These waits refuse nothing, so the host must see them in another way. Returns the expected time of the wait.
    async fn wait_in(&self, bucket: &Bucket, amount: usize, rate: impl Fn() -> usize) -> Duration {
        let ticket = bucket.ticket(amount, rate());
        let delay = ticket.delay(rate());
        if let Some(share) = self.share.as_ref().filter(|_| !delay.is_zero()) {
            share.delayed.fetch_add(1, Relaxed);
        }
        if delay > LONG_DELAY {
            self.record_refusal(Error::TooManyRequests);
        }
        ticket.wait(rate).await;
        delay
    }

    /// `credit` is what the stream may still send in its present turn. Returns the new credit.
    ///
    /// With one response in each turn, a stream of short events would nearly stop beside streams of long ones. So a stream
    /// that has waited gets its share of half of the bytes that have passed meanwhile.
    async fn pay_for_event(&self, share: &Share, bytes: usize, credit: usize) -> usize {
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

    /// Old versions and values can be megabytes that are not in the response. Only the scan threads charge for these.
    pub fn may_read_hidden_values_inline(&self) -> bool {
        self.share.is_none()
    }

    /// Sends the messages of a stream at the rate of its store, and counts the call until the stream ends.
    pub fn at_rate(
        self: Arc<Self>,
        method: Method,
        call: OpenCall,
        mut messages: MessageStream<Piece>,
    ) -> MessageStream<Piece> {
        let Some(share) = self.share.clone() else {
            return Box::pin(messages.inspect(move |_| {
                let _open = &call;
            }));
        };
        Box::pin(async_stream::try_stream! {
            let _call = call;
            let mut credit = 0;
            let mut prepaid = 0;
            loop {
                let next = match messages.next().now_or_never() {
                    Some(ready) => ready,
                    None => {
                        credit = 0;
                        messages.next().await
                    }
                };
                let Some(message) = next else { break };
                let message = message?;
                match method {
                    Method::LeaseKeepAlive => {}
                    Method::Range | Method::DeleteRange | Method::RangeStream | Method::Snapshot => {
                        self.pay(&share.all_bytes, message.bytes.len()).await;
                    }
                    _ if prepaid > 0 && prepaid >= message.bytes.len() => prepaid -= message.bytes.len(),
                    _ => {
                        let due = message.bytes.len() - prepaid;
                        prepaid = message.rest.min(PREPAID_BYTES);
                        credit = self.pay_for_event(&share, due + prepaid, credit).await;
                    }
                }
                yield message;
            }
        })
    }

    /// `bytes` is the memory of the call. One that can last for ever also counts for the member.
    pub fn open_call(&self, rpc: &Rpc, bytes: impl FnOnce() -> usize) -> Result<OpenCall, Error> {
        let mut call = self.open_in_store(rpc.method, bytes)?;
        let take = match (rpc.method, rpc.kind) {
            // Leaked watches must not let leases expire.
            (Method::LeaseKeepAlive, _) => Grant::try_set_aside,
            (Method::Lock | Method::Campaign, _) => Grant::try_keep,
            (_, RpcKind::Unary) => return Ok(call),
            _ => Grant::try_keep,
        };
        if !take(
            call._of_member.insert(self.budget.streams.grant()),
            STREAM_BYTES,
        ) {
            return Err(Error::TooManyStreams);
        }
        Ok(call)
    }

    /// A stream of watches counts as a watcher instead, because some clients open one for
    /// each watch.
    fn open_in_store(
        &self,
        method: Method,
        bytes: impl FnOnce() -> usize,
    ) -> Result<OpenCall, Error> {
        let Some(share) = &self.share else {
            return Ok(OpenCall::default());
        };
        if method != Method::Watch {
            return self.hold_call_bytes(bytes());
        }
        let streams_max = limit(self.tenant.settings().watchers).max(STORE_WATCH_STREAMS_MIN);
        let stream = share
            .watch_streams
            .hold(1, streams_max)
            .ok_or(Error::TooManyCalls)?;
        let [of_headers, _] = self
            .hold_call_bytes(bytes().saturating_sub(WAITING_CALL_BYTES))?
            ._held;
        Ok(OpenCall {
            _held: [of_headers, Some(stream)],
            _of_member: None,
        })
    }

    pub fn hold_call_bytes(&self, bytes: usize) -> Result<OpenCall, Error> {
        let hold = |share: &Arc<Share>| {
            let bytes_max = limit(self.tenant.settings().memory_bytes).max(STORE_CALL_BYTES_MIN);
            share
                .call_bytes
                .hold(bytes, bytes_max)
                .ok_or(Error::TooManyCalls)
        };
        Ok(OpenCall {
            _held: [self.share.as_ref().map(hold).transpose()?, None],
            _of_member: None,
        })
    }

    /// Each member charges all entries that it applies. So expiries count too, and writes through other members.
    fn charge_apply_work(&self, share: &Share) {
        let total = self.tenant.work();
        let charged = share.charged_apply_work.fetch_max(total, Relaxed);
        share.work.charge(total.saturating_sub(charged) as usize);
    }

    pub(super) fn is_in_debt(&self, share: &Share) -> bool {
        self.charge_apply_work(share);
        let rate = self.work_per_second();
        !share.work.ticket(0, rate).delay(rate).is_zero()
    }

    /// Waits until the store has paid for its work so far, and then charges `work`.
    pub async fn wait_for_work(&self, work: usize) {
        if let Some(share) = &self.share {
            self.charge_apply_work(share);
            self.wait_in(&share.work, work, || self.work_per_second())
                .await;
        }
    }

    pub(super) async fn wait_for_little_work(&self, share: &Share) {
        self.wait_in(&share.little_work, 0, || self.work_per_second())
            .await;
    }

    /// Waits until the store may send so many renewals to the leader.
    pub async fn wait_to_renew(&self, count: usize) -> Option<Permit> {
        let (share, rate) = (self.share.as_ref()?, || self.work_per_second());
        share
            .renewal_work
            .ticket(count * STORE_RENEWAL_WORK, rate())
            .wait(rate)
            .await;
        self.wait_for_lease_calls(mainstay_raft::calls_of_renewals(count))
            .await
    }

    /// All stores share the calls to the leader.
    pub async fn wait_for_lease_calls(&self, amount: usize) -> Option<Permit> {
        self.share.as_ref()?;
        Some(self.pools.lease_calls.take(self.budget.owner, amount).await)
    }

    /// Fails with "too many requests" at the deadline.
    pub(super) async fn until<T>(
        &self,
        share: &Share,
        deadline: Instant,
        wait: impl Future<Output = T>,
    ) -> Result<T, Error> {
        tokio::time::timeout_at(deadline, wait)
            .await
            .map_err(|_| refuse(share))
    }
}

fn refuse(share: &Share) -> Error {
    share.refused.fetch_add(1, Relaxed);
    Error::TooManyRequests
}
