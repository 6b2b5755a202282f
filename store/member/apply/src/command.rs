//! Applies one command to the batch of its store.

mod auth;
pub(crate) mod authorize;
mod compact;
pub(crate) mod compare;
pub(crate) mod context;
mod delete;
pub(crate) mod lease;
pub(crate) mod publish;
mod put;
pub(crate) mod read;
mod replay;
pub(crate) mod response_reads;
pub(crate) mod space;
mod txn;

use mainstay_auth::{AuthUpdate, Caller};
use mainstay_ids::StoreId;
use mainstay_lease::LeaseUpdate;
use mainstay_mvcc::{Batch, work};
use mainstay_proto::admin::Stamp;
use mainstay_proto::entry::command::Body;
use prost::Message as _;

use self::authorize::{LeaseKeys, PermissionCheck};
use self::{context::Context, publish::Members, response_reads::ResponseReads, space::Space};
use crate::error::{Failure, SplitRefusal};
use crate::state::alarm::{self, Alarms};
use crate::{
    Error, LogPosition, Outcome, Quota, Reply, RequestCounts, StoreRefusal, Tenant, Tenants,
    entry::DecodedCommand, rows, state::changes,
};

/// State that all commands of a batch share, in addition to leases and users.
pub(crate) struct BatchContext<'a> {
    pub quota: Quota,
    pub space: Space,
    pub tenants: &'a Tenants,
    pub tenant: &'a Tenant,
    pub alarms: &'a mut Alarms,
    pub members: &'a mut Members,
    pub requests: &'a mut RequestCounts,
}

impl BatchContext<'_> {
    /// Applies one command. Returns the reply if a request waits for it.
    pub fn apply_command<'l>(
        &mut self,
        batch: &mut Batch<'_>,
        (leases, auth): &mut (&mut LeaseUpdate<'l>, &mut AuthUpdate<'l>),
        LogPosition { term, index }: LogPosition,
        command: DecodedCommand,
    ) -> Result<Option<(u64, Reply)>, Error> {
        let DecodedCommand {
            is_awaited,
            proposer,
            request_number,
            caller,
            quota,
            store,
            body,
        } = command;
        let quota = quota.unwrap_or(self.quota);
        let alarms = &mut *self.alarms;
        let mut context = Context {
            batch,
            leases,
            alarms,
            auth,
            reads: ResponseReads::new(is_awaited),
            proposer,
            term,
            index,
        };
        let auth_before = context.auth_state();
        let is_stranger = |name| context.auth.registry().user(name).is_none();
        let is_stranger =
            matches!(body, Body::LeaseGrant(_)) && caller.name().is_some_and(is_stranger);
        // Check permissions before the quota: a denied write must not raise an alarm.
        let reply = self
            .tenant
            .admit(&body)
            .map_err(Failure::from)
            .and_then(|()| context.authorize(&caller, &body))
            .and_then(|()| check_scope(self.tenants, store, is_stranger, &body))
            .and_then(|()| self.space.admit(quota, &mut context, &body))
            .and_then(|()| {
                dispatch(
                    &mut context,
                    self.members,
                    self.tenant,
                    &|bytes| self.space.allows_standby(quota, bytes),
                    &caller,
                    &body,
                )
            })
            .split_refusal()?;
        if context.auth_state() != auth_before {
            changes::log_auth(index, &caller, &body);
            // A change copies the registry, and may build the key sets of all users again.
            let key_sets = context.auth.registry().key_set_bytes();
            context
                .batch
                .count_work(self.tenant.auth.bytes() + key_sets);
        }
        self.requests.add(&body, &reply);
        let reply = reply.map(|outcome| context.reads.attach_to(outcome, self.tenant));
        Ok(is_awaited.then_some((request_number, reply)))
    }
}

/// Only the default store has commands for the cluster. It must keep out the clients of the other stores.
fn check_scope(
    tenants: &Tenants,
    store: StoreId,
    is_stranger: bool,
    body: &Body,
) -> Result<(), Failure> {
    let is_default = store == tenants.default.id;
    match body {
        Body::Publish(_) | Body::ClusterVersion(_) | Body::Downgrade(_) if !is_default => {
            Err(mainstay_auth::Error::Denied.into())
        }
        // The client of a deleted store reaches the default store, and must not fill it.
        Body::LeaseGrant(_) if is_default && is_stranger && tenants.count_of_others() > 0 => {
            Err(mainstay_auth::Error::Denied.into())
        }
        Body::AuthDisable(_) if is_default && tenants.count_of_others() > 0 => {
            Err(StoreRefusal::NeedsAuth.into())
        }
        Body::UserAdd(user) if is_default && !tenants.of_client(&user.name).is_default() => {
            Err(StoreRefusal::ClientExists.into())
        }
        _ => Ok(()),
    }
}

