//! Detects that this member was removed from its cluster. A removal is permanent.
//!
//! Normally a member applies the entry of its own removal. If it was down or disconnected, it learns
//! of the removal when it connects to another member: members remember removed ids and refuse them.

use std::sync::Arc;
use std::time::Duration;

use mainstay_apply::{AppliedState, RemovedBy};
use mainstay_ids::MemberId;
use tokio::sync::SetOnce;

/// A flag that is set once the removal is known. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Removal(Arc<SetOnce<RemovedBy>>);

impl Removal {
    /// Sets the flag. The first report counts.
    pub fn record(&self, by: RemovedBy) {
        let _already_known = self.0.set(by);
    }

    /// Returns once the removal is known.
    pub async fn wait(&self) -> RemovedBy {
        *self.0.wait().await
    }

    /// Sets the flag when this member applies the entry that removes it.
    pub async fn watch_applied(self, applied_state: AppliedState, own_id: MemberId) {
        applied_state.wait_until_removed(own_id).await;
        self.record(RemovedBy::Quorum);
    }
}

/// How long a removed member keeps running, so that it can send pending responses and, if it was the
/// leader, commit its last entries (as in etcd).
pub const SHUTDOWN_DELAY: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn all_waiters_are_notified_and_later_ones_return_immediately() {
        let removal = Removal::default();
        let other = removal.clone();
        let waiting = tokio::spawn(async move { other.wait().await });
        removal.record(RemovedBy::Force);
        removal.record(RemovedBy::Quorum);
        assert_eq!(waiting.await.unwrap(), RemovedBy::Force);
        assert_eq!(removal.wait().await, RemovedBy::Force);
    }
}
