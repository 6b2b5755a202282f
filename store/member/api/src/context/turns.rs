//! Says which turns of its store a call waits for. The default store has no limits of its own.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures::{FutureExt as _, StreamExt};
use mainstay_admission::limits::{STREAM_BYTES, WAITING_CALL_BYTES};
use mainstay_admission::{Held, Permit, Turns, memory::Grant};
use mainstay_wire::grpc::{MessageStream, Piece};

use super::Context;
use crate::error::Error;
use crate::rights::{Method, Rpc, RpcKind};

/// This much of a watch response passes in one turn. With a turn for each piece, all streams would finish last.
const PREPAID_BYTES: usize = 2 << 20;

/// Counts a call or a watch of a store until it is dropped.
#[derive(Default)]
pub struct OpenCall {
    _held: [Option<Held>; 2],
    _of_member: Option<Grant>,
}

impl Context {
    /// `None` in the default store.
    pub(crate) fn turns(&self) -> Option<Turns<'_>> {
        Some(Turns::new(self.share.as_ref()?, &*self.tenant))
    }

    /// Leaves the long requests at their clients that would be refused for the rate or the memory of the store.
    pub fn limit_uploads(&self) {
        let of_store = self.turns().map_or(usize::MAX, Turns::upload_bytes_max);
        let bytes = of_store.min(self.limits.memory.shares().uploads());
        self.budget.upload_bytes_max.store(bytes.max(1), Relaxed);
    }

    /// See [`Turns::wait_for_rate`].
    pub async fn wait_for_rate(&self, bytes: usize) -> Result<(), Error> {
        if let Some(turns) = self.turns() {
            // Boxed. Otherwise the future of every request would be larger, even in a cluster without stores.
            Box::pin(turns.wait_for_rate(bytes, self.limits.request_timeout())).await?;
        }
        Ok(())
    }

    pub async fn wait_for_watch_rate(&self) {
        if let Some(turns) = self.turns() {
            turns.wait_for_watch_rate().await;
        }
    }

    /// See [`Turns::wait_to_send`].
    pub async fn wait_to_send(&self, bytes: usize) {
        if let Some(turns) = self.turns() {
            turns.wait_to_send(bytes).await;
        }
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
            let turns = Turns::new(&share, &*self.tenant);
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
                        turns.pay_for_piece(message.bytes.len()).await;
                    }
                    _ if prepaid > 0 && prepaid >= message.bytes.len() => prepaid -= message.bytes.len(),
                    _ => {
                        let due = message.bytes.len() - prepaid;
                        prepaid = message.rest.min(PREPAID_BYTES);
                        credit = turns.pay_for_event(due + prepaid, credit).await;
                    }
                }
                yield message;
            }
        })
    }

    /// Call this before a stream or a watch begins.
    pub async fn wait_for_room(&self) {
        let limits = &self.limits;
        limits.memory.wait_for_room(limits.request_timeout()).await;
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

    fn open_in_store(
        &self,
        method: Method,
        bytes: impl FnOnce() -> usize,
    ) -> Result<OpenCall, Error> {
        let Some(turns) = self.turns() else {
            return Ok(OpenCall::default());
        };
        if method != Method::Watch {
            return self.hold_call_bytes(bytes());
        }
        let stream = turns.hold_watch_stream()?;
        let of_headers = turns.hold_call_bytes(bytes().saturating_sub(WAITING_CALL_BYTES))?;
        Ok(OpenCall {
            _held: [Some(of_headers), Some(stream)],
            _of_member: None,
        })
    }

    pub fn hold_call_bytes(&self, bytes: usize) -> Result<OpenCall, Error> {
        let held = self.turns().map(|turns| turns.hold_call_bytes(bytes));
        Ok(OpenCall {
            _held: [held.transpose()?, None],
            _of_member: None,
        })
    }

    /// See [`Turns::wait_for_work`].
    pub async fn wait_for_work(&self, work: usize) {
        if let Some(turns) = self.turns() {
            turns.wait_for_work(work).await;
        }
    }

    /// Waits until the store may send so many renewals to the leader.
    pub async fn wait_to_renew(&self, count: usize) -> Option<Permit> {
        self.turns()?.wait_to_renew(count).await;
        self.wait_for_lease_calls(mainstay_raft::calls_of_renewals(count))
            .await
    }

    /// All stores share the calls to the leader.
    pub async fn wait_for_lease_calls(&self, amount: usize) -> Option<Permit> {
        self.share.as_ref()?;
        Some(self.pools.lease_calls.take(self.budget.owner, amount).await)
    }
}
