//! LeaseGrant and LeaseRevoke.

use std::convert::Infallible;
use std::sync::OnceLock;

use mainstay_auth::Caller;
use mainstay_lease::LeaseUpdate;
use mainstay_proto::{
    entry::LeaseRevoke,
    etcdserverpb::{LeaseGrantRequest, LeaseGrantResponse},
};

use super::context::{Context, header};
use crate::{Outcome, Tenant, describe::Text, error::Failure};

type Listener = Box<dyn Fn(&EndedLease<'_>) + Send + Sync>;

/// Like the log, it belongs to the process.
static LISTENER: OnceLock<Listener> = OnceLock::new();

/// A lease whose end has deleted keys. Only apply knows these, and their revision.
pub struct EndedLease<'a> {
    pub tenant: &'a Tenant,
    pub id: i64,
    pub has_expired: bool,
    pub user: Option<&'a str>,
    pub revision: i64,
    pub keys: usize,
    /// Escaped.
    pub first_keys: Vec<String>,
}

impl<'a> EndedLease<'a> {
    pub const KEYS_MAX: usize = 128;

    pub(crate) fn before(
        leases: &LeaseUpdate<'_>,
        tenant: &'a Tenant,
        caller: &'a Caller,
        request: &LeaseRevoke,
    ) -> EndedLease<'a> {
        let wanted = LISTENER.get().map_or(1, |_| EndedLease::KEYS_MAX);
        let mut first_keys = Vec::new();
        let mut keys = 0;
        let Ok(()) = leases.try_for_each_key::<Infallible>(request.id, |key| {
            keys += 1;
            first_keys.extend((keys <= wanted).then(|| Text(key).to_string()));
            Ok(())
        });
        EndedLease {
            tenant,
            id: request.id,
            has_expired: request.expired_in_term != 0,
            user: caller.name(),
            revision: 0,
            keys,
            first_keys,
        }
    }

    pub(crate) fn report(self, revision: i64) {
        if let Some(first_key) = self.first_keys.first().filter(|_| self.has_expired) {
            tracing::info!(
                store = self.tenant.name(),
                lease = format_args!("{:x}", self.id),
                revision,
                keys = self.keys,
                first_key,
                "an expired lease has deleted its keys"
            );
        }
        if let Some(listener) = LISTENER.get().filter(|_| self.keys > 0) {
            listener(&EndedLease { revision, ..self });
        }
    }

    /// Only the first call counts.
    pub fn listen(listener: impl Fn(&EndedLease<'_>) + Send + Sync + 'static) {
        LISTENER.get_or_init(|| Box::new(listener));
    }
}

pub(crate) fn grant(
    context: &mut Context<'_, '_, '_>,
    request: &LeaseGrantRequest,
) -> Result<Outcome, Failure> {
    let ttl = context
        .leases
        .grant(context.batch, request.id, request.ttl)?;
    let (id, error) = (request.id, String::new());
    let header = header(context.batch.revision());
    Ok(Outcome::LeaseGrant(LeaseGrantResponse {
        header,
        id,
        ttl,
        error,
    }))
}

/// Revokes a lease. If a leader proposed the command because the lease expired, the command is valid
/// only in the term of that leader: a later leader may have renewed the lease.
pub(crate) fn revoke(
    context: &mut Context<'_, '_, '_>,
    tenant: &Tenant,
    caller: &Caller,
    request: &LeaseRevoke,
) -> Result<Outcome, Failure> {
    if request.expired_in_term != 0 && request.expired_in_term != context.term {
        return Ok(Outcome::Done);
    }
    let ended = EndedLease::before(context.leases, tenant, caller, request);
    let revision = context.leases.revoke(context.batch, request.id)?;
    ended.report(revision);
    Ok(Outcome::LeaseRevoke { revision })
}
