//! Counts the memory of one request, by the same rules for gRPC and for JSON.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Context;

use mainstay_admission::limits::WAITING_CALL_BYTES;
use mainstay_admission::memory::{Account, Grant};
use mainstay_admission::{Owner, Permit, Rank};
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep};

use super::{ClientClass, ConnectionState, LimitExceeded, Reservation};
use crate::limits::{ELEMENT_BYTES, UPLOAD_BYTES, UPLOAD_TIME};

/// A long request is in memory as it has arrived, as a command, and on its way through the log.
const COPIES: usize = 3;
/// A shorter request needs no grant.
const LONG_BYTES: usize = 16 << 10;
/// With this much more, the decoded elements of most messages need no second wait.
const ELEMENTS_BYTES: usize = 16 << 10;

/// The memory in transit of a long request. The handler has a clone, because it must not hold this while it waits for more.
#[derive(Clone, Default)]
pub struct RequestGrant(Arc<Mutex<Upload>>);

#[derive(Default)]
struct Upload {
    grant: Option<Grant>,
    /// The place of the request among the uploads of its store, and the length that it is for.
    turn: Option<(Permit, usize)>,
}

impl RequestGrant {
    pub fn is_held(&self) -> bool {
        self.0.lock().grant.is_some()
    }

    /// Waits for memory beside that of the request. Meanwhile the request is resident memory, and keeps nobody else waiting.
    pub async fn take_more(&self, account: &Account, bytes: usize) -> Grant {
        let mut more = account.grant();
        if more.try_resize(bytes) {
            return more;
        }
        let Some(mut grant) = self.0.lock().grant.take() else {
            return account.take(bytes, Rank::First).await;
        };
        let held = grant.bytes();
        grant
            .wait_for(held + bytes, Rank::First, held / COPIES)
            .await;
        let more = grant.split_off(bytes).move_to(account);
        self.0.lock().grant = Some(grant);
        more
    }
}

/// The memory of a call and of the message that it reads. Dropping this value releases the memory.
pub struct RequestMemory {
    reservation: Reservation,
    /// Memory of the call itself while it waits for its first message.
    call_bytes: usize,
    /// Created for a long request. With it, the message needs no reservation.
    grant: Option<RequestGrant>,
    /// Runs while the client sends a request that has its grant.
    upload_timer: Option<Pin<Box<Sleep>>>,
}

impl RequestMemory {
    /// Reserves nothing yet. `call_bytes` is reserved later, together with the first message.
    pub fn new(
        connection: Arc<ConnectionState>,
        class: ClientClass,
        call_bytes: usize,
    ) -> RequestMemory {
        RequestMemory {
            reservation: Reservation::new(connection, class),
            call_bytes,
            grant: None,
            upload_timer: None,
        }
    }

    /// For a message that the gateway has converted, and still holds the memory of.
    pub fn share_grant(&mut self, grant: RequestGrant) {
        self.grant = Some(grant);
    }

    /// For a call that can wait for other clients for ever. Keep the result until it ends.
    pub fn keep(&mut self, length: usize) -> Option<Grant> {
        let mut kept = self.connection().budget.streams.grant();
        self.leave_transit();
        kept.try_keep(COPIES * length).then_some(kept)
    }

    fn leave_transit(&mut self) {
        // A long response keeps its context, and with it a clone of the grant.
        if let Some(grant) = &self.grant {
            *grant.0.lock() = Upload::default();
        }
    }

    /// Counts the call itself while it is served, so that calls cannot pile up without a quorum.
    pub fn count_served(&mut self, length: usize) -> Result<(), LimitExceeded> {
        self.call_bytes = WAITING_CALL_BYTES;
        self.count_incomplete(COPIES * length)
    }

    pub fn grant(&self) -> Option<&RequestGrant> {
        self.grant.as_ref()
    }

    /// Waits until a message of this length may be read. Flow control keeps all but a window of it at the client.
    pub async fn wait_to_read(&mut self, length: usize) -> Result<(), LimitExceeded> {
        let connection = self.connection();
        // A connection with many waiting requests lets those of other connections pass.
        let rank = Rank::After(connection.authenticated_pool.used() * COPIES + length);
        let arrived = length.min(connection.windows.0);
        let of_elements = if length > LONG_BYTES {
            ELEMENTS_BYTES
        } else {
            0
        };
        self.wait_for(length + of_elements, arrived, rank).await?;
        self.upload_timer = self.grant.is_some().then(|| Box::pin(sleep(UPLOAD_TIME)));
        Ok(())
    }

    /// Waits until a message that has arrived may be decompressed to `length`.
    pub async fn wait_to_expand(
        &mut self,
        arrived: usize,
        length: usize,
    ) -> Result<(), LimitExceeded> {
        self.wait_for(length, arrived, Rank::After(length)).await
    }

    /// Waits until a complete message may be decoded and served. `decoded` is the result of [`decoded_bytes`].
    pub async fn wait_to_serve(
        &mut self,
        length: usize,
        decoded: usize,
    ) -> Result<(), LimitExceeded> {
        self.upload_timer = None;
        if decoded - length > self.connection().budget.requests.grant_max() {
            return Err(self.connection().refuse_for_memory());
        }
        let bytes = decoded.min(length + (decoded - length) / COPIES + ELEMENTS_BYTES);
        self.wait_for(bytes, length, Rank::First).await
    }

