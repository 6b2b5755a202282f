//! Remembers that a store is the source of a move, so that the operator does not delete it.
//!
//! The time is the number of a stamp in that store. Archivers put their stamps only into the default store.

use mainstay_apply::{Tenant, rows};
use mainstay_auth::Caller;
use mainstay_proto::admin::Stamp;
use mainstay_proto::entry::command::Body;
use prost::Message;

use super::now_millis;
use crate::context::Context;
use crate::error::Error;

const MEMORY_MILLIS: u64 = 3_600_000;

pub async fn record(context: &Context, tenant: &Tenant) -> Result<(), Error> {
    if !tenant.is_default() {
        let stamp = Body::Stamp(Stamp {
            id: 0,
            number: now_millis(),
        });
        context
            .node
            .propose_for(tenant.id, Caller::Member, stamp, context.deadline())
            .await?;
    }
    Ok(())
}

/// Also true if the row cannot be read.
pub fn is_followed(tenant: &Tenant) -> bool {
    if tenant.is_default() {
        return false;
    }
    match tenant
        .store()
        .meta(&rows::stamp(&Stamp::default()).0)
        .map(|row| row.map(Stamp::decode))
    {
        Ok(None) => false,
        Ok(Some(Ok(stamp))) => now_millis().saturating_sub(stamp.number) < MEMORY_MILLIS,
        Ok(Some(Err(_))) | Err(_) => true,
    }
}
