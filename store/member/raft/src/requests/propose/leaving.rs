//! A removed member gets no more entries, so it could never answer its open writes. It finishes them before its removal.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Proposer;

/// How long a removal waits for the writes of the member.
pub const FINISH_TIMEOUT: Duration = Duration::from_secs(1);
/// After this time the member has stopped, or its removal has failed.
const REFUSAL_TIME: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

impl Proposer {
    /// Refuses new writes, and waits for the open ones.
    pub async fn prepare_for_removal(&self) {
        let began = Instant::now();
        *self.removal_announced.lock() = Some(began);
        while self.waiting_requests() > 0 && began.elapsed() < FINISH_TIMEOUT {
            sleep(CHECK_INTERVAL).await;
        }
    }

    pub(super) fn expects_removal(&self) -> bool {
        self.removal_announced
            .lock()
            .is_some_and(|at| at.elapsed() < REFUSAL_TIME)
    }
}
