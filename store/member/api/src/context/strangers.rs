//! Keeps out those who are neither the client of a store nor a user of the default store, while the cluster has stores.
//!
//! Such a certificate may be that of a tenant whom the host has cut off. So it proves nothing: its connection has the limits of
//! unauthenticated clients, and it writes nothing to the log.

use mainstay_auth::Caller;
use mainstay_logins::credentials::Credentials;

use super::{Context, Permit};
use crate::error::Error;
use crate::metadata::RequestMetadata;

impl Context {
    fn has_neighbours(&self) -> bool {
        self.tenant.is_default()
            && !self.is_visit
            && self.applied_state.tenants().others().next().is_some()
    }

    /// `name` is the common name of a certificate.
    pub fn is_stranger(&self, name: &str) -> bool {
        let registry = self.logins.registry();
        registry.is_enabled() && registry.user(name).is_none() && self.has_neighbours()
    }

    pub fn has_only_strange_certificate(&self, credentials: &Credentials) -> bool {
        credentials.token().is_none()
            && credentials
                .certificate_name()
                .is_some_and(|name| self.is_stranger(name))
    }

    /// For calls that any user may make. As in etcd, any certificate is enough in a cluster without stores.
    pub async fn permit_user(&self, metadata: &RequestMetadata) -> Result<Permit, tonic::Status> {
        if self.has_only_strange_certificate(&metadata.credentials) {
            Box::pin(self.identify_writer(metadata)).await?;
        }
        self.permit(metadata, |check| check.authenticated()).await
    }

    /// Like [`Context::identify`], for a write.
    pub(super) async fn identify_writer(
        &self,
        metadata: &RequestMetadata,
    ) -> Result<Caller, tonic::Status> {
        let is_refused = |caller: &Caller| self.is_stranger(caller.name().unwrap_or_default());
        let caller = self.identify(metadata).await?;
        if !is_refused(&caller) {
            return Ok(caller);
        }
        // Another member may have added the user a moment ago.
        Box::pin(self.barrier_before_write()).await?;
        match self.identify(metadata).await? {
            caller if !is_refused(&caller) => Ok(caller),
            Caller::Unauthenticated => Err(Error::UserEmpty.into()),
            _ => Err(Error::PermissionDenied.into()),
        }
    }
}
