//! Long requests take turns, because each needs several times its length until it is answered. On a small member, flow
//! control keeps most of a waiting one at its client.

use std::sync::Arc;

use mainstay_threads::{FairPool, Permit};
use tokio::time::{sleep, timeout};

use super::{ClientClass, ConnectionState, LimitExceeded, Reservation};
use crate::limits::{
    Limits, SHORT_WINDOW_BYTES, STALLED_REQUEST_TIME, UNAUTHENTICATED_MESSAGE_BYTES,
    UPLOAD_TURN_TIME,
};

#[derive(Clone)]
pub(super) struct Turns {
    /// For requests that fit into one window. They have arrived, so they need not wait for slow links.
    short: FairPool,
    long: FairPool,
}

/// `None` if the member is large enough to do without.
pub(super) fn turns(limits: &Limits) -> Option<Turns> {
    let part = |divisor: usize| FairPool::new(limits.memory_bytes / divisor);
    limits.is_small().then(|| Turns {
        short: part(64),
        long: part(32),
    })
}

impl ConnectionState {
    /// A slow upload gives its turn to the next one, but only while the requests use little memory.
    pub async fn wait_until_turn_ends(self: Arc<Self>) {
        loop {
            sleep(UPLOAD_TURN_TIME).await;
            if let Some(turns) = &self.budget.uploads
                && self.budget.request_bytes() < 3 * turns.long.size()
            {
                return;
            }
        }
    }

    /// Keep the result until the request is answered. Without a turn, a request is read if its memory is free.
    pub async fn wait_to_read(
        self: Arc<Self>,
        bytes: usize,
    ) -> Result<Option<Permit>, LimitExceeded> {
        let Some(turns) = self
            .budget
            .uploads
            .as_ref()
            .filter(|_| bytes > UNAUTHENTICATED_MESSAGE_BYTES)
        else {
            return Ok(None);
        };
        let mut in_transport = Reservation::new(self.clone(), ClientClass::Authenticated);
        in_transport.grow(bytes.min(SHORT_WINDOW_BYTES as usize))?;
        let pool = if bytes <= SHORT_WINDOW_BYTES as usize {
            &turns.short
        } else {
            &turns.long
        };
        let turn = pool.take(self.budget.owner, bytes.min(pool.size() / 4));
        Ok(timeout(2 * STALLED_REQUEST_TIME, turn).await.ok())
    }
}
