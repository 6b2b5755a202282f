//! Tells the controllers whether this process holds the Lease. `process/lease.rs` takes and renews it.

use std::time::Instant;

use tokio::sync::watch;
use tokio::time::sleep;

/// Whether this process holds the Lease. The process must not change anything without it.
#[derive(Clone, Debug)]
pub struct Leadership(watch::Receiver<Option<Instant>>);

impl Leadership {
    /// `until` says until when this process holds the Lease.
    pub fn new(until: watch::Receiver<Option<Instant>>) -> Leadership {
        Leadership(until)
    }

    pub fn holds(&self) -> bool {
        self.0.borrow().is_some_and(|until| Instant::now() < until)
    }

    /// Waits until this process holds the Lease.
    pub async fn acquired(&mut self) {
        while !self.holds() {
            if self.0.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Waits until this process no longer holds the Lease.
    pub async fn lost(&mut self) {
        loop {
            // Copy the value: the lock must not be held while waiting.
            let until = *self.0.borrow_and_update();
            let left = until.map(|until| until.saturating_duration_since(Instant::now()));
            let Some(left) = left.filter(|left| !left.is_zero()) else {
                return;
            };
            // After a renewal, compute the remaining time again. If the sender was dropped, there are no more renewals.
            tokio::select! {
                () = sleep(left) => {}
                changed = self.0.changed() => if changed.is_err() { sleep(left).await },
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn leadership_ends_without_a_renewal() {
        let (until, receiver) = watch::channel(None);
        let mut leadership = Leadership(receiver);
        assert!(!leadership.holds());
        until.send_replace(Some(Instant::now() + Duration::from_secs(3600)));
        leadership.acquired().await;
        assert!(leadership.holds());
        until.send_replace(Some(Instant::now() + Duration::from_millis(80)));
        // A renewal extends the leadership.
        let end = Instant::now() + Duration::from_millis(160);
        until.send_replace(Some(end));
        leadership.lost().await;
        assert!(Instant::now() >= end);
        assert!(!leadership.holds());
    }
}
