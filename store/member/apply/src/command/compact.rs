//! Compaction: makes revisions below the given one unreadable. The store frees the space later, in
//! the background.

use mainstay_proto::etcdserverpb::CompactionRequest;

use super::context::Context;
use crate::{Outcome, error::Failure};

pub(crate) fn apply(
    context: &mut Context<'_, '_, '_>,
    request: &CompactionRequest,
) -> Result<Outcome, Failure> {
    context.batch.compact(request.revision)?;
    Ok(Outcome::Compact {
        revision: context.batch.revision(),
    })
}
