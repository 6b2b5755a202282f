//! Makes the store refuse the writes of a client that has lost its lock or its leadership.

use std::sync::Arc;

use mainstay_proto::etcdserverpb::request_op::Request;
use mainstay_proto::etcdserverpb::response_op::Response;
use mainstay_proto::etcdserverpb::{Compare, RequestOp, TxnRequest, TxnResponse};

use crate::client::Client;
use crate::error::Error;

tokio::task_local! {
    /// The fenced client of the controller that runs on this task.
    pub(crate) static LEADER: Client;
}

#[derive(Debug, PartialEq)]
pub(crate) struct Fence {
    /// True while the key of the lock or the leadership exists.
    pub(crate) compare: Compare,
    pub(crate) lease: i64,
}

impl Client {
    /// A clone for a task that a reconcile spawns. The store refuses its writes after the current leadership has ended, as it does
    /// within the reconcile. Outside of a [leader's](crate::controller::LeaderElection) reconcile, this is a plain clone.
    #[must_use]
    pub fn with_current_fence(&self) -> Client {
        let mut client = self.clone();
        client.fence = self.current_fence();
        client
    }

    pub(crate) fn current_fence(&self) -> Option<Arc<Fence>> {
        // Another client may have another cluster, or a user who cannot read the leader's key.
        let inherit = |leader: &Client| {
            leader
                .fence
                .clone()
                .filter(|_| Arc::ptr_eq(leader.calls(), self.calls()))
        };
        self.fence
            .clone()
            .or_else(|| LEADER.try_with(inherit).ok().flatten())
    }
}

impl Fence {
    pub(crate) async fn send<F: Future<Output = Result<TxnResponse, Error>>>(
        &self,
        request: TxnRequest,
        send: impl FnOnce(TxnRequest) -> F,
    ) -> Result<TxnResponse, Error> {
        // A nested transaction may have one operation less, so nest only one that has conditions of its own.
        let is_nested = !request.compare.is_empty();
        let success = match is_nested {
            true => vec![RequestOp {
                request: Some(Request::RequestTxn(request)),
            }],
            false => request.success,
        };
        let mut outer = send(TxnRequest {
            compare: vec![self.compare.clone()],
            success,
            failure: Vec::new(),
        })
        .await?;
        if !outer.succeeded {
            return Err(key_deleted(self.lease));
        }
        if !is_nested {
            return Ok(outer);
        }
        match outer.responses.pop().and_then(|response| response.response) {
            Some(Response::ResponseTxn(inner)) => Ok(TxnResponse {
                header: outer.header,
                ..inner
            }),
            _ => Err(crate::kv::mismatch()),
        }
    }
}

pub(crate) fn key_deleted(lease: i64) -> Error {
    Error::LeaseLost {
        id: lease,
        reason: "the key was deleted".to_owned(),
    }
}
