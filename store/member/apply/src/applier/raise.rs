//! Raises revisions after writes may have been lost, so that no revision is used twice.

use mainstay_ids::StoreId;
use mainstay_mvcc::Format;
use mainstay_proto::entry::RaiseRevisions;

use crate::{AppliedPosition, Applier, Outcome, error::Failure};

impl Applier {
    pub(crate) fn raise_revisions(
        &mut self,
        raise: &RaiseRevisions,
        applied: &AppliedPosition,
    ) -> Result<Outcome, Failure> {
        let open = self.tenants.all().filter(|tenant| !tenant.is_standby());
        for id in Vec::from_iter(open.map(|tenant| tenant.id)) {
            let listed = raise
                .stores
                .iter()
                .zip(&raise.revisions)
                .find(|(store, _)| **store == id.0);
            self.raise_revision(
                id,
                listed
                    .map_or(0, |(_, revision)| *revision)
                    .saturating_add(raise.by),
            )?;
        }
        let mut batch = self.writers.default.writer.begin();
        batch.raise_format(Format::Refills);
        batch.commit(applied.encode())?;
        self.writers.standby_format = Format::Refills;
        self.publish_tenants();
        Ok(Outcome::Done)
    }

    /// Keeps the applied position, and changes nothing when a restart repeats it.
    pub(crate) fn raise_revision(&mut self, id: StoreId, revision: i64) -> Result<(), Failure> {
        let Some(target) = self.writers.serving(id) else {
            return Ok(());
        };
        let store = target.tenant.store();
        let bytes_before = store.logical_bytes();
        let mut batch = target.writer.begin();
        batch.raise_format(Format::Refills);
        batch.raise_revision(revision)?;
        batch.commit(self.applied.encode())?;
        target.tenant.hub.reset(store.clone());
        self.writers.bytes += store.logical_bytes() - bytes_before;
        self.writers.standby_format = Format::Refills;
        Ok(())
    }
}
