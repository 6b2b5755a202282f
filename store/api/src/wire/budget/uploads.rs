//! On a member with little memory, long requests take turns. Flow control keeps most of a waiting one at its client.

use std::sync::Arc;

use mainstay_threads::{FairPool, Permit};
use tokio::time::timeout;

use super::{ClientClass, ConnectionState, LimitExceeded, Reservation};
use crate::limits::{CONNECTION_WINDOW_BYTES, Limits, STALLED_REQUEST_TIME};

/// The rest of a connection's window is for the requests that have their turn.
const WAITING_BYTES_MAX: usize = CONNECTION_WINDOW_BYTES as usize / 8 * 7;

#[derive(Clone)]
pub(super) struct Uploads {
    turns: FairPool,
    window_bytes: usize,
}

impl Uploads {
    pub fn new(limits: &Limits) -> Uploads {
        Uploads {
            turns: FairPool::new(limits.request_memory() / 4),
            window_bytes: limits.stream_window_bytes() as usize,
        }
    }
}

impl ConnectionState {
    /// Keep the result until the request is answered. Without a turn, a request is read if its memory is free.
    pub async fn wait_to_read(
        self: Arc<Self>,
        bytes: usize,
    ) -> Result<Option<Permit>, LimitExceeded> {
        let Uploads {
            turns,
            window_bytes,
        } = &self.budget.uploads;
        let waiting = self.waiting_uploads.hold(*window_bytes, WAITING_BYTES_MAX);
        if bytes <= *window_bytes || waiting.is_none() {
            return Ok(None);
        }
        let mut in_transport = Reservation::new(self.clone(), ClientClass::Authenticated);
        in_transport.grow(*window_bytes)?;
        let turn = turns.take(self.budget.owner, bytes.min(turns.size() / 4));
        Ok(timeout(STALLED_REQUEST_TIME / 2, turn).await.ok())
    }
}
