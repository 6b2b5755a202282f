//! A standby is a store that refuses its clients. The default store has a row with the state of each.

use mainstay_auth::row;
use mainstay_ids::StoreId;
use mainstay_mvcc::Format;
use mainstay_proto::admin::SetStandbyRequest;
use mainstay_proto::entry::{OpenRaised, RaiseAuthRevision, command::Body};

use crate::{AppliedPosition, Applier, Outcome, StoreRefusal, Tenant, error::Failure, rows};

impl Tenant {
    /// Fails unless the store is as the request expects. Returns false if the request was applied before.
    pub fn check_standby_change(&self, request: &SetStandbyRequest) -> Result<bool, StoreRefusal> {
        let state = self.standby();
        if request.state == Some(state) {
            return Ok(false);
        }
        let has_revision = [0, self.store().revision()].contains(&request.revision);
        match state.version == request.version && has_revision {
            true => Ok(true),
            false => Err(StoreRefusal::Changed),
        }
    }

    /// A standby takes only the changes of its source, and commands that change no key, lease or user.
    pub(crate) fn admit(&self, body: &Body) -> Result<(), StoreRefusal> {
        let state = self.standby();
        match body {
            Body::Replay(replay) => {
                let version = replay.request.as_ref().map(|request| request.version);
                let is_expected = state.follows() && version == Some(state.version);
                is_expected.then_some(()).ok_or(StoreRefusal::Changed)
            }
            Body::Alarm(_)
            | Body::Stamp(_)
            | Body::Publish(_)
            | Body::ClusterVersion(_)
            | Body::Downgrade(_)
            | Body::Authenticate(_) => Ok(()),
            _ if state.is_standby() => Err(StoreRefusal::Standby),
            _ => Ok(()),
        }
    }
}

impl Applier {
    pub(crate) fn raise_auth_revision(
        &mut self,
        raise: &RaiseAuthRevision,
        applied: &AppliedPosition,
    ) -> Result<Outcome, Failure> {
        let found = self
            .writers
            .serving(StoreId(raise.store))
            .filter(|target| target.tenant.standby().follows());
        let target = found.ok_or(StoreRefusal::Changed)?;
        let registry = target.tenant.auth.registry();
        let state = row::State {
            enabled: registry.is_enabled(),
            revision: registry.revision().max(raise.revision),
        };
        let mut batch = target.writer.begin();
        batch.raise_format(Format::Refills);
        batch.put_meta(row::STATE.into(), Some(state.encode()));
        batch.commit(applied.encode())?;
        target.tenant.auth.load(&target.tenant.store())?;
        self.writers.standby_format = Format::Refills;
        self.publish_tenants();
        Ok(Outcome::Done)
    }

    /// The state is a row of the default store, so this takes two commits.
    pub(crate) fn open_raised(
        &mut self,
        open: &OpenRaised,
        applied: &AppliedPosition,
    ) -> Result<Outcome, Failure> {
        let request = open.request.as_ref().ok_or(StoreRefusal::Changed)?;
        let target = self
            .writers
            .serving(StoreId(request.store))
            .ok_or(StoreRefusal::Changed)?;
        if target.tenant.check_standby_change(request)? {
            self.raise_revision(StoreId(request.store), open.revision)?;
        }
        self.set_standby(request, applied)
    }

    pub(crate) fn set_standby(
        &mut self,
        request: &SetStandbyRequest,
        applied: &AppliedPosition,
    ) -> Result<Outcome, Failure> {
        let tenant = self
            .tenants
            .get(StoreId(request.store))
            .ok_or(StoreRefusal::Changed)?
            .clone();
        let state = request.state.ok_or(StoreRefusal::Changed)?;
        tenant.check_standby_change(request)?;
        let mut batch = self.writers.default.writer.begin();
        let (key, value) = rows::standby(tenant.id, &state);
        batch.raise_format(Format::Standbys);
        batch.put_meta(key, Some(value));
        batch.commit(applied.encode())?;
        self.writers.standby_format = self.writers.standby_format.max(Format::Standbys);

        let restarts_leases = tenant.is_standby() && !state.is_standby();
        #[cfg(feature = "planted-faults")]
        let restarts_leases = restarts_leases && !self.leases_age_in_standby;
        if restarts_leases {
            // Their holders have renewed them elsewhere.
            tenant.leases.timers().restart();
        }
        tenant.set_standby(state);
        self.publish_tenants();
        let _in_store = tenant.span().entered();
        tracing::info!(
            index = applied.index(),
            phase = state.phase().as_str_name(),
            revision = tenant.store().revision(),
            "set the phase of a migration"
        );
        Ok(Outcome::Done)
    }
}
