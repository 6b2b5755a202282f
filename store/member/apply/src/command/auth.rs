//! Commands for users, roles and logins.

use mainstay_auth::{AuthUpdate, Error};
use mainstay_mvcc::Batch;
use mainstay_proto::entry::Authenticate;

use super::context::Context;
use crate::{Outcome, error::Failure};

pub(crate) fn authenticate(
    context: &mut Context<'_, '_, '_>,
    request: &Authenticate,
) -> Result<Outcome, Failure> {
    context.auth.authenticate(request)?;
    Ok(Outcome::Authenticated {
        index: context.index,
        revision: context.batch.revision(),
    })
}

/// Changes users or roles, or switches authentication on or off.
pub(crate) fn change<'w, 'l>(
    context: &mut Context<'_, 'w, 'l>,
    update: impl FnOnce(&mut AuthUpdate<'l>, &mut Batch<'w>) -> Result<(), Error>,
) -> Result<Outcome, Failure> {
    update(context.auth, context.batch)?;
    Ok(Outcome::Auth {
        revision: context.batch.revision(),
    })
}
