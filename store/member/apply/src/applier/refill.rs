//! Fills the default store anew while it is a standby. The backup is first loaded as another store with the name `default`.

use mainstay_ids::{MemberId, StoreId};
use mainstay_mvcc::DEFAULT_STORE;
use mainstay_proto::admin::{StandbyState, StoreSettings, standby_state::Phase};
use mainstay_proto::entry::StoreRow;

use crate::error::Failure;
use crate::state::writers::Writers;
use crate::{
    AppliedPosition, Applier, DEFAULT_STORE_NAME, Outcome, StoreRefusal, Tenant, Tenants, rows,
    state::former,
};

/// The ids from here on do not count for [`rows::LAST_STORE`]: the backups of a cluster that has had a store differ.
pub(crate) const REFILL_IDS: u64 = 1 << 62;
/// The rows that describe the cluster. Without its stamps, an archiver begins a new timeline.
const KEPT_ROWS: [&[u8]; 6] = [
    rows::MEMBERS,
    rows::REMOVED,
    rows::SPLIT_OFF,
    rows::CLUSTER_VERSION,
    rows::DOWNGRADE,
    rows::LAST_STORE,
];

impl Tenants {
    /// The users of the default store guard the other stores, so it must be alone.
    pub fn check_refill(&self, standby: &Tenant) -> Result<(), StoreRefusal> {
        let has_neighbours = || {
            self.all()
                .any(|other| !other.is_default() && other.id < StoreId(REFILL_IDS))
        };
        if standby.standby().phase() != Phase::Following
            || (standby.is_default() && has_neighbours())
        {
            return Err(StoreRefusal::NoRefill);
        }
        Ok(())
    }
}

impl Applier {
    pub(crate) fn refill_row(
        &self,
        index: u64,
        restored_by: MemberId,
    ) -> Result<StoreRow, StoreRefusal> {
        self.tenants.check_refill(&self.tenants.default)?;
        Ok(StoreRow {
            id: REFILL_IDS + index,
            settings: Some(StoreSettings {
                name: DEFAULT_STORE_NAME.to_owned(),
                ..StoreSettings::default()
            }),
            version: 0,
            restored_by: restored_by.0,
        })
    }

    pub(crate) fn finish_refill(
        &mut self,
        id: StoreId,
        applied: &AppliedPosition,
    ) -> Result<Outcome, Failure> {
        self.tenants.check_refill(&self.tenants.default)?;
        let loaded = self.verified(id)?.tenant.store();
        let old = self.tenants.default.store();
        let mut kept = old.meta_scan(&former::key(""))?;
        for prefix in KEPT_ROWS {
            kept.extend(old.meta_scan(prefix)?);
        }
        kept.push(rows::standby(DEFAULT_STORE, &StandbyState::RESTORED));
        let (store, writer) = loaded.make_default(kept, &applied.encode())?;
        tracing::info!(
            index = applied.index(),
            revision = store.revision(),
            "filled the standby anew"
        );
        self.writers = Writers::open(store, writer, &self.tenant_options, Some(&self.tenants))
            .map_err(Failure::Fatal)?;
        self.publish_tenants();
        old.retire();
        Ok(Outcome::Done)
    }
}
