//! A cluster that may have lost writes never uses a revision again. It raises the revisions of all stores through the log, and
//! compacts there, so that every watcher lists its keys again.

use std::io;
use std::path::Path;

use mainstay_proto::entry::{RaiseRevisions, StoreChange, command::Body, store_change::Change};

use crate::process::small_file;

/// In the directory of a restored member. It matters only until the cluster has a founding mark.
const FILE: &str = "restore-raises-to";

/// Orders the new directory of a restored member to raise its cluster to at least `revision` before it serves.
pub fn order_raise(member_dir: &Path, revision: i64) -> io::Result<()> {
    small_file::set_number(&member_dir.join(FILE), Some(revision.cast_unsigned()))
}

/// What [`order_raise`] has saved beside this store.
pub(crate) fn ordered(store: &Path) -> io::Result<Option<i64>> {
    Ok(small_file::number(&store.with_file_name(FILE))?.map(u64::cast_signed))
}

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
