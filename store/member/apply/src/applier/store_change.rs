//! Creates, changes, deletes and restores stores. Each such entry is a commit of its own.

use mainstay_ids::{MemberId, StoreId};
use mainstay_mvcc::{DEFAULT_STORE, Format};
use mainstay_proto::{
    admin::{StandbyState, StoreSettings, UpdateStoreRequest},
    entry::{FinishRestore, RestoredRows, StoreRow, store_change::Change},
    etcdserverpb::AlarmType,
};

use super::refill::REFILL_IDS;
use crate::{
    AppliedPosition, Applier, ApplyError, DEFAULT_STORE_NAME, Outcome, StoreRefusal, Tenant,
    entry::DecodedCommand,
    error::Failure,
    rows,
    state::{former, tenant::TenantWriter},
};

impl From<StoreRefusal> for Failure {
    fn from(refusal: StoreRefusal) -> Failure {
        Failure::Refused(refusal.into())
    }
}

impl Applier {
    /// Commits `applied` with the change. After a refusal, nothing is committed.
    pub(crate) fn change_stores(
        &mut self,
        command: &DecodedCommand,
        change: Option<&Change>,
        applied: &AppliedPosition,
    ) -> Result<Outcome, Failure> {
        let registry = self.writers.default.tenant.auth.registry();
        if command.store != DEFAULT_STORE {
            return Err(mainstay_auth::Error::Denied.into());
        }
        registry.check_root(&command.caller)?;
        let (row, deleted) = match change.ok_or(StoreRefusal::NotFound)? {
            Change::Create(settings) => {
                self.check_name_is_free(&settings.name)?;
                (Some(self.new_row(settings, MemberId::NONE)?), Vec::new())
            }
            Change::Update(request) => (Some(self.updated_row(request)?), Vec::new()),
            Change::Delete(name) => {
                let serving = self.tenants.named(name).map(|tenant| tenant.id);
                let ids = Vec::from_iter(serving.into_iter().chain(self.loading_as(name)));
                self.check_not_switching(*ids.first().ok_or(StoreRefusal::NotFound)?)?;
                (None, ids)
            }
            Change::DeleteStandby(id) => {
                let found = self
                    .tenants
                    .get(StoreId(*id))
                    .filter(|tenant| tenant.is_standby() && !tenant.is_default());
                self.check_not_switching(found.ok_or(StoreRefusal::Changed)?.id)?;
                (None, vec![StoreId(*id)])
            }
            Change::BeginRestore(settings) => {
                let row = self.new_row(settings, command.proposer.max(MemberId(1)))?;
                (Some(row), self.loading_as(&settings.name))
            }
            Change::BeginRefill(_) => {
                let row = self.refill_row(applied.index(), command.proposer.max(MemberId(1)))?;
                (Some(row), self.loading_as(DEFAULT_STORE_NAME))
            }
            Change::FinishRefill(id) => return self.finish_refill(StoreId(*id), applied),
            Change::RaiseAuthRevision(raise) => return self.raise_auth_revision(raise, applied),
            Change::RaiseRevisions(raise) => return self.raise_revisions(raise, applied),
            Change::OpenRaised(open) => return self.open_raised(open, applied),
            Change::Restore(rows) => return self.restore(command, rows, applied),
            Change::SetStandby(request) => return self.set_standby(request, applied),
            Change::FinishRestore(request) => {
                let replaced = Some(StoreId(request.replaces)).filter(|id| *id != DEFAULT_STORE);
                (
                    Some(self.finish_restore(request)?),
                    Vec::from_iter(replaced),
                )
            }
            Change::CancelRestore(id) => (None, vec![self.loading(StoreId(*id))?.tenant.id]),
        };
        let is_new_standby =
            matches!(change, Some(Change::FinishRestore(request)) if request.standby);
        self.commit_list(row, is_new_standby, &deleted, applied)
    }

