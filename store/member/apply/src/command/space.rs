//! Refuses the commands that exceed a quota, or that active alarms forbid.

use mainstay_ids::StoreId;
use mainstay_proto::{entry::command::Body, etcdserverpb::AlarmType};

use super::context::Context;
use crate::{ApplyError, Quota, cost, error::Failure, state::writers::Writers};

/// What limits the commands of one store, apart from its own alarms.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Space {
    /// The logical bytes of all other stores.
    pub bytes_of_others: i64,
    /// `None` for the default store, whose quota and alarms are those of the cluster.
    own_quota: Option<Quota>,
    is_cluster_full: bool,
    is_cluster_corrupt: bool,
}

impl Space {
    /// The caller must subtract the bytes of this store from `bytes_of_others`.
    pub(crate) fn of(writers: &Writers, store: StoreId) -> Space {
        let other = writers.others.get(&store);
        let is_active = |alarm| other.is_some() && writers.default.alarms.is_active(alarm);
        Space {
            bytes_of_others: writers.bytes,
            own_quota: other.map(|other| Quota::new(other.tenant.settings().quota_bytes)),
            is_cluster_full: is_active(AlarmType::Nospace),
            is_cluster_corrupt: is_active(AlarmType::Corrupt),
        }
    }

    /// Whether a standby of this size can grow.
    pub(crate) fn allows_standby(self, of_cluster: Quota, bytes: i64) -> bool {
        let total = bytes.saturating_add(self.bytes_of_others);
        match self.own_quota {
            Some(own) => {
                own.allows(bytes) && !self.is_cluster_full && total < of_cluster.for_standbys()
            }
            None => of_cluster.allows(total),
        }
    }

    /// Refuses a command that an active alarm forbids or that would exceed the quota. If the command
    /// would exceed the quota, this also raises a NOSPACE alarm for the member that received the
    /// request. The alarm stays active until it is disarmed, even if space is freed. A store that has space
    /// of its own gets no alarm when the cluster is full.
    pub(crate) fn admit(
        self,
        of_cluster: Quota,
        context: &mut Context<'_, '_, '_>,
        body: &Body,
    ) -> Result<(), Failure> {
        let is_corrupt = || self.is_cluster_corrupt || context.alarms.is_active(AlarmType::Corrupt);
        if is_forbidden_by_corrupt(body) && is_corrupt() {
            return Err(ApplyError::Corrupt.into());
        }
        let cost = cost(body);
        if cost == 0 {
            return Ok(());
        }
        if self.is_cluster_full || context.alarms.is_active(AlarmType::Nospace) {
            return Err(ApplyError::NoSpace.into());
        }
        let bytes = context.batch.logical_bytes().saturating_add(cost);
        let fits_cluster = of_cluster.allows(bytes.saturating_add(self.bytes_of_others));
        if self
            .own_quota
            .map_or(fits_cluster, |quota| quota.allows(bytes))
        {
            return fits_cluster.then_some(()).ok_or(ApplyError::NoSpace.into());
        }
        context
            .alarms
            .raise(context.batch, AlarmType::Nospace as i32, context.proposer)?;
        Err(ApplyError::NoSpace.into())
    }
}

/// Whether an active CORRUPT alarm forbids the command. It forbids all changes of keys and leases.
fn is_forbidden_by_corrupt(body: &Body) -> bool {
    match body {
        Body::Put(_)
        | Body::DeleteRange(_)
        | Body::Txn(_)
        | Body::Compact(_)
        | Body::LeaseGrant(_)
        | Body::Replay(_)
        | Body::LeaseRevoke(_) => true,
        Body::Alarm(_)
        | Body::Stamp(_)
        | Body::StoreChange(_)
        | Body::Publish(_)
        | Body::ClusterVersion(_)
        | Body::Downgrade(_)
        | Body::Authenticate(_)
        | Body::AuthEnable(_)
        | Body::AuthDisable(_)
        | Body::UserAdd(_)
        | Body::UserChangePassword(_)
        | Body::UserDelete(_)
        | Body::UserGrantRole(_)
        | Body::UserRevokeRole(_)
        | Body::RoleAdd(_)
        | Body::RoleDelete(_)
        | Body::RoleGrantPermission(_)
        | Body::RoleRevokePermission(_) => false,
    }
}
