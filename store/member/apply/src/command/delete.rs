//! DeleteRange: deletes the keys of a range in one revision. If the range has no keys, the revision
//! does not change.

use mainstay_mvcc::Mutation;
use mainstay_proto::etcdserverpb::{DeleteRangeRequest, DeleteRangeResponse};

use super::{
    context::{Attachment, Context, attach_all, header},
    response_reads::ResponseReads,
};
use crate::{Outcome, error::Failure};

pub(crate) fn apply(
    context: &mut Context<'_, '_, '_>,
    request: &DeleteRangeRequest,
) -> Result<Outcome, Failure> {
    let mut attachments = Vec::new();
    let mut mutation = context.batch.mutate();
    let response = execute(&mut mutation, &mut attachments, request, &mut context.reads)?;
    mutation.finish();
    attach_all(context.leases, attachments);
    Ok(Outcome::DeleteRange(response))
}

/// Executes a delete, which is either a request of its own or an operation of a txn.
pub(crate) fn execute(
    mutation: &mut Mutation<'_>,
    attachments: &mut Vec<Attachment>,
    request: &DeleteRangeRequest,
    reads: &mut ResponseReads,
) -> Result<DeleteRangeResponse, Failure> {
    let wants_prev = reads.needs_previous(
        mutation,
        (&request.key, &request.range_end),
        request.prev_kv,
    );
    let deleted_kvs = mutation.delete_range(&request.key, &request.range_end, wants_prev)?;
    let leased = deleted_kvs.iter().filter(|kv| kv.lease != 0);
    attachments.extend(leased.map(|kv| Attachment {
        key: kv.key.clone(),
        from: kv.lease,
        to: 0,
    }));
    let deleted = i64::try_from(deleted_kvs.len()).unwrap_or(i64::MAX);
    let prev_kvs = if wants_prev { deleted_kvs } else { Vec::new() };
    Ok(DeleteRangeResponse {
        header: header(mutation.current_revision()),
        deleted,
        prev_kvs,
    })
}