    /// Both copies are standbys then, and either could be taken for the one that is no longer needed.
    fn check_not_switching(&self, id: StoreId) -> Result<(), StoreRefusal> {
        match self
            .tenants
            .get(id)
            .is_some_and(|tenant| tenant.standby().is_switching())
        {
            true => Err(StoreRefusal::Switching),
            false => Ok(()),
        }
    }

    fn check_name_is_free(&self, name: &str) -> Result<(), StoreRefusal> {
        self.tenants
            .named(name)
            .map_or(Ok(()), |_| Err(StoreRefusal::NameExists))
    }

    fn new_row(
        &self,
        settings: &StoreSettings,
        restored_by: MemberId,
    ) -> Result<StoreRow, StoreRefusal> {
        self.tenants.check_new(settings)?;
        // The switch of a whole cluster would leave the store behind.
        if self.tenants.default.standby().fence != 0 {
            self.check_not_switching(DEFAULT_STORE)?;
        }
        Ok(StoreRow {
            id: self.writers.last_id.0 + 1,
            settings: Some(settings.clone()),
            version: 0,
            restored_by: restored_by.0,
        })
    }

    fn updated_row(&self, request: &UpdateStoreRequest) -> Result<StoreRow, StoreRefusal> {
        let settings = request.settings.as_ref().ok_or(StoreRefusal::InvalidName)?;
        let row = self
            .tenants
            .named(&settings.name)
            .ok_or(StoreRefusal::NotFound)?
            .row();
        if ![0, row.version].contains(&request.version) {
            return Err(StoreRefusal::Changed);
        }
        self.tenants.check(settings)?;
        Ok(StoreRow {
            settings: Some(settings.clone()),
            ..row
        })
    }

    fn loading_as(&self, name: &str) -> Vec<StoreId> {
        let loading = self
            .tenants
            .loading()
            .filter(|tenant| tenant.settings().name == name);
        loading.map(|tenant| tenant.id).collect()
    }

    fn loading(&mut self, id: StoreId) -> Result<&mut TenantWriter, StoreRefusal> {
        let found = self.writers.others.get_mut(&id);
        found
            .filter(|other| other.tenant.is_loading())
            .ok_or(StoreRefusal::Changed)
    }

    fn restore(
        &mut self,
        command: &DecodedCommand,
        rows: &RestoredRows,
        applied: &AppliedPosition,
    ) -> Result<Outcome, Failure> {
        let bytes = rows
            .values
            .iter()
            .map(|value| value.len() as i64)
            .sum::<i64>();
        let quota = command.quota.unwrap_or(self.quota);
        let replaced_bytes = match rows.store {
            REFILL_IDS.. => self.tenants.default.store().logical_bytes(),
            _ => 0,
        };
        if !quota.allows(self.writers.bytes + bytes - replaced_bytes)
            || self.writers.default.alarms.is_active(AlarmType::Nospace)
        {
            return Err(ApplyError::NoSpace.into());
        }
        let target = self.loading(StoreId(rows.store))?;
        let store = target.tenant.store();
        let before = store.logical_bytes();
        let pairs = rows.keys.iter().cloned().zip(rows.values.iter().cloned());
        target.writer.load(pairs, &applied.encode())?;
        self.writers.bytes += store.logical_bytes() - before;
        Ok(Outcome::Done)
    }

    fn finish_restore(&mut self, request: &FinishRestore) -> Result<StoreRow, Failure> {
        let mut row = self.loading(StoreId(request.store))?.tenant.row();
        if request.replaces == DEFAULT_STORE.0 {
            let settings = row.settings.clone().unwrap_or_default();
            self.check_name_is_free(&settings.name)?;
            self.tenants.check(&settings)?;
        } else {
            let replaced = self
                .tenants
                .get(StoreId(request.replaces))
                .filter(|replaced| replaced.is_standby() == request.standby)
                .ok_or(StoreRefusal::Changed)?;
            self.check_not_switching(replaced.id)?;
            row.settings = replaced.row().settings;
        }
        self.verified(StoreId(request.store))?
            .writer
            .finish_loading();
        Ok(StoreRow {
            restored_by: 0,
            ..row
        })
    }

