//! Applies log entries to a store without a running member.

use anyhow::Result;
use mainstay_apply::{Applier, ApplyOptions, TenantOptions, Waiters};
use mainstay_ids::MemberId;
use mainstay_mvcc::{Options, Store};

/// A server has already accepted the data, so no quota applies, unless an entry has its own.
pub const NO_QUOTA: i64 = -1;

/// Opens the store, and an applier that writes to it.
pub fn open(options: &Options) -> Result<(Store, Applier)> {
    let (store, writer) = Store::open(options.clone())?;
    // No member has id 0, so no request waits for these entries.
    let apply_options = ApplyOptions {
        long_delete_keys: mainstay_apply::LONG_DELETE_KEYS,
        member_id: MemberId::NONE,
        quota_bytes: NO_QUOTA,
        tenants: TenantOptions::default(),
    };
    let applier = Applier::open(apply_options, store.clone(), writer, Waiters::default())?;
    Ok((store, applier))
}

/// Says that the `result` of a command contains this many entries beyond the recorded commit index.
pub fn note_uncommitted(result: &str, entries: u64) {
    if entries > 0 {
        eprintln!(
            "note: the {result} includes {entries} log entries that this member has not recorded as \
             committed, so that no acknowledged write is missing; --committed-only leaves them out"
        );
    }
}
