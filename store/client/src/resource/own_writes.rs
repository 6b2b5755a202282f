//! Lets each reconcile see the status that the one before it has written. A status causes no trigger, so nothing else would correct
//! a reconcile that has read an older one.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;

use super::{Resource, Resources};
use crate::reflector::Cache;

/// The local copy stands still during an outage and at shutdown.
const WAIT_MAX: Duration = Duration::from_secs(1);

tokio::task_local! {
    /// The prefix of the reconciled kind, and the revision of the last write to it.
    static WRITTEN: (Bytes, Cell<i64>);
}

fn prefix<R: Resource>(resources: &Resources<R>) -> Bytes {
    resources.client.namespace().key(R::KIND.as_bytes())
}

pub(super) fn note<R: Resource>(resources: &Resources<R>, revision: i64) {
    // Outside of a reconcile, nobody waits for the write.
    let _ = WRITTEN.try_with(|(kind, written)| {
        if *kind == prefix(resources) {
            written.set(written.get().max(revision));
        }
    });
}

/// Runs a reconcile, and waits until the local copy has its writes.
pub(crate) async fn settle<R: Resource, T>(
    resources: &Resources<R>,
    cache: &Cache,
    reconcile: impl Future<Output = T>,
) -> T {
    let counted = async { (reconcile.await, WRITTEN.with(|(_, written)| written.get())) };
    let (result, revision) = WRITTEN
        .scope((prefix(resources), Cell::new(0)), counted)
        .await;
    if tokio::time::timeout(WAIT_MAX, cache.reached(revision))
        .await
        .is_err()
    {
        tracing::debug!(revision, "the local copy lacks the controller's own write");
    }
    result
}
