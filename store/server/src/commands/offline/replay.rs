//! Applies log entries to a store without a running member.

use anyhow::Result;
use mainstay_apply::{Applier, ApplyOptions, TenantOptions, Waiters};
use mainstay_mvcc::{Options, Store};

/// A server has already accepted the data, so no quota applies, unless an entry has its own.
pub const NO_QUOTA: i64 = -1;

/// Opens the store, and an applier that writes to it.
pub fn open(options: &Options) -> Result<(Store, Applier)> {
    let (store, writer) = Store::open(options.clone())?;
    // No member has id 0, so no request waits for these entries.
    let apply_options = ApplyOptions {
        long_delete_keys: mainstay_apply::LONG_DELETE_KEYS,
        member_id: 0,
        quota_bytes: NO_QUOTA,
        tenants: TenantOptions::default(),
    };
    let applier = Applier::open(apply_options, store.clone(), writer, Waiters::default())?;
    Ok((store, applier))
}
