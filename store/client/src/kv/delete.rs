//! Deletes keys.

use std::future::IntoFuture;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use mainstay_proto::etcdserverpb::{DeleteRangeRequest, DeleteRangeResponse};
use mainstay_proto::mvccpb::KeyValue;

use super::{OpResponse, mismatch};
use crate::calls::CallKind;
use crate::client::Client;
use crate::error::Error;
use crate::keys::{KeyRange, Namespace};

/// A delete request. The client never sends it twice: see [`Error::OutcomeUnknown`].
#[must_use = "a delete is sent by .await"]
#[derive(Clone, Debug)]
pub struct Delete {
    pub(super) client: Client,
    keys: KeyRange,
    returns_previous: bool,
    within: Duration,
}

/// The result of a delete. The delete is durable on a quorum of members.
#[derive(Clone, Debug, Default)]
pub struct DeleteResponse {
    /// The revision of the store after the delete. It increases only if a key was deleted.
    pub revision: i64,
    /// The number of deleted keys.
    pub count: i64,
    /// The deleted keys and values. Empty without [`Delete::returning_previous`].
    pub before: Vec<KeyValue>,
}

impl DeleteResponse {
    pub(crate) fn of(response: DeleteRangeResponse, namespace: &Namespace) -> DeleteResponse {
        let before = response.prev_kvs.into_iter();
        DeleteResponse {
            revision: response.header.map_or(0, |header| header.revision),
            count: response.deleted,
            before: before.map(|kv| namespace.strip_kv(kv)).collect(),
        }
    }
}

impl Delete {
    pub(crate) fn new(client: Client, key: &[u8]) -> Delete {
        let within = client.deadline();
        Delete {
            client,
            keys: KeyRange::one(key),
            returns_previous: false,
            within,
        }
    }

    /// Deletes all keys that begin with the given key. An empty key means all keys.
    pub fn prefix(mut self) -> Delete {
        self.keys = self.keys.with_prefix();
        self
    }

    /// Deletes all keys from the given key to `end` (exclusive).
    pub fn until(mut self, end: impl AsRef<[u8]>) -> Delete {
        self.keys = self.keys.until(end.as_ref());
        self
    }

    /// Deletes the given key and all keys after it.
    pub fn onwards(mut self) -> Delete {
        self.keys = self.keys.onwards();
        self
    }

    /// Makes the response include the deleted keys and values.
    pub fn returning_previous(mut self) -> Delete {
        self.returns_previous = true;
        self
    }

    /// Sets the deadline of this call. The default is the client's deadline.
    pub fn within(mut self, deadline: Duration) -> Delete {
        self.within = deadline;
        self
    }

    pub(super) fn request(&self) -> DeleteRangeRequest {
        let keys = self.client.namespace().keys(&self.keys);
        DeleteRangeRequest {
            key: keys.key,
            range_end: keys.end,
            prev_kv: self.returns_previous,
        }
    }

    async fn send(self) -> Result<DeleteResponse, Error> {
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
                Some(OpResponse::Delete(response)) => Ok(response),
                _ => Err(mismatch()),
            };
        }
        let request = self.request();
        let send = |channel| {
            let (mut kv, request) = (self.client.kv(channel), request.clone());
            async move { kv.delete_range(request).await }
        };
        let calls = self.client.calls();
        let response = calls
            .call("DeleteRange", CallKind::Write, self.within, send)
            .await?;
        Ok(DeleteResponse::of(response, self.client.namespace()))
    }
}

impl IntoFuture for Delete {
    type Output = Result<DeleteResponse, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.send().boxed()
    }
}
