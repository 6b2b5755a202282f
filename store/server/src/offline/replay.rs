//! Applies log entries to a store without a running member.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use mainstay_apply::{Applier, ApplyOptions, Waiters};
use mainstay_auth::Auth;
use mainstay_lease::Leases;
use mainstay_mvcc::{Options, Store};
use mainstay_watch::{HeaderIds, Hub};

/// A server has already accepted the data, so no quota applies, unless an entry has its own.
pub const NO_QUOTA: i64 = -1;

/// Opens the store, and an applier that writes to it.
pub fn open(options: &Options) -> Result<(Store, Applier)> {
    let (store, writer) = Store::open(options.clone())?;
    let hub_options =
        mainstay_watch::Options::new(Arc::new(HeaderIds::default), mainstay_api::watch_reasons());
    let hub = Hub::new(store.clone(), hub_options);
    let now = Arc::new(|| Duration::ZERO);
    let leases = Leases::new(mainstay_lease::Options::new(Duration::from_secs(1), now));
    // No member has id 0, so no request waits for these entries.
    let apply_options = ApplyOptions {
        long_delete_keys: mainstay_apply::LONG_DELETE_KEYS,
        member_id: 0,
        quota_bytes: NO_QUOTA,
    };
    let auth = Auth::new(mainstay_auth::Options {
        token_ttl: Duration::ZERO,
        now: Arc::new(|| Duration::ZERO),
    });
    let (waiters, applier_store) = (Waiters::default(), store.clone());
    let applier = Applier::open(
        apply_options,
        applier_store,
        writer,
        hub,
        leases,
        auth,
        waiters,
    )?;
    Ok((store, applier))
}
