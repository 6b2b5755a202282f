//! What a request works with: the store of its client, and through `Deref` what all stores share.

mod division;
mod reads;
mod response_memory;
mod select;
mod shared;
mod stop;
mod strangers;
mod turns;
mod writes;

use std::io;
use std::ops::Deref;
use std::sync::Arc;

use mainstay_apply::{FormerStore, Outcome, PermissionCheck, Tenant};
use mainstay_auth::{Caller, Error as AuthError, Registry};
use mainstay_mvcc::Store;
use mainstay_proto::{entry::command::Body, etcdserverpb::ResponseHeader};
use mainstay_raft::{ReadError, Refusal, WriteError};
use tonic::Status;

pub use self::response_memory::{Attempt, Reserved, ResponseLimits, ResponseMemory};
pub use self::select::STORE_HEADER;
pub use self::shared::{ContextParts, Feature, Shared};
pub use self::turns::OpenCall;
use mainstay_admission::Share;
use mainstay_logins::Logins;
use mainstay_wire::budget::{Budget, RequestGrant};

use crate::audit::{AuditedWrite, Scope};
use crate::error::Error;
use crate::header;
use crate::metadata::RequestMetadata;

/// The etcd version that this server reports. Kubernetes uses it to decide which features to
/// enable.
pub const SERVER_VERSION: &str = "3.7.5";
/// The cluster version once it is decided.
pub const CLUSTER_VERSION: &str = "3.7.0";
/// The storage version before a cluster version is decided.
pub const STORAGE_VERSION: &str = "3.7.0";

#[derive(Clone)]
pub struct Context {
    shared: Arc<Shared>,
    pub tenant: Arc<Tenant>,
    pub logins: Arc<Logins>,
    /// Limits the memory of requests and of unread responses.
    pub(crate) budget: Arc<Budget>,
    pub(crate) response_limits: ResponseLimits,
    /// `None` for the clients of the default store.
    pub(crate) share: Option<Arc<Share>>,
    /// Whether root of the default store has chosen the store with a header.
    pub(crate) is_visit: bool,
    /// The common name of a connection whose store was deleted.
    former: Option<(Arc<str>, FormerStore)>,
}

impl Deref for Context {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

/// Shows that a read was permitted. Contains the auth revision at which the permission was checked,
/// or `None` while authentication is off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Permit(Option<u64>);

impl Permit {
    fn of(registry: &Registry) -> Permit {
        Permit(registry.is_enabled().then(|| registry.revision()))
    }
}

impl Context {
    /// The context of the default store.
    ///
    /// # Errors
    /// If the threads for large reads cannot be created.
    pub fn new(parts: ContextParts) -> io::Result<Arc<Context>> {
        let (applied_state, settings) = (parts.applied_state.clone(), parts.logins.clone());
        let shared = Shared::new(parts)?;
        let event_bytes = shared::event_bytes(applied_state.default_tenant());
        let budget = Budget::of_host(shared.refusals.clone(), &shared.limits.memory, event_bytes);
        Ok(Arc::new(Context {
            response_limits: ResponseLimits::new(budget.responses.clone()),
            budget,
            tenant: applied_state.default_tenant().clone(),
            logins: Arc::new(Logins::new(applied_state, settings)),
            shared,
            share: None,
            is_visit: false,
            former: None,
        }))
    }

    /// The context of a call whose request holds memory in transit.
    pub(crate) fn with_request(&self, request: RequestGrant) -> Arc<Context> {
        let mut context = self.clone();
        context.response_limits.request = Some(request);
        Arc::new(context)
    }

    pub(crate) fn audit_scope(&self) -> Scope<'_> {
        Scope {
            tenant: &self.tenant,
            logins: &self.logins,
            is_visit: self.is_visit,
        }
    }

    /// The bytes that count for the quota, and the quota. For the default store, both are those of the whole cluster.
    pub fn size_and_quota(&self) -> (i64, i64) {
        self.size_and_quota_of(&self.tenant)
    }

    pub fn size_and_quota_of(&self, tenant: &Tenant) -> (i64, i64) {
        match tenant.is_default() {
            true => (
                self.applied_state.tenants().logical_bytes(),
                self.quota_bytes,
            ),
            false => (
                tenant.store().logical_bytes(),
                tenant.settings().quota_bytes,
            ),
        }
    }

    /// The current store. Do not keep it: a snapshot from the leader replaces it.
    pub fn store(&self) -> Store {
        self.tenant.store()
    }

    /// A response header with the current revision of the store.
    pub fn header(&self) -> ResponseHeader {
        header::at(&self.node, self.store().revision())
    }

    /// Verifies the credentials of a request and returns its user.
    pub async fn identify(&self, metadata: &RequestMetadata) -> Result<Caller, Error> {
        let deadline = self.deadline();
        Ok(self
            .logins
            .identify(&metadata.credentials, deadline)
            .await?)
    }

