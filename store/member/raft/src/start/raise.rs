//! A cluster that may have lost writes never uses a revision again. It raises the revisions of all stores through the log, and
//! compacts there, so that every watcher lists its keys again.

use mainstay_proto::entry::{RaiseRevisions, StoreChange, command::Body, store_change::Change};

/// It changes neither a standby nor a store that has reached the revision.
pub(crate) fn command(revision: i64) -> Body {
    tracing::info!(
        "raising the revision to {revision} and compacting there, because writes may be lost"
    );
    let raise = RaiseRevisions {
        by: revision,
        ..RaiseRevisions::default()
    };
    Body::StoreChange(StoreChange {
        change: Some(Change::RaiseRevisions(raise)),
    })
}
