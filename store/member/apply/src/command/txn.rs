//! Txn: evaluates the compares, then executes one of two lists of operations in one revision. If an
//! operation is refused, nothing is written.

use mainstay_mvcc::Mutation;
use mainstay_proto::etcdserverpb::{
    PutRequest, RangeRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp, TxnRequest,
    TxnResponse, request_op::Request, response_op::Response,
};

use super::{
    compare::Branch,
    context::{Attachment, Context, attach_all, header},
    put::{self, check_lease},
    read::{check_revision, range_response},
    response_reads::ResponseReads,
};
use crate::{ApplyError, Outcome, error::Failure};

pub(crate) fn apply(
    context: &mut Context<'_, '_, '_>,
    request: &TxnRequest,
) -> Result<Outcome, Failure> {
    let branch = Branch::choose(context.batch, request)?;
    check(context, branch.ops(request), &branch)?;
    let mut attachments = Vec::new();
    let mut mutation = context.batch.mutate();
    // If an operation fails after this line, `mutation` is dropped, which discards all writes.
    let responses = execute(
        &mut mutation,
        &mut attachments,
        branch.ops(request),
        &branch,
        &mut context.reads,
    )?;
    let revision = mutation.finish();
    attach_all(context.leases, attachments);
    let succeeded = branch.succeeded;
    Ok(Outcome::Txn(TxnResponse {
        header: header(revision),
        succeeded,
        responses,
    }))
}

/// Checks all operations before anything is written. So the checks see only the state before the
/// txn. For example, if the txn will create revision 5, a range at revision 5 is refused as a future
/// revision, even if the range follows a put.
fn check(
    context: &Context<'_, '_, '_>,
    list: &[RequestOp],
    branch: &Branch,
) -> Result<(), Failure> {
    let mut nested = branch.nested.iter();
    for op in list {
        match op.request.as_ref().ok_or(ApplyError::KeyNotFound)? {
            Request::RequestRange(range) => check_range(context, range)?,
            Request::RequestPut(put) => check_put(context, put)?,
            Request::RequestDeleteRange(_) => {}
            Request::RequestTxn(inner) => {
                if let Some(branch) = nested.next() {
                    check(context, branch.ops(inner), branch)?;
                }
            }
        }
    }
    Ok(())
}

fn check_range(context: &Context<'_, '_, '_>, range: &RangeRequest) -> Result<(), ApplyError> {
    let (revision, compacted) = (context.batch.revision(), context.batch.compact_revision());
    check_revision(range.revision, revision, compacted)
}

fn check_put(context: &Context<'_, '_, '_>, put: &PutRequest) -> Result<(), ApplyError> {
    check_lease(context.leases, put)?;
    let needs_existing_key = put.ignore_value || put.ignore_lease;
    if needs_existing_key && context.batch.key_meta(&put.key).is_none() {
        return Err(ApplyError::KeyNotFound);
    }
    Ok(())
}

fn execute(
    mutation: &mut Mutation<'_>,
    attachments: &mut Vec<Attachment>,
    list: &[RequestOp],
    branch: &Branch,
    reads: &mut ResponseReads,
) -> Result<Vec<ResponseOp>, Failure> {
    let mut nested = branch.nested.iter();
    let mut responses = Vec::with_capacity(list.len());
    for op in list {
        let response = match op.request.as_ref().ok_or(ApplyError::KeyNotFound)? {
            Request::RequestRange(request) => {
                // `check` has found all errors that a range can have.
                let mut response = match reads.needs_range(mutation, request) {
                    true => range_response(mutation.range(request)?),
                    false => RangeResponse::default(),
                };
                response.header = header(mutation.current_revision());
                Response::ResponseRange(response)
            }
            Request::RequestPut(request) => {
                Response::ResponsePut(put::execute(mutation, attachments, request, reads)?)
            }
            Request::RequestDeleteRange(request) => {
                let response = super::delete::execute(mutation, attachments, request, reads)?;
                Response::ResponseDeleteRange(response)
            }
            Request::RequestTxn(inner) => {
                let branch = nested.next().ok_or(ApplyError::KeyNotFound)?;
                let responses = execute(mutation, attachments, branch.ops(inner), branch, reads)?;
                Response::ResponseTxn(nested_response(branch, responses))
            }
        };
        responses.push(ResponseOp {
            response: Some(response),
        });
    }
    Ok(responses)
}

/// The header of a nested txn is present but empty, as in etcd.
pub(crate) fn nested_response(branch: &Branch, responses: Vec<ResponseOp>) -> TxnResponse {
    let header = Some(ResponseHeader::default());
    TxnResponse {
        header,
        succeeded: branch.succeeded,
        responses,
    }
}