    /// Checks whether the user of a request can read. After reading, call
    /// [`Context::ensure_auth_unchanged`] before you return the data.
    pub async fn permit(
        &self,
        metadata: &RequestMetadata,
        require: impl FnOnce(&PermissionCheck<'_>) -> Result<(), AuthError>,
    ) -> Result<Permit, Status> {
        if !self.logins.registry().is_enabled() {
            return Ok(Permit(None));
        }
        let credentials = &metadata.credentials;
        let identified = self
            .logins
            .identify_with_registry(credentials, self.deadline());
        let (caller, registry) = identified.await.map_err(Error::from)?;
        let check = PermissionCheck {
            registry: &registry,
            caller: &caller,
            leases: &self.tenant.leases,
        };
        require(&check).map_err(Error::from)?;
        Ok(Permit::of(&registry))
    }

    /// Fails if users or roles have changed since the permission was checked, or if authentication was
    /// enabled or disabled. Otherwise a user could read data that was written after the user had lost the
    /// permission.
    pub fn ensure_auth_unchanged(&self, permit: Permit) -> Result<(), Error> {
        match Permit::of(&self.logins.registry()) == permit {
            true => Ok(()),
            false => Err(Error::AuthOldRevision),
        }
    }

    /// Proposes a command and waits until it is applied on this member. The permissions are checked
    /// when the command is applied. `encoded_bytes` is the size of the request of the client.
    pub async fn propose(
        &self,
        metadata: &RequestMetadata,
        body: Body,
        encoded_bytes: usize,
    ) -> Result<Outcome, Status> {
        let caller = self.identify_writer(metadata).await?;
        let audited = self.audit.as_deref().and_then(|log| {
            AuditedWrite::begin(
                log,
                self.audit_scope(),
                &metadata.credentials,
                &caller,
                &body,
            )
        });
        let result = self.propose_as(caller, metadata, body, encoded_bytes).await;
        if let Some(mut audited) = audited {
            audited.end(&result);
        }
        result
    }

    /// Waits for the memory of the response to a write, which is estimated at this many bytes.
    pub async fn reserve_response(&self, bytes: usize) -> Reserved<()> {
        match bytes {
            0 => ().into(),
            // Boxed. Otherwise the future of every write would be larger.
            _ => Box::pin(self.response_limits.reserve(bytes)).await,
        }
    }

    async fn propose_as(
        &self,
        mut caller: Caller,
        metadata: &RequestMetadata,
        body: Body,
        encoded_bytes: usize,
    ) -> Result<Outcome, Status> {
        if self.is_visit {
            // The store does not know the users of the default store.
            let _ = Box::pin(self.permit(metadata, |check| check.root())).await?;
            caller = Caller::Member;
        }
        if self.limits.exceeds_request_bytes(encoded_bytes) {
            return Err(Error::RequestTooLarge.into());
        }
        metadata.add_event("Send raft proposal");
        if let Some(turns) = self.turns() {
            return Box::pin(self.propose_in_turn(turns, &metadata.writes, caller, body)).await;
        }
        let body = match mainstay_apply::may_write_much(&body) {
            true => Box::pin(self.check_txn_fits(body)).await?,
            false => body,
        };
        let outcome = self
            .node
            .propose_for(self.tenant.id, caller, body, self.deadline());
        let outcome = metadata.writes.track(outcome).await;
        if matches!(
            outcome,
            Ok(_) | Err(WriteError::NotApplied(Refusal::Apply(_)))
        ) {
            metadata.add_event("Receive raft result");
        }
        Ok(outcome.map_err(Error::from)?)
    }

    /// Waits until a read of the local store sees every write that was confirmed before this call.
    pub async fn read_barrier(&self) -> Result<(), Status> {
        self.admin_barrier().await?;
        // The store may have moved, and taken writes elsewhere.
        self.ensure_not_standby()
    }

    /// Like [`Context::read_barrier`], for a call that a standby serves too.
    pub async fn admin_barrier(&self) -> Result<(), Status> {
        self.admin_barrier_with(Error::from).await
    }

    /// Like [`Context::admin_barrier`], for a write that is not proposed yet.
    pub async fn barrier_before_write(&self) -> Result<(), Status> {
        let translate = |error| match error {
            ReadError::Timeout | ReadError::Stopped => Error::TryAnotherMember,
            ReadError::TooManyRequests => Error::TooManyRequests,
        };
        self.admin_barrier_with(translate).await
    }

    /// Like [`Context::admin_barrier`], for a service that has its own errors.
    pub async fn admin_barrier_with(
        &self,
        translate: impl FnOnce(ReadError) -> Error,
    ) -> Result<(), Status> {
        let result = self.node.read_barrier(self.deadline()).await;
        result.map_err(|error| {
            self.metrics.read_indexes_failed.inc();
            translate(error)
        })?;
        self.ensure_store_exists()
    }

    /// Only a visit of root can read a standby.
    pub fn ensure_not_standby(&self) -> Result<(), Status> {
        match self.tenant.is_standby() && !self.is_visit {
            true => Err(Error::Standby.into()),
            false => Ok(()),
        }
    }

    /// After a restore, the store that was replaced no longer has the newest data.
    pub fn ensure_store_exists(&self) -> Result<(), Status> {
        match self.tenant.is_deleted() {
            true => Err(Error::StoreDeleted.into()),
            false => Ok(()),
        }
    }
}
