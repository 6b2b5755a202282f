//! Writes one key.

use std::future::IntoFuture;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use mainstay_proto::etcdserverpb::{PutRequest, PutResponse as PutMessage};
use mainstay_proto::mvccpb::KeyValue;

use super::{OpResponse, mismatch};
use crate::calls::CallKind;
use crate::client::Client;
use crate::error::Error;
use crate::keys::Namespace;

/// A write request. The client never sends it twice: see [`Error::OutcomeUnknown`].
#[must_use = "a write is sent by .await"]
#[derive(Clone, Debug)]
pub struct Put {
    pub(super) client: Client,
    pub(super) request: PutRequest,
    within: Duration,
}

/// The result of a write. The write is durable on a quorum of members.
#[derive(Clone, Debug, Default)]
pub struct PutResponse {
    /// The revision of this write.
    pub revision: i64,
    /// The key and value before the write. `None` if the key did not exist, or if
    /// [`Put::returning_previous`] was not called.
    pub before: Option<KeyValue>,
}

impl PutResponse {
    pub(crate) fn of(response: PutMessage, namespace: &Namespace) -> PutResponse {
        PutResponse {
            revision: response.header.map_or(0, |header| header.revision),
            before: response.prev_kv.map(|kv| namespace.strip_kv(kv)),
        }
    }
}

impl Put {
    pub(crate) fn new(client: Client, key: &[u8], value: Bytes) -> Put {
        let within = client.deadline();
        let request = PutRequest {
            key: client.namespace().key(key),
            value,
            ..PutRequest::default()
        };
        Put {
            client,
            request,
            within,
        }
    }

    /// Attaches the key to a lease. The key is deleted when the lease ends.
    pub fn lease(mut self, id: i64) -> Put {
        self.request.lease = id;
        self
    }

    /// Keeps the lease of the key, which must exist. Without this, a put detaches the key from its lease.
    pub fn keep_lease(mut self) -> Put {
        self.request.ignore_lease = true;
        self
    }

    /// Keeps the value of the key, which must exist, to change only its lease. Give the put an empty value.
    pub fn keep_value(mut self) -> Put {
        self.request.ignore_value = true;
        self
    }

    /// Sends the put with a new lease that nobody renews, so the key disappears after `ttl`. For many keys, or within a
    /// transaction, share one lease from [`Client::grant_lease`].
    pub async fn expires_in(self, ttl: Duration) -> Result<PutResponse, Error> {
        let lease = self
            .client
            .clone()
            .with_deadline(self.within)
            .grant_lease(ttl)
            .await?;
        self.lease(lease).await
    }

    /// Asks for the key and value from before the write. They are in [`PutResponse::before`].
    pub fn returning_previous(mut self) -> Put {
        self.request.prev_kv = true;
        self
    }

    /// Sets the deadline of this call. The default is the client's deadline.
    pub fn within(mut self, deadline: Duration) -> Put {
        self.within = deadline;
        self
    }

    async fn send(self) -> Result<PutResponse, Error> {
        if self.client.current_fence().is_some() {
            return match self
                .client
                .txn()
                .within(self.within)
                .then_do(self)
                .await?
                .responses
                .pop()
            {
                Some(OpResponse::Put(response)) => Ok(response),
                _ => Err(mismatch()),
            };
        }
        let send = |channel| {
            let (mut kv, request) = (self.client.kv(channel), self.request.clone());
            async move { kv.put(request).await }
        };
        let calls = self.client.calls();
        let response = calls
            .call("Put", CallKind::Write, self.within, send)
            .await?;
        Ok(PutResponse::of(response, self.client.namespace()))
    }
}

impl IntoFuture for Put {
    type Output = Result<PutResponse, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.send().boxed()
    }
}
