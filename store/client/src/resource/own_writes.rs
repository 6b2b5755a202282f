//! Lets each reconcile see the objects that the one before it has written. Otherwise it would create a child twice, or work from an
//! older status.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::{KeyRole, Resource, Resources};
use crate::client::Client;
use crate::reflector::shared::SharedReflector;

/// A local copy stands still during an outage.
const WAIT_MAX: Duration = Duration::from_secs(1);

tokio::task_local! {
    static RECONCILE: RefCell<Writes>;
}

/// The writes of one reconcile.
struct Writes {
    /// The local copies of the controller, each with the revision of the last write to its keys.
    copies: Vec<(Arc<SharedReflector>, i64)>,
    /// The revision of the last status that was written through an object of a cache, by its key and its revision in that object.
    statuses: HashMap<(Bytes, i64), i64>,
}

/// Outside of a reconcile, nobody waits for writes, and the result is the default.
fn in_reconcile<T: Default>(work: impl FnOnce(&mut Writes) -> T) -> T {
    RECONCILE
        .try_with(|writes| work(&mut writes.borrow_mut()))
        .unwrap_or_default()
}

pub(super) fn note(client: &Client, key: &str, revision: i64) {
    in_reconcile(|writes| {
        for (copy, written) in &mut writes.copies {
            if copy.contains(client, key.as_bytes()) {
                *written = revision.max(*written);
            }
        }
    });
}

pub(super) fn note_status(client: &Client, key: &str, read_revision: i64, revision: i64) {
    in_reconcile(|writes| {
        writes.statuses.insert(
            (client.namespace().key(key.as_bytes()), read_revision),
            revision,
        )
    });
}

/// What [`note_status`] was last given; 0 if it was not called.
pub(super) fn status_revision(client: &Client, key: &str, read_revision: i64) -> i64 {
    let id = (client.namespace().key(key.as_bytes()), read_revision);
    in_reconcile(|writes| writes.statuses.get(&id).copied()).unwrap_or(0)
}

/// True in a reconcile whose controller or manager does not collect the children with this key.
pub(super) fn lacks_collector(client: &Client, key: &str) -> bool {
    let collects = |copy: &SharedReflector| {
        copy.contains(client, key.as_bytes()) && !copy.collectors.is_zero()
    };
    in_reconcile(|writes| !writes.copies.iter().any(|(copy, _)| collects(copy)))
}

/// Whether the current reconcile has written an object of this kind.
pub(crate) fn has_written<R: Resource>(resources: &Resources<R>) -> bool {
    let key = resources.key_layout().key(KeyRole::Spec, "");
    let is_written = |(copy, revision): &(Arc<SharedReflector>, i64)| {
        *revision > 0 && copy.contains(&resources.client, key.as_bytes())
    };
    in_reconcile(|writes| writes.copies.iter().any(is_written))
}

/// Runs a reconcile, and waits until the local copies have its writes. The second result is false if that has taken too long.
pub(crate) async fn settle<T>(
    copies: &[Arc<SharedReflector>],
    reconcile: impl Future<Output = T>,
) -> (T, bool) {
    let writes = Writes {
        copies: copies.iter().map(|copy| (copy.clone(), 0)).collect(),
        statuses: HashMap::new(),
    };
    let counted = async {
        (
            reconcile.await,
            in_reconcile(|writes| std::mem::take(&mut writes.copies)),
        )
    };
    let (result, written) = RECONCILE.scope(RefCell::new(writes), counted).await;
    for (copy, revision) in written.into_iter().filter(|(_, revision)| *revision > 0) {
        if tokio::time::timeout(WAIT_MAX, copy.cache.reached(revision))
            .await
            .is_err()
        {
            tracing::debug!(revision, "the local copy lacks the controller's own write");
            return (result, false);
        }
    }
    (result, true)
}