    /// A store that has got all its rows.
    pub(crate) fn verified(&mut self, id: StoreId) -> Result<&mut TenantWriter, Failure> {
        let target = self.loading(id)?;
        match target.load() {
            Ok(()) => Ok(target),
            // These rows come from a file of a client, and are the same on each member.
            Err(error) if error.is_corrupt() => Err(StoreRefusal::Damaged.into()),
            Err(error) => Err(Failure::Fatal(error)),
        }
    }

    /// Adds or replaces `row`, and deletes stores. Returns `row`, or else that of the first deleted store.
    fn commit_list(
        &mut self,
        row: Option<StoreRow>,
        is_new_standby: bool,
        deleted: &[StoreId],
        applied: &AppliedPosition,
    ) -> Result<Outcome, Failure> {
        let index = applied.index();
        let row = row.map(|row| StoreRow {
            version: index,
            ..row
        });
        let writers = &mut self.writers;
        let mut batch = writers.default.writer.begin();
        for id in deleted {
            batch.put_meta(rows::store_key(*id), None);
            batch.put_meta(rows::standby_key(*id), None);
            if let Some(tenant) = self.tenants.get(*id) {
                former::remember(&mut batch, tenant)?;
            }
        }
        if let Some(
            row @ StoreRow {
                id: REFILL_IDS.., ..
            },
        ) = &row
        {
            let [(key, value), _] = rows::store(row, writers.last_id);
            batch.put_meta(key, Some(value));
            batch.raise_format(Format::Refills);
            writers.standby_format = Format::Refills;
        } else if let Some(row) = &row {
            let serving = row.settings.iter().filter(|_| row.restored_by == 0);
            for client in serving.flat_map(|settings| &settings.clients) {
                batch.put_meta(former::key(client), None);
            }
            writers.last_id = writers.last_id.max(StoreId(row.id));
            batch.raise_format(Format::Stores);
            if is_new_standby {
                let (key, value) = rows::standby(StoreId(row.id), &StandbyState::RESTORED);
                batch.raise_format(Format::Standbys);
                batch.put_meta(key, Some(value));
                writers.standby_format = writers.standby_format.max(Format::Standbys);
            }
            for (key, value) in rows::store(row, writers.last_id) {
                batch.put_meta(key, Some(value));
            }
        }
        batch.commit(applied.encode())?;
        if let Some(row) = &row {
            if !writers.others.contains_key(&StoreId(row.id)) {
                let default = writers.default.tenant.store();
                let (store, writer) = default.open_other(StoreId(row.id), row.restored_by != 0)?;
                let tenant = Tenant::new(store.clone(), &self.tenant_options);
                writers
                    .others
                    .insert(StoreId(row.id), TenantWriter::new(tenant, store, writer));
            }
            if let Some(other) = writers.others.get(&StoreId(row.id)) {
                if is_new_standby {
                    other.tenant.set_standby(StandbyState::RESTORED);
                }
                other.tenant.set_row(row.clone());
                let (store, is_loading) =
                    (&other.tenant.settings().name, other.tenant.is_loading());
                tracing::info!(
                    index,
                    store,
                    id = row.id,
                    is_loading,
                    "set the settings of a store"
                );
            }
        }
        let mut outcome = row;
        for other in deleted.iter().filter_map(|id| writers.others.remove(id)) {
            let (tenant, store) = (&other.tenant, other.tenant.store());
            tracing::info!(
                index,
                store = tenant.settings().name,
                id = tenant.id.0,
                "deleted a store"
            );
            writers.bytes -= store.logical_bytes();
            store.delete();
            tenant.set_deleted();
            outcome.get_or_insert_with(|| tenant.row());
        }
        self.publish_tenants();
        Ok(Outcome::Store(Box::new(outcome.unwrap_or_default())))
    }
}
