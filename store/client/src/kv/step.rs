//! Requests as operations of a transaction, with all their options.

use mainstay_proto::etcdserverpb::request_op::Request;
use mainstay_proto::etcdserverpb::response_op::Response;
use mainstay_proto::etcdserverpb::{RequestOp, ResponseOp};

use super::{Delete, DeleteResponse, Get, GetResponse, OpResponse, Put, PutResponse, Txn};
use crate::error::Error;
use crate::fence::Fence;

/// A request that [`Txn::then_do`] takes. It keeps its namespace, but the client of the outermost transaction sends it.
/// So a write of a lock's or a leader's client is refused in a transaction of another client.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Step {
    Get(Get),
    Put(Put),
    Delete(Delete),
    Txn(Txn),
}

/// The result of [`Txn::nested`], and of each transaction within it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NestedResponse {
    /// True if all conditions were true.
    pub succeeded: bool,
    /// The revision of the store after the outermost transaction.
    pub revision: i64,
    /// One response for each step that was applied.
    pub responses: Vec<StepResponse>,
}

/// The result of one step.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum StepResponse {
    Op(OpResponse),
    Txn(NestedResponse),
}

impl From<Get> for Step {
    fn from(request: Get) -> Step {
        Step::Get(request)
    }
}

impl From<Put> for Step {
    fn from(request: Put) -> Step {
        Step::Put(request)
    }
}

impl From<Delete> for Step {
    fn from(request: Delete) -> Step {
        Step::Delete(request)
    }
}

impl From<Txn> for Step {
    fn from(request: Txn) -> Step {
        Step::Txn(request)
    }
}

impl Step {
    pub(super) fn is_read(&self) -> bool {
        match self {
            Step::Get(_) => true,
            Step::Put(_) | Step::Delete(_) => false,
            Step::Txn(txn) => txn.is_read(),
        }
    }

    /// Whether it writes through a client whose fence is not this one.
    pub(super) fn loses_fence_in(&self, fence: Option<&Fence>) -> bool {
        let client = match self {
            Step::Put(put) => &put.client,
            Step::Delete(delete) => &delete.client,
            Step::Txn(txn) if txn.steps().any(|step| step.loses_fence_in(fence)) => return true,
            Step::Txn(txn) if !txn.is_read() => &txn.client,
            Step::Get(_) | Step::Txn(_) => return false,
        };
        client.fence.is_some() && client.fence.as_deref() != fence
    }

    pub(super) fn request(&self) -> RequestOp {
        let request = match self {
            Step::Get(get) => Request::RequestRange(get.request()),
            Step::Put(put) => Request::RequestPut(put.request.clone()),
            Step::Delete(delete) => Request::RequestDeleteRange(delete.request()),
            Step::Txn(txn) => Request::RequestTxn(txn.request()),
        };
        RequestOp {
            request: Some(request),
        }
    }

    pub(super) fn response(
        &self,
        message: ResponseOp,
        revision: i64,
    ) -> Result<StepResponse, Error> {
        Ok(StepResponse::Op(
            match (self, message.response.ok_or_else(mismatch)?) {
                (Step::Get(get), Response::ResponseRange(found)) => {
                    OpResponse::Get(GetResponse::of(found, get.client.namespace()))
                }
                (Step::Put(put), Response::ResponsePut(stored)) => {
                    OpResponse::Put(PutResponse::of(stored, put.client.namespace()))
                }
                (Step::Delete(delete), Response::ResponseDeleteRange(deleted)) => {
                    OpResponse::Delete(DeleteResponse::of(deleted, delete.client.namespace()))
                }
                (Step::Txn(txn), Response::ResponseTxn(inner)) => {
                    return txn.response(inner, revision).map(StepResponse::Txn);
                }
                _ => return Err(mismatch()),
            },
        ))
    }
}

impl NestedResponse {
    pub(super) fn flatten_into(self, responses: &mut Vec<OpResponse>) {
        for response in self.responses {
            match response {
                StepResponse::Op(response) => responses.push(response),
                StepResponse::Txn(inner) => inner.flatten_into(responses),
            }
        }
    }
}

pub(crate) fn mismatch() -> Error {
    Error::Malformed {
        call: "Txn",
        reason: "the response matches no operation of the request".to_owned(),
    }
}
