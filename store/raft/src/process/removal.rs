//! Detects that this member was removed from its cluster. A removal is permanent.
//!
//! Normally a member applies the entry of its own removal. If it was down or disconnected, it learns
//! of the removal when it connects to another member: members remember removed ids and refuse them.

use std::time::Duration;

use mainstay_apply::AppliedState;
use tokio::sync::watch;

/// A flag that is set once the removal is known. Clones share it.
#[derive(Clone, Debug)]
pub struct Removal(watch::Sender<bool>);

impl Default for Removal {
    fn default() -> Removal {
        Removal(watch::channel(false).0)
    }
}

impl Removal {
    /// Sets the flag.
    pub fn record(&self) {
        self.0.send_replace(true);
    }

    pub fn is_known(&self) -> bool {
        *self.0.borrow()
    }

    /// Returns once the removal is known.
    pub async fn wait(&self) {
        let mut known = self.0.subscribe();
        // Cannot fail: `self` owns the sender.
        drop(known.wait_for(|known| *known).await);
    }

    /// Sets the flag when this member applies the entry that removes it.
    pub async fn watch_applied(self, applied_state: AppliedState, own_id: u64) {
        applied_state.wait_until_removed(own_id).await;
        self.record();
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
        assert!(!removal.is_known());
        removal.record();
        waiting.await.unwrap();
        removal.clone().wait().await;
        assert!(removal.is_known());
    }
}
