//! Transactions: conditions and two lists of operations. If all conditions are true, the first list is
//! applied, otherwise the second. The operations of a list are applied atomically.

use std::future::IntoFuture;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use mainstay_proto::etcdserverpb::{TxnRequest, TxnResponse as TxnMessage};

use super::{Compare, DeleteResponse, GetResponse, NestedResponse, Put, PutResponse, Step};
use crate::calls::CallKind;
use crate::client::Client;
use crate::error::Error;

/// One operation of a transaction. [`Txn::then_do`] takes those with more options.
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

    fn into_step(self, client: &Client) -> Step {
        match self {
            Op::Get { key } => client.get(key).into(),
            Op::GetPrefix { key } => client.get(key).prefix().into(),
            Op::Put { key, value, lease } => {
                Put::new(client.clone(), &key, value).lease(lease).into()
            }
            Op::Delete { key } => client.delete(key).into(),
            Op::DeletePrefix { key } => client.delete(key).prefix().into(),
        }
    }
}

/// A transaction. If it writes, the client never sends it twice: see [`Error::OutcomeUnknown`].
#[must_use = "a transaction is sent by .await"]
#[derive(Clone, Debug)]
pub struct Txn {
    pub(super) client: Client,
    compares: Vec<Compare>,
    then: Vec<Step>,
    otherwise: Vec<Step>,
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
    /// One response for each operation that was applied, also in nested transactions.
    pub responses: Vec<OpResponse>,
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
        self.then.push(op.into_step(&self.client));
        self
    }

    /// Adds an operation that is applied if a condition is false.
    pub fn otherwise(mut self, op: Op) -> Txn {
        self.otherwise.push(op.into_step(&self.client));
        self
    }

    /// Like [`Txn::then`], for a get, put, delete or transaction that you have built but not awaited.
    ///
    /// ```no_run
    /// # async fn example(client: mainstay_client::Client) -> Result<(), mainstay_client::Error> {
    /// use mainstay_client::kv::Compare;
    ///
    /// let is_idle = Compare::missing("running/").prefix();
    /// let take_all = client.delete("jobs/").prefix().returning_previous();
    /// client.txn().when(is_idle).then_do(take_all).await?;
    /// # Ok(()) }
    /// ```
    pub fn then_do(mut self, step: impl Into<Step>) -> Txn {
        self.then.push(step.into());
        self
    }

    /// Like [`Txn::then_do`], if a condition is false.
    pub fn otherwise_do(mut self, step: impl Into<Step>) -> Txn {
        self.otherwise.push(step.into());
        self
    }

    /// Sets the deadline of this call. The default is the client's deadline.
    pub fn within(mut self, deadline: Duration) -> Txn {
        self.within = deadline;
        self
    }

    /// Sends the transaction. Unlike `.await`, it tells which branch each nested transaction has taken.
    pub async fn nested(self) -> Result<NestedResponse, Error> {
        let message = self.call_within_fence().await?;
        let revision = message.header.map_or(0, |header| header.revision);
        self.response(message, revision)
    }

    pub(super) fn is_read(&self) -> bool {
        self.steps().all(Step::is_read)
    }

    pub(super) fn steps(&self) -> impl Iterator<Item = &Step> {
        self.then.iter().chain(&self.otherwise)
    }

    pub(super) fn request(&self) -> TxnRequest {
        let compares = self.compares.iter();
        TxnRequest {
            compare: compares
                .flat_map(|compare| compare.messages(self.client.namespace()))
                .collect(),
            success: self.then.iter().map(Step::request).collect(),
            failure: self.otherwise.iter().map(Step::request).collect(),
        }
    }

    pub(super) fn response(
        &self,
        message: TxnMessage,
        revision: i64,
    ) -> Result<NestedResponse, Error> {
        let steps = if message.succeeded {
            &self.then
        } else {
            &self.otherwise
        };
        let responses = steps
            .iter()
            .zip(message.responses)
            .map(|(step, response)| step.response(response, revision));
        Ok(NestedResponse {
            succeeded: message.succeeded,
            revision,
            responses: responses.collect::<Result<_, _>>()?,
        })
    }

    async fn call_within_fence(&self) -> Result<TxnMessage, Error> {
        let fence = self.client.current_fence();
        if self
            .steps()
            .any(|step| step.loses_fence_in(fence.as_deref()))
        {
            return Err(Error::Refused {
                call: "Txn",
                code: tonic::Code::InvalidArgument,
                message: "a step has a fence that its transaction lacks; call `txn` on the client of that lock or leader".to_owned(),
            });
        }
        let Some(fence) = fence.filter(|_| !self.is_read()) else {
            return self.call(|| self.request()).await;
        };
        fence.check()?;
        let response = self.call(|| fence.wrap(self.request())).await?;
        fence.unwrap(response, !self.otherwise.is_empty())
    }

    /// Each attempt builds its own request, because a fence can end between two attempts.
    async fn call(&self, request: impl Fn() -> TxnRequest) -> Result<TxnMessage, Error> {
        let kind = if self.is_read() {
            CallKind::Read
        } else {
            CallKind::Write
        };
        let send = |channel| {
            let (mut kv, request) = (self.client.kv(channel), request());
            async move { kv.txn(request).await }
        };
        self.client
            .calls()
            .call("Txn", kind, self.within, send)
            .await
    }

    async fn send(self) -> Result<TxnResponse, Error> {
        let nested = self.nested().await?;
        let NestedResponse {
            succeeded,
            revision,
            ..
        } = nested;
        let mut responses = Vec::new();
        nested.flatten_into(&mut responses);
        Ok(TxnResponse {
            succeeded,
            revision,
            responses,
        })
    }
}

impl IntoFuture for Txn {
    type Output = Result<TxnResponse, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.send().boxed()
    }
}
