//! Transactions: conditions and two lists of operations. If all conditions are true, the first list is
//! applied, otherwise the second. The operations of a list are applied atomically.

use std::future::IntoFuture;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use mainstay_proto::etcdserverpb::request_op::Request;
use mainstay_proto::etcdserverpb::response_op::Response;
use mainstay_proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseOp, TxnRequest,
};

use super::{Compare, DeleteResponse, GetResponse, PutResponse};
use crate::calls::CallKind;
use crate::client::Client;
use crate::error::Error;
use crate::keys::{KeyRange, Namespace};

/// One operation of a transaction.
#[derive(Clone, Debug)]
pub enum Op {
    Get {
        key: Bytes,
    },
    GetPrefix {
        key: Bytes,
    },
    Put {
        key: Bytes,
        value: Bytes,
        lease: i64,
    },
    Delete {
        key: Bytes,
    },
    DeletePrefix {
        key: Bytes,
    },
}

impl Op {
    pub fn get(key: impl AsRef<[u8]>) -> Op {
        let key = Bytes::copy_from_slice(key.as_ref());
        Op::Get { key }
    }

    pub fn put(key: impl AsRef<[u8]>, value: impl Into<Vec<u8>>) -> Op {
        Op::put_leased(key, value, 0)
    }

    /// A put that attaches the key to a lease.
    pub fn put_leased(key: impl AsRef<[u8]>, value: impl Into<Vec<u8>>, lease: i64) -> Op {
        Op::Put {
            key: Bytes::copy_from_slice(key.as_ref()),
            value: Bytes::from(value.into()),
            lease,
        }
    }

    pub fn delete(key: impl AsRef<[u8]>) -> Op {
        let key = Bytes::copy_from_slice(key.as_ref());
        Op::Delete { key }
    }

    fn into_message(self, namespace: &Namespace) -> RequestOp {
        let request = match self {
            Op::Get { key } => range(namespace, &KeyRange::one(&key)),
            Op::GetPrefix { key } => range(namespace, &KeyRange::one(&key).with_prefix()),
            Op::Put { key, value, lease } => Request::RequestPut(PutRequest {
                key: namespace.key(&key),
                value,
                lease,
                ..PutRequest::default()
            }),
            Op::Delete { key } => delete(namespace, &KeyRange::one(&key)),
            Op::DeletePrefix { key } => delete(namespace, &KeyRange::one(&key).with_prefix()),
        };
        RequestOp {
            request: Some(request),
        }
    }
}

fn range(namespace: &Namespace, keys: &KeyRange) -> Request {
    let keys = namespace.keys(keys);
    Request::RequestRange(RangeRequest {
        key: keys.key,
        range_end: keys.end,
        ..RangeRequest::default()
    })
}

fn delete(namespace: &Namespace, keys: &KeyRange) -> Request {
    let keys = namespace.keys(keys);
    Request::RequestDeleteRange(DeleteRangeRequest {
        key: keys.key,
        range_end: keys.end,
        prev_kv: false,
    })
}

/// A transaction. If it writes, the client never sends it twice: see [`Error::OutcomeUnknown`].
#[must_use = "a transaction is sent by .await"]
#[derive(Clone, Debug)]
pub struct Txn {
    client: Client,
    compares: Vec<Compare>,
    then: Vec<Op>,
    otherwise: Vec<Op>,
    within: Duration,
}

/// The result of one operation.
#[derive(Clone, Debug)]
pub enum OpResponse {
    Get(GetResponse),
    Put(PutResponse),
    Delete(DeleteResponse),
}

#[derive(Clone, Debug)]
pub struct TxnResponse {
    /// True if all conditions were true, so the operations of [`Txn::then`] were applied.
    pub succeeded: bool,
    /// The revision of the store after the transaction. It increases only if the transaction wrote.
    pub revision: i64,
    /// One response for each operation that was applied.
    pub responses: Vec<OpResponse>,
    #[deprecated = "use `responses`"]
    #[allow(deprecated)]
    pub outcomes: Vec<super::Outcome>,
}

impl TxnResponse {
    /// The response to the first get.
    pub fn first_get(&self) -> Option<&GetResponse> {
        self.responses.iter().find_map(|response| match response {
            OpResponse::Get(response) => Some(response),
            _ => None,
        })
    }
}

impl Txn {
    pub(crate) fn new(client: Client) -> Txn {
        let within = client.deadline();
        Txn {
            client,
            compares: Vec::new(),
            then: Vec::new(),
            otherwise: Vec::new(),
            within,
        }
    }

    /// Adds a condition. The operations of [`Txn::then`] are applied only if all conditions are true.
    pub fn when(mut self, compare: Compare) -> Txn {
        self.compares.push(compare);
        self
    }

    /// Adds an operation that is applied if all conditions are true.
    pub fn then(mut self, op: Op) -> Txn {
        self.then.push(op);
        self
    }

    /// Adds an operation that is applied if a condition is false.
    pub fn otherwise(mut self, op: Op) -> Txn {
        self.otherwise.push(op);
        self
    }

    /// Sets the deadline of this call. The default is the client's deadline.
    pub fn within(mut self, deadline: Duration) -> Txn {
        self.within = deadline;
        self
    }

    fn kind(&self) -> CallKind {
        let is_read = |op: &Op| matches!(op, Op::Get { .. } | Op::GetPrefix { .. });
        match self.then.iter().chain(&self.otherwise).all(is_read) {
            true => CallKind::Read,
            false => CallKind::Write,
        }
    }

    async fn send(self) -> Result<TxnResponse, Error> {
        let (kind, within) = (self.kind(), self.within);
        let namespace = self.client.namespace();
        let ops = |ops: Vec<Op>| {
            ops.into_iter()
                .map(|op| op.into_message(namespace))
                .collect()
        };
        let compares = self.compares.into_iter();
        let request = TxnRequest {
            compare: compares
                .map(|compare| compare.into_message(namespace))
                .collect(),
            success: ops(self.then),
            failure: ops(self.otherwise),
        };
        let send = |channel| {
            let (mut kv, request) = (self.client.kv(channel), request.clone());
            async move { kv.txn(request).await }
        };
        let response = self.client.calls().call("Txn", kind, within, send).await?;
        let responses = response.responses.into_iter();
        let responses: Vec<OpResponse> = responses
            .map(|response| op_response(response, namespace))
            .collect::<Result<_, _>>()?;
        #[allow(deprecated)]
        Ok(TxnResponse {
            succeeded: response.succeeded,
            revision: response.header.map_or(0, |header| header.revision),
            outcomes: crate::compat::outcomes(&responses),
            responses,
        })
    }
}

fn op_response(response: ResponseOp, namespace: &Namespace) -> Result<OpResponse, Error> {
    match response.response {
        Some(Response::ResponseRange(found)) => {
            Ok(OpResponse::Get(GetResponse::of(found, namespace)))
        }
        Some(Response::ResponsePut(stored)) => {
            Ok(OpResponse::Put(PutResponse::of(stored, namespace)))
        }
        Some(Response::ResponseDeleteRange(deleted)) => {
            Ok(OpResponse::Delete(DeleteResponse::of(deleted, namespace)))
        }
        Some(Response::ResponseTxn(_)) | None => Err(Error::Malformed {
            call: "Txn",
            reason: "the response matches no operation of the request".to_owned(),
        }),
    }
}

impl IntoFuture for Txn {
    type Output = Result<TxnResponse, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.send().boxed()
    }
}
