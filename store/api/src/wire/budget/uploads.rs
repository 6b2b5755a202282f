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

/// `None` if the member is large enough to do without.
pub(super) fn turns(limits: &Limits) -> Option<FairPool> {
    limits
        .is_small()
        .then(|| FairPool::new(limits.memory_bytes / 32))
}

impl ConnectionState {
    /// A slow upload gives its turn to the next one, but only while the requests use little memory.
    pub async fn wait_until_turn_ends(self: Arc<Self>) {
        let little = self
            .budget
            .uploads
            .as_ref()
            .map_or(usize::MAX, |turns| 3 * turns.size());
        loop {
            sleep(UPLOAD_TURN_TIME).await;
            if self.budget.request_bytes() < little {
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
        let turn = turns.take(self.budget.owner, bytes.min(turns.size() / 4));
        Ok(timeout(2 * STALLED_REQUEST_TIME, turn).await.ok())
    }
}
