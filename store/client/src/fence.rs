//! Makes the store refuse the writes of a client that has lost its lock, its leadership or its registration.
//!
//! A restore can bring back the key of a former owner, so it is not enough that the key exists. A fence has two more rules. The store
//! also compares that no rival has an older key, so at most one owner can write. And a fence that this process has seen end stays ended.

use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use mainstay_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use mainstay_proto::etcdserverpb::request_op::Request;
use mainstay_proto::etcdserverpb::response_op::Response;
use mainstay_proto::etcdserverpb::{
    Compare as CompareMessage, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use tokio::sync::watch;

use crate::CompareResult;
use crate::client::Client;
use crate::error::Error;
use crate::kv::{Compare, mismatch};
use crate::lease::{Lease, Tenure};

pub(crate) const KEY_LOST: &str = "the key was deleted, or a restore has replaced it";

tokio::task_local! {
    /// The fenced client of the leader or the registration that runs on this task.
    static CURRENT: Client;
}

/// The claim of one key, with one create revision.
#[derive(Debug)]
pub(crate) struct Fence {
    /// True while the key exists and is the oldest among its rivals.
    conditions: Vec<CompareMessage>,
    /// Replaces `conditions` after the end.
    never: CompareMessage,
    /// Reads the key of the current owner.
    read_owner: RangeRequest,
    created: i64,
    tenure: Tenure,
    /// Why the fence has ended.
    end: watch::Sender<Option<String>>,
}

impl PartialEq for Fence {
    fn eq(&self, other: &Fence) -> bool {
        self.conditions == other.conditions
    }
}

impl Client {
    /// A clone for a task that a reconcile spawns. The store refuses its writes after the current leadership has ended, as it does
    /// within the reconcile. Outside of a [leader's](crate::controller::LeaderElection) reconcile and of a
    /// [registration's](crate::resource::Registration) work, this is a plain clone.
    #[must_use]
    pub fn with_current_fence(&self) -> Client {
        let mut client = self.clone();
        client.fence = self.current_fence();
        client
    }

    pub(crate) fn with_fence(&self, fence: &Arc<Fence>) -> Client {
        let mut client = self.clone();
        client.fence = Some(fence.clone());
        client
    }

    pub(crate) fn current_fence(&self) -> Option<Arc<Fence>> {
        // Another client may have another cluster, or a user who cannot read the leader's key.
        let inherit = |owner: &Client| {
            owner
                .fence
                .clone()
                .filter(|_| owner.shares_connections(self))
        };
        self.fence
            .clone()
            .or_else(|| CURRENT.try_with(inherit).ok().flatten())
    }
}

/// Gives `work` the fence of this task, for a task that the library spawns.
pub(crate) fn inherit<F: Future>(work: F) -> impl Future<Output = F::Output> {
    let current = CURRENT.try_with(Client::clone).ok();
    async move {
        match current {
            Some(client) => CURRENT.scope(client, work).await,
            None => work.await,
        }
    }
}

impl Fence {
    /// `rivals` is the prefix of the keys among which `key` must be the oldest.
    pub(crate) fn new(
        client: &Client,
        key: &[u8],
        created: i64,
        rivals: Option<&[u8]>,
        lease: &Lease,
    ) -> Arc<Fence> {
        let message = |compare: Compare| compare.message(client.namespace());
        let is_oldest =
            |prefix| Compare::create_revision(prefix, CompareResult::Greater, created - 1).prefix();
        let conditions = [Compare::created_at(key, created)]
            .into_iter()
            .chain(rivals.map(is_oldest));
        let candidates =
            rivals.map_or_else(|| client.get(key), |prefix| client.get(prefix).prefix());
        let oldest = candidates
            .sorted(SortTarget::Create, SortOrder::Ascend)
            .limit(1);
        Arc::new(Fence {
            conditions: conditions.map(message).collect(),
            never: message(Compare::create_revision(key, CompareResult::Less, 0)),
            read_owner: oldest.keys_only().request(),
            created,
            tenure: lease.tenure(),
            end: watch::Sender::new(None),
        })
    }

    /// Ends the fence for good. The error has the first reason that was given.
    pub(crate) fn end(&self, reason: &str) -> Error {
        self.end.send_if_modified(|end| {
            let is_first = end.is_none();
            end.get_or_insert_with(|| reason.to_owned());
            is_first
        });
        Error::LeaseLost {
            id: self.tenure.id(),
            reason: self.end.borrow().clone().unwrap_or_default(),
        }
    }

    /// Fails if the fence has ended, or if its lease may have expired.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let ended = self.end.borrow().clone();
        match ended.or_else(|| self.tenure.loss()) {
            Some(reason) => Err(self.end(&reason)),
            None => Ok(()),
        }
    }

    pub(crate) async fn ended(&self) -> Error {
        let mut end = self.end.subscribe();
        let reason = tokio::select! {
            // The sender is a field of `self`, so this cannot fail. `Fence::end` keeps the first reason.
            _ = end.wait_for(Option::is_some) => String::new(),
            reason = self.tenure.lost() => reason,
        };
        self.end(&reason)
    }

    /// Runs `work`, in which `client` and its clones have this fence. At the end of the fence, `work` is cancelled.
    pub(crate) async fn run<F: Future>(
        self: &Arc<Fence>,
        client: &Client,
        work: F,
    ) -> Result<F::Output, Error> {
        let mut work = pin!(CURRENT.scope(client.with_fence(self), work));
        let mut ended = pin!(self.ended());
        std::future::poll_fn(|context| {
            // After a freeze of the process, this task may run before the one that renews the lease.
            self.check()?;
            match ended.as_mut().poll(context) {
                Poll::Ready(error) => Poll::Ready(Err(error)),
                Poll::Pending => work.as_mut().poll(context).map(Ok),
            }
        })
        .await
    }

    /// The conditions for one attempt of a transaction. A retry can reach a cluster that was restored since the first attempt.
    pub(crate) fn conditions(&self) -> Vec<CompareMessage> {
        match self.check() {
            Ok(()) => self.conditions.clone(),
            Err(_) => vec![self.never.clone()],
        }
    }

    /// Adds the fence to a transaction. [`Fence::unwrap`] takes the response.
    pub(crate) fn wrap(&self, request: TxnRequest) -> TxnRequest {
        let operation = |request| RequestOp {
            request: Some(request),
        };
        // A nested transaction may have fewer operations, so nest only one whose second list needs the fence too.
        if !request.failure.is_empty() {
            return TxnRequest {
                compare: self.conditions(),
                success: vec![operation(Request::RequestTxn(request))],
                failure: Vec::new(),
            };
        }
        // The current owner shows whether the fence has failed, or a condition of the caller.
        let read_owner = operation(Request::RequestRange(self.read_owner.clone()));
        TxnRequest {
            failure: Vec::from_iter((!request.compare.is_empty()).then_some(read_owner)),
            compare: [self.conditions(), request.compare].concat(),
            success: request.success,
        }
    }

    /// The response to the transaction that [`Fence::wrap`] was given. `is_nested` says whether that transaction had a second list.
    pub(crate) fn unwrap(
        &self,
        mut outer: TxnResponse,
        is_nested: bool,
    ) -> Result<TxnResponse, Error> {
        if outer.succeeded && !is_nested {
            return Ok(outer);
        }
        let last = outer.responses.pop().and_then(|response| response.response);
        match (outer.succeeded, last) {
            (true, Some(Response::ResponseTxn(inner))) => Ok(TxnResponse {
                header: outer.header,
                ..inner
            }),
            (true, _) => Err(mismatch()),
            (false, Some(Response::ResponseRange(owner)))
                if owner
                    .kvs
                    .first()
                    .is_some_and(|kv| kv.create_revision == self.created) =>
            {
                self.check().map(|()| outer)
            }
            (false, _) => Err(self.end(KEY_LOST)),
        }
    }
}
