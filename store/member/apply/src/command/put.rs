//! Put: writes one key.

use bytes::Bytes;
use mainstay_lease::LeaseUpdate;
use mainstay_mvcc::Mutation;
use mainstay_proto::{
    etcdserverpb::{PutRequest, PutResponse},
    mvccpb::KeyValue,
};

use super::{
    context::{Attachment, Context, attach_all, header},
    response_reads::ResponseReads,
};
use crate::{ApplyError, Outcome, error::Failure};

pub(crate) fn apply(
    context: &mut Context<'_, '_, '_>,
    request: &PutRequest,
) -> Result<Outcome, Failure> {
    check_lease(context.leases, request)?;
    let mut attachments = Vec::new();
    let mut mutation = context.batch.mutate();
    let response = execute(&mut mutation, &mut attachments, request, &mut context.reads)?;
    mutation.finish();
    attach_all(context.leases, attachments);
    Ok(Outcome::Put(response))
}

/// Refuses a lease that does not exist. Called before anything is written.
pub(crate) fn check_lease(
    leases: &LeaseUpdate<'_>,
    request: &PutRequest,
) -> Result<(), ApplyError> {
    if request.lease != 0 && !leases.exists(request.lease) {
        return Err(ApplyError::LeaseNotFound);
    }
    Ok(())
}

/// Executes a put, which is either a request of its own or an operation of a txn. Refuses `ignore_value`
/// and `ignore_lease` for a key that does not exist; the caller must then drop the mutation.
pub(crate) fn execute(
    mutation: &mut Mutation<'_>,
    attachments: &mut Vec<Attachment>,
    request: &PutRequest,
    reads: &mut ResponseReads,
) -> Result<PutResponse, Failure> {
    let wants_prev = reads.needs_previous(mutation, (&request.key, &Bytes::new()), request.prev_kv);
    let (mut value, mut lease) = (request.value.clone(), request.lease);
    if request.ignore_value {
        value = current_value(mutation, &request.key)?;
    }
    if request.ignore_lease {
        lease = mutation
            .key_meta(&request.key)
            .ok_or(ApplyError::KeyNotFound)?
            .lease;
    }
    let prev = mutation.put(&request.key, value, lease, wants_prev)?;
    let old_lease = prev.as_ref().map_or(0, |kv| kv.lease);
    if old_lease != lease {
        attachments.push(Attachment {
            key: request.key.clone(),
            from: old_lease,
            to: lease,
        });
    }
    let prev_kv = prev.filter(|_| wants_prev);
    Ok(PutResponse {
        header: header(mutation.current_revision()),
        prev_kv,
    })
}

fn current_value(mutation: &Mutation<'_>, key: &[u8]) -> Result<Bytes, Failure> {
    let KeyValue { value, .. } = mutation.get(key)?.ok_or(ApplyError::KeyNotFound)?;
    Ok(value)
}
