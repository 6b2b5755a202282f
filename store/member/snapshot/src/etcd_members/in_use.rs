//! Finds the members that etcd acts on. It has three records of them, and they can differ:
//!
//! | version | lists and connects to | counts the votes of |
//! |---|---|---|
//! | 3.4, 3.5 | the v2 store in the `.snap` file, and the log after it | the voters in the `.snap` file, and the log after it |
//! | 3.6 | the bucket `members` | the same |
//! | 3.7 | the bucket `members` | the bucket `members` |
//!
//! 3.5.1 to 3.5.19 write no promotion and no new URL to the bucket (<https://github.com/etcd-io/etcd/issues/19557>), and a
//! restore with 3.4 leaves the old members in it. The row `confState` does not help, because it outlasts every restore.

use std::collections::{BTreeMap, BTreeSet};

use mainstay_ids::MemberId;

use super::{Members, v2_store};
use crate::etcd_log::{LogEntry, for_each_entry};
use crate::etcd_snap::Snap;
use crate::{Error, EtcdFiles, import};

/// The members at the applied position of the database.
pub(crate) fn read(files: &EtcdFiles) -> Result<Members, Error> {
    let bucket = import::members(files.database.try_clone()?)?;
    let version = import::etcd_version(files.database.try_clone()?)?;
    if version >= Some((3, 7)) {
        return Ok(bucket);
    }
    let mut snapshots = files.tail.snapshots.clone();
    snapshots.retain(|at| at.index <= files.applied.index);
    let snap = Snap::newest(&files.snap_dir, &snapshots)?;
    let mut replayed = v2_store::members(&snap.keys()?)?;
    let mut voters = snap.voters();
    for entry in changes_since(snap.index(), files)? {
        let before: BTreeSet<MemberId> = replayed.voters().collect();
        // The limit for learners was a flag at that time. A learner that etcd has refused is not in the bucket.
        replayed.change(&entry, |id| if bucket.has_had(id) { usize::MAX } else { 1 })?;
        voters.extend(replayed.voters().filter(|id| !before.contains(id)));
        voters.retain(|id| !replayed.removed.contains(id));
    }
    let listed = if version >= Some((3, 6)) {
        bucket
    } else {
        replayed
    };
    match (&voters ^ &listed.voters().collect()).first() {
        None => Ok(listed),
        Some(id) => Err(Error::UnknownMembers(format!(
            "its member list and its log disagree on whether member {id} votes"
        ))),
    }
}

/// The entries about members after `index`, up to the applied position.
fn changes_since(index: u64, files: &EtcdFiles) -> Result<Vec<LogEntry>, Error> {
    let mut changes = BTreeMap::new();
    let mut complete_to = index;
    for_each_entry(&files.log_dir, |entry| {
        if entry.index > complete_to.saturating_add(1).min(files.applied.index) {
            return;
        }
        // An entry replaces all from its index on.
        changes.split_off(&entry.index);
        complete_to = entry.index.max(index);
        if entry.index > index && Members::may_change_with(&entry) {
            changes.insert(entry.index, entry);
        }
    })?;
    if complete_to < files.applied.index {
        return Err(Error::UnknownMembers(format!(
            "its log lacks entry {}, and no later .snap file can be used",
            complete_to + 1
        )));
    }
    Ok(changes.into_values().collect())
}
