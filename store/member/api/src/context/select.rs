//! Selects the store of a client: by the certificate of its connection, or by a header that only root may send.

use std::sync::Arc;

use http::{Extensions, HeaderMap, HeaderName};
use mainstay_admission::{Owner, Share};
use mainstay_apply::{DEFAULT_STORE_NAME, FormerStore, Tenant, Tenants};
use mainstay_logins::credentials::Credentials;
use mainstay_mvcc::Format;
use tonic::Status;

use super::shared::{StoreParts, event_bytes};
use super::{Context, ResponseLimits};
use crate::error::Error;
use crate::metadata::RequestMetadata;
use crate::rights::{Rpc, Scope};

/// With this header, root of the default store reads another store, or frees its space. It has the name of the store,
/// and may have `#` and its id after that.
pub const STORE_HEADER: HeaderName = HeaderName::from_static("mainstay-store");

impl Context {
    /// The context for a connection with this verified certificate. `self` must be that of the default store.
    pub fn of_client(self: &Arc<Self>, common_name: &str) -> Arc<Context> {
        let tenants = self.applied_state.tenants();
        let tenant = tenants.of_client(common_name).clone();
        if tenant.is_default() {
            return self.of_default_client(&tenants, common_name);
        }
        let mut stores = self.stores.lock();
        if !stores.contains_key(&tenant.id) {
            stores.retain(|id, _| tenants.get(*id).is_some());
        }
        let owner = Owner::Store(tenant.id);
        let create = || StoreParts {
            share: Arc::new(Share {
                charged_apply_work: tenant.work().into(),
                ..Share::default()
            }),
            logins: Arc::new(self.logins.of_store(&tenant)),
            budget: self
                .budget
                .of_store(owner, tenant.span(), event_bytes(&tenant)),
        };
        let StoreParts {
            share,
            logins,
            budget,
        } = stores.entry(tenant.id).or_insert_with(create).clone();
        Arc::new(Context {
            shared: self.shared.clone(),
            tenant,
            logins,
            response_limits: ResponseLimits::new(budget.responses.clone()),
            budget,
            share: Some(share),
            is_visit: false,
            former: None,
        })
    }

    fn of_default_client(self: &Arc<Self>, tenants: &Tenants, common_name: &str) -> Arc<Context> {
        if tenants.format == Format::First {
            return self.clone();
        }
        let former = tenants.former_store(common_name).unwrap_or_else(|error| {
            tracing::error!(%error, "cannot read whether a client has had a store");
            Some(FormerStore::Moved)
        });
        Arc::new(Context {
            former: former.map(|store| (common_name.into(), store)),
            ..Context::clone(self)
        })
    }

    /// False if the certificate selects another store, or has done so.
    pub fn is_host(&self) -> bool {
        self.tenant.is_default() && self.former_store().is_none()
    }

    fn former_store(&self) -> Option<FormerStore> {
        let (name, store) = self.former.as_ref()?;
        self.logins
            .registry()
            .user(name)
            .is_none()
            .then_some(*store)
    }

    /// Why this client gets no keys, leases or users here. The client of a deleted store reaches the default store only as a
    /// user with its name.
    pub fn refusal(&self) -> Option<Error> {
        match self.former_store() {
            _ if self.tenant.is_standby() => Some(Error::Standby),
            Some(FormerStore::Moved) => Some(Error::Standby),
            Some(FormerStore::Served) => Some(Error::PermissionDenied),
            None => None,
        }
    }

    /// Returns when this common name selects another store than that of this context.
    pub async fn wait_until_moved(&self, common_name: &str) {
        let has_moved = |tenants: &Tenants| tenants.of_client(common_name).id != self.tenant.id;
        self.applied_state.wait_for_tenants(has_moved).await;
    }

    /// The context for a request with [`STORE_HEADER`]. Its users are those of the default store.
    pub async fn visit(
        self: &Arc<Self>,
        rpc: &Rpc,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Result<Arc<Context>, Status> {
        match rpc.scope {
            _ if !self.tenant.is_default() => return Err(Error::PermissionDenied.into()),
            Scope::Anywhere => return Ok(self.clone()),
            Scope::Store | Scope::Cluster => return Err(Error::NotInOtherStore.into()),
            Scope::StoreOrRoot => {}
        }
        let metadata = RequestMetadata::new(
            false,
            Credentials::from_request(headers, extensions),
            Default::default(),
        );
        let permit = self.permit(&metadata, |check| check.root()).await?;
        let name = headers
            .get(STORE_HEADER)
            .and_then(|name| name.to_str().ok());
        let (name, id) = match name.unwrap_or_default().split_once('#') {
            Some((name, id)) => (name, Some(id)),
            None => (name.unwrap_or_default(), None),
        };
        let tenant = self.find_store(name).await?;
        if id.is_some_and(|id| id.parse() != Ok(tenant.id.0)) {
            return Err(Error::OtherStore.into());
        }
        self.ensure_auth_unchanged(permit)?;
        Ok(self.visiting(tenant))
    }

    /// The context in which root of the default store reads this store.
    pub fn visiting(&self, tenant: Arc<Tenant>) -> Arc<Context> {
        Arc::new(Context {
            tenant,
            is_visit: true,
            ..self.clone()
        })
    }

    pub async fn find_store(&self, name: &str) -> Result<Arc<Tenant>, Status> {
        if name == DEFAULT_STORE_NAME {
            return Ok(self.tenant.clone());
        }
        let find = || self.applied_state.tenants().named(name).cloned();
        if let Some(tenant) = find() {
            return Ok(tenant);
        }
        // Another member may have created it a moment ago.
        self.admin_barrier().await?;
        Ok(find().ok_or(Error::StoreNotFound)?)
    }
}
