//! Tells whether a lease is certain to exist.

use tokio::sync::watch;
use tokio::time::Instant;

/// What this process knows about a lease that it renews. It outlives the [`Lease`](super::Lease).
#[derive(Clone, Debug)]
pub(crate) struct Tenure {
    pub(super) id: i64,
    /// The lease cannot expire before this time.
    pub(super) safe_until: watch::Sender<Instant>,
    pub(super) loss_reason: watch::Receiver<Option<String>>,
}

impl Tenure {
    pub(crate) fn id(&self) -> i64 {
        self.id
    }

    /// Why the lease is lost or may be lost. This reads the clock, because the renewal may not have run since a freeze of the process.
    pub(crate) fn loss(&self) -> Option<String> {
        let is_late = || *self.safe_until.borrow() <= Instant::now();
        let reported = self.loss_reason.borrow().clone();
        reported.or_else(|| is_late().then(|| "it was revoked, or not renewed in time".to_owned()))
    }

    /// Waits until the renewal ends, and returns the reason.
    pub(crate) async fn lost(&self) -> String {
        let mut loss_reason = self.loss_reason.clone();
        match loss_reason.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or_default(),
            Err(_) => "the renewal has stopped".to_owned(),
        }
    }
}