    async fn wait_for(
        &mut self,
        bytes: usize,
        arrived: usize,
        rank: Rank,
    ) -> Result<(), LimitExceeded> {
        if bytes <= LONG_BYTES || self.class() == ClientClass::Unauthenticated {
            return Ok(());
        }
        let budget = self.connection().budget.clone();
        let shared = self.grant.get_or_insert_default().clone();
        if shared.0.lock().turn.is_none() {
            self.count_incomplete(arrived)?;
            let factor = UPLOAD_BYTES.div_ceil(budget.upload_bytes_max.load(Relaxed));
            let amount = bytes.saturating_mul(factor).min(UPLOAD_BYTES);
            let turn = budget.uploads.enqueue(Owner::Host, amount, rank).await;
            shared.0.lock().turn = Some((turn, bytes));
        }
        let held = shared.0.lock().grant.take();
        let kept = if held.is_some() { arrived } else { 0 };
        let mut grant = held.unwrap_or_else(|| budget.requests.grant());
        let needed = (COPIES * bytes).min(budget.requests.grant_max());
        grant.wait_for(needed, rank, kept).await;
        shared.0.lock().grant = Some(grant);
        self.count_incomplete(0)
    }

    /// Call this whenever the client has nothing to read. A slow upload gives its grant to the next request, if the resident
    /// memory has room for the whole message.
    pub fn poll_slow_upload(&mut self, cx: &mut Context<'_>) {
        while let Some((timer, shared)) = self.upload_timer.as_mut().zip(self.grant.as_ref())
            && timer.as_mut().poll(cx).is_ready()
        {
            timer.as_mut().reset(Instant::now() + UPLOAD_TIME);
            let Upload { grant, turn } = &mut *shared.0.lock();
            turn.take_if(|(_, length)| {
                grant
                    .as_mut()
                    .is_some_and(|grant| grant.try_step_aside(*length))
            });
        }
    }

    pub fn connection(&self) -> &Arc<ConnectionState> {
        self.reservation.connection()
    }

    pub fn class(&self) -> ClientClass {
        self.reservation.class()
    }

    /// Call this once the client is authenticated.
    pub fn mark_authenticated(&mut self) -> Result<(), LimitExceeded> {
        self.reservation.mark_authenticated()
    }

    /// Counts an incomplete message of this size, in addition to the call itself.
    pub fn count_incomplete(&mut self, bytes: usize) -> Result<(), LimitExceeded> {
        let bytes = if self.grant.as_ref().is_some_and(RequestGrant::is_held) {
            0
        } else {
            bytes
        };
        self.reservation.set(self.call_bytes.saturating_add(bytes))
    }

    /// Counts a complete message before it is decoded. `bytes` is the result of [`decoded_bytes`].
    /// Short messages do not count. For an unauthenticated client, memory that is already reserved for
    /// the call itself stays reserved until the call ends.
    pub fn count_complete(&mut self, bytes: usize) -> Result<(), LimitExceeded> {
        if self.class() == ClientClass::Authenticated {
            self.call_bytes = 0;
        }
        if bytes > LONG_BYTES {
            return self.count_incomplete(bytes);
        }
        // Only release memory here. A short request that arrived complete has reserved nothing.
        let call_bytes = self.call_bytes.min(self.reservation.bytes);
        self.reservation.set(call_bytes)
    }
}

impl Drop for RequestMemory {
    fn drop(&mut self) {
        self.leave_transit();
    }
}

/// The memory of a message with this length and this number of elements, after it is decoded.
pub fn decoded_bytes(message_bytes: usize, elements: usize) -> usize {
    message_bytes.saturating_add(elements.saturating_mul(ELEMENT_BYTES))
}

#[cfg(test)]
mod tests {
    use mainstay_admission::RefusalCounters;

    use super::*;
    use crate::budget::Budget;
    use crate::limits::UNAUTHENTICATED_CONNECTION_BYTES;

    const SHORT: usize = 1000;
    const LONG: usize = LONG_BYTES + 1;

    fn used(connection: &ConnectionState, class: ClientClass) -> usize {
        connection.used(class)[0]
    }

    #[test]
    fn a_call_counts_while_it_waits_for_its_client() {
        let connection = ConnectionState::new(Budget::new(RefusalCounters::default()));
        for (class, after_message) in [
            (ClientClass::Authenticated, 0),
            (ClientClass::Unauthenticated, WAITING_CALL_BYTES),
        ] {
            let mut memory = RequestMemory::new(connection.clone(), class, WAITING_CALL_BYTES);
            memory.count_incomplete(SHORT).unwrap();
            assert_eq!(used(&connection, class), WAITING_CALL_BYTES + SHORT);
            memory.count_complete(LONG).unwrap();
            assert_eq!(used(&connection, class), after_message + LONG);
            memory.count_complete(SHORT).unwrap();
            assert_eq!(used(&connection, class), after_message);
            drop(memory);
            assert_eq!(used(&connection, class), 0);
        }
    }

    #[test]
    fn a_short_request_that_arrives_complete_does_not_count() {
        let connection = ConnectionState::new(Budget::new(RefusalCounters::default()));
        for class in [ClientClass::Authenticated, ClientClass::Unauthenticated] {
            let mut memory = RequestMemory::new(connection.clone(), class, WAITING_CALL_BYTES);
            memory.count_complete(SHORT).unwrap();
            assert_eq!(used(&connection, class), 0);
        }
    }

    #[test]
    fn the_number_of_incomplete_short_messages_is_limited_for_unauthenticated_clients() {
        let connection = ConnectionState::new(Budget::new(RefusalCounters::default()));
        let start_request = || {
            let class = ClientClass::Unauthenticated;
            let mut memory = RequestMemory::new(connection.clone(), class, WAITING_CALL_BYTES);
            memory.count_incomplete(SHORT).ok().map(|()| memory)
        };
        let requests: Vec<_> = std::iter::from_fn(start_request).collect();
        let expected = UNAUTHENTICATED_CONNECTION_BYTES / (WAITING_CALL_BYTES + SHORT);
        assert_eq!(requests.len(), expected);
    }
}