impl Context<'_, '_, '_> {
    /// Changes with every change of users or roles, and when authentication is switched.
    fn auth_state(&self) -> (bool, u64) {
        let registry = self.auth.registry();
        (registry.is_enabled(), registry.revision())
    }

    fn authorize(&self, caller: &Caller, body: &Body) -> Result<(), Failure> {
        let check = PermissionCheck {
            registry: self.auth.registry(),
            caller,
            leases: self,
        };
        Ok(check.command(body)?)
    }
}

impl LeaseKeys for Context<'_, '_, '_> {
    fn check_each_key(
        &self,
        id: i64,
        check: &mut dyn FnMut(&[u8]) -> Result<(), mainstay_auth::Error>,
    ) -> Result<(), mainstay_auth::Error> {
        self.leases.try_for_each_key(id, |key| {
            self.batch.count_work(work::of_visits(1, key.len() as u64));
            check(key)
        })
    }
}

fn dispatch(
    context: &mut Context<'_, '_, '_>,
    members: &mut Members,
    tenant: &Tenant,
    fits: &dyn Fn(i64) -> bool,
    caller: &Caller,
    body: &Body,
) -> Result<Outcome, Failure> {
    match body {
        Body::Put(request) => put::apply(context, request),
        Body::DeleteRange(request) => delete::apply(context, request),
        Body::Txn(request) => txn::apply(context, request),
        Body::Compact(request) => compact::apply(context, request),
        Body::LeaseGrant(request) => lease::grant(context, request),
        Body::LeaseRevoke(request) => lease::revoke(context, tenant, caller, request),
        Body::Alarm(request) => alarm::apply(context.alarms, context.batch, request),
        Body::Replay(request) => replay::apply(context, tenant, fits, request),
        Body::Stamp(stamp) => {
            let (key, value) = rows::stamp(stamp);
            // A member repeats the stamp of an idle reader, which must not undo a later one.
            let known = context
                .batch
                .meta(&key)?
                .and_then(|row| Stamp::decode(row).ok());
            if known.is_none_or(|known| known.id != stamp.id || known.number < stamp.number) {
                context.batch.put_meta(key, Some(value));
            }
            Ok(Outcome::Done)
        }
        Body::Publish(request) => publish::set_attributes(context, members, request),
        Body::ClusterVersion(request) => publish::set_cluster_version(context, members, request),
        Body::Downgrade(request) => publish::set_downgrade(context, members, request),
        // The applier never adds this command to a batch.
        Body::StoreChange(_) => Err(mainstay_auth::Error::Denied.into()),
        Body::Authenticate(request) => auth::authenticate(context, request),
        Body::AuthEnable(_) => auth::change(context, |auth, batch| auth.enable(batch)),
        Body::AuthDisable(_) => auth::change(context, |auth, batch| {
            auth.disable(batch);
            Ok(())
        }),
        Body::UserAdd(request) => {
            auth::change(context, |auth, batch| auth.add_user(batch, request))
        }
        Body::UserChangePassword(request) => {
            auth::change(context, |auth, batch| auth.change_password(batch, request))
        }
        Body::UserDelete(request) => auth::change(context, |auth, batch| {
            auth.delete_user(batch, &request.name)
        }),
        Body::UserGrantRole(request) => {
            auth::change(context, |auth, batch| auth.grant_role(batch, request))
        }
        Body::UserRevokeRole(request) => {
            auth::change(context, |auth, batch| auth.revoke_role(batch, request))
        }
        Body::RoleAdd(request) => {
            auth::change(context, |auth, batch| auth.add_role(batch, &request.name))
        }
        Body::RoleDelete(request) => auth::change(context, |auth, batch| {
            auth.delete_role(batch, &request.role)
        }),
        Body::RoleGrantPermission(request) => {
            auth::change(context, |auth, batch| auth.grant_permission(batch, request))
        }
        Body::RoleRevokePermission(request) => auth::change(context, |auth, batch| {
            auth.revoke_permission(batch, request)
        }),
    }
}
