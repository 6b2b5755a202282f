//! The permissions that each request needs. The operations in both branches of a txn, and in nested
//! txns, are checked with the same functions.
//!
//! A member checks each command when it applies the log entry. It uses the users and roles that exist at
//! that entry, so every member gets the same result. It checks permissions before it checks alarms. The API
//! uses the same functions for reads. A read has no log entry, so the API's check is the final one.

use mainstay_auth::{Access, Caller, Error, Registry};
use mainstay_lease::Leases;
use mainstay_proto::{
    entry::command::Body,
    etcdserverpb::{
        AlarmRequest, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
        alarm_request::AlarmAction, request_op::Request,
    },
};

/// The keys attached to leases.
pub trait LeaseKeys {
    /// Calls `check` for each key of a lease until a call fails. Does nothing if the lease does not
    /// exist.
    fn check_each_key(
        &self,
        id: i64,
        check: &mut dyn FnMut(&[u8]) -> Result<(), Error>,
    ) -> Result<(), Error>;
}

impl LeaseKeys for Leases {
    fn check_each_key(
        &self,
        id: i64,
        check: &mut dyn FnMut(&[u8]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.try_for_each_key(id, check)
    }
}

/// Checks the permissions of a caller. Each method returns an error if the caller is not allowed
/// to send the request.
#[derive(Clone, Copy)]
pub struct PermissionCheck<'a> {
    pub registry: &'a Registry,
    pub caller: &'a Caller,
    pub leases: &'a dyn LeaseKeys,
}

impl PermissionCheck<'_> {
    /// Checks a command. Every kind is listed, so a new kind of command does not compile without a
    /// rule.
    pub(crate) fn command(&self, body: &Body) -> Result<(), Error> {
        if !self.registry.is_enabled() {
            return Ok(());
        }
        match body {
            Body::Put(request) => self.put(request),
            Body::DeleteRange(request) => self.delete(request),
            Body::Txn(request) => self.txn(request),
            Body::LeaseGrant(_) => self.authenticated(),
            Body::LeaseRevoke(request) => {
                self.authenticated()?;
                self.lease(request.id, Access::Write)
            }
            Body::Alarm(request) => self.alarm(request),
            // The API has already verified the password. The other checks of a login run when the command is applied.
            Body::Authenticate(_) => Ok(()),
            // Only members propose these commands, and never for a client of this store.
            Body::Publish(_) | Body::ClusterVersion(_) | Body::Stamp(_) | Body::Replay(_) => {
                match self.caller {
                    Caller::Member => Ok(()),
                    _ => Err(Error::Denied),
                }
            }
            Body::Compact(_)
            | Body::Downgrade(_)
            | Body::StoreChange(_)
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
            | Body::RoleRevokePermission(_) => self.root(),
        }
    }

    /// Any valid credentials are enough.
    pub fn authenticated(&self) -> Result<(), Error> {
        self.registry.check_authenticated(self.caller)
    }

    pub fn root(&self) -> Result<(), Error> {
        self.registry.check_root(self.caller)
    }

    /// Every authenticated caller may list alarms; only root may change them.
    pub fn alarm(&self, request: &AlarmRequest) -> Result<(), Error> {
        match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Get) => self.authenticated(),
            _ => self.root(),
        }
    }

    pub fn range(&self, request: &RangeRequest) -> Result<(), Error> {
        self.keys(Access::Read, &request.key, &request.range_end)
    }

    /// To attach a key to a lease, the caller needs write permission for all keys that are already
    /// attached to the lease.
    pub fn put(&self, request: &PutRequest) -> Result<(), Error> {
        self.keys(Access::Write, &request.key, b"")?;
        self.lease(request.lease, Access::Write)?;
        if request.prev_kv {
            self.keys(Access::Read, &request.key, b"")?;
        }
        Ok(())
    }

    pub fn delete(&self, request: &DeleteRangeRequest) -> Result<(), Error> {
        self.keys(Access::Write, &request.key, &request.range_end)?;
        if request.prev_kv {
            self.keys(Access::Read, &request.key, &request.range_end)?;
        }
        Ok(())
    }

    /// Checks both branches, also the one that is not taken: a refusal must not reveal the result
    /// of the compares.
    pub fn txn(&self, request: &TxnRequest) -> Result<(), Error> {
        // Even an empty txn needs credentials.
        self.authenticated()?;
        for compare in &request.compare {
            self.keys(Access::Read, &compare.key, &compare.range_end)?;
        }
        let mut ops = request.success.iter().chain(&request.failure);
        ops.try_for_each(|op| self.op(op))
    }

    fn op(&self, op: &RequestOp) -> Result<(), Error> {
        match &op.request {
            Some(Request::RequestRange(request)) => self.range(request),
            Some(Request::RequestPut(request)) => self.put(request),
            Some(Request::RequestDeleteRange(request)) => self.delete(request),
            Some(Request::RequestTxn(request)) => self.txn(request),
            // An empty operation is refused later.
            None => Ok(()),
        }
    }

    /// Checks every key attached to the lease. Succeeds if the lease does not exist.
    pub fn lease(&self, id: i64, access: Access) -> Result<(), Error> {
        if id == 0 || self.root().is_ok() {
            return Ok(());
        }
        self.leases
            .check_each_key(id, &mut |key| self.keys(access, key, b""))
    }

    pub fn keys(&self, access: Access, key: &[u8], range_end: &[u8]) -> Result<(), Error> {
        self.registry
            .check_access(self.caller, access, key, range_end)
    }
}
