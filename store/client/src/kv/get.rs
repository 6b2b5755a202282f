//! Reads keys.

use std::future::IntoFuture;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use mainstay_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use mainstay_proto::etcdserverpb::{RangeRequest, RangeResponse};
use mainstay_proto::mvccpb::KeyValue;

use crate::calls::CallKind;
use crate::client::Client;
use crate::error::Error;
use crate::keys::{KeyRange, Namespace};

/// A read request. By default it is linearizable: it sees each write that was acknowledged before the
/// read started.
#[must_use = "a read is sent by .await"]
#[derive(Clone, Debug)]
pub struct Get {
    pub(super) client: Client,
    pub(super) keys: KeyRange,
    pub(super) request: RangeRequest,
    within: Duration,
}

/// The result of a read. All keys are from the same revision.
#[derive(Clone, Debug, Default)]
pub struct GetResponse {
    /// The revision of the store at the time of the read.
    pub revision: i64,
    pub kvs: Vec<KeyValue>,
    /// The number of keys in the range, including those beyond the limit.
    pub count: i64,
    /// True if the range has more keys than the limit.
    pub more: bool,
}

impl GetResponse {
    /// The requested key, or the first key of a range.
    pub fn first(&self) -> Option<&KeyValue> {
        self.kvs.first()
    }

    pub(crate) fn of(response: RangeResponse, namespace: &Namespace) -> GetResponse {
        let kvs = response.kvs.into_iter();
        GetResponse {
            revision: response.header.map_or(0, |header| header.revision),
            kvs: kvs.map(|kv| namespace.strip_kv(kv)).collect(),
            count: response.count,
            more: response.more,
        }
    }
}

impl Get {
    pub(crate) fn new(client: Client, key: &[u8]) -> Get {
        let within = client.deadline();
        Get {
            client,
            keys: KeyRange::one(key),
            request: RangeRequest::default(),
            within,
        }
    }

    /// Reads all keys that begin with the given key. An empty key means all keys.
    pub fn prefix(mut self) -> Get {
        self.keys = self.keys.with_prefix();
        self
    }

    /// Reads the given key and all keys after it, like etcd's `WithFromKey`.
    pub fn onwards(mut self) -> Get {
        self.keys = self.keys.onwards();
        self
    }

    /// Reads all keys from the given key to `end` (exclusive).
    pub fn until(mut self, end: impl AsRef<[u8]>) -> Get {
        self.keys = self.keys.until(end.as_ref());
        self
    }

    /// The maximum number of keys. 0 means no limit.
    pub fn limit(mut self, keys: i64) -> Get {
        self.request.limit = keys;
        self
    }

    /// Reads at this revision. The call fails with [`Error::Refused`] and `OutOfRange` if the revision has
    /// been compacted or does not exist yet.
    pub fn at_revision(mut self, revision: i64) -> Get {
        self.request.revision = revision;
        self
    }

    /// Reads the local state of one member. This is faster, but may return old data.
    pub fn serializable(mut self) -> Get {
        self.request.serializable = true;
        self
    }

    pub fn keys_only(mut self) -> Get {
        self.request.keys_only = true;
        self
    }

    pub fn count_only(mut self) -> Get {
        self.request.count_only = true;
        self
    }

    pub fn sorted(mut self, by: SortTarget, order: SortOrder) -> Get {
        self.request.sort_target = by.into();
        self.request.sort_order = order.into();
        self
    }

    /// Reads only keys that were created at this revision or earlier.
    pub fn created_until(mut self, revision: i64) -> Get {
        self.request.max_create_revision = revision;
        self
    }

    /// Reads only keys whose last change was at this revision or later.
    pub fn changed_since(mut self, revision: i64) -> Get {
        self.request.min_mod_revision = revision;
        self
    }

    /// Reads only keys that were created at this revision or later.
    pub fn created_since(mut self, revision: i64) -> Get {
        self.request.min_create_revision = revision;
        self
    }

    /// Reads only keys whose last change was at this revision or earlier.
    pub fn changed_until(mut self, revision: i64) -> Get {
        self.request.max_mod_revision = revision;
        self
    }

    /// Sets the deadline of this call. The default is the client's deadline.
    pub fn within(mut self, deadline: Duration) -> Get {
        self.within = deadline;
        self
    }

    pub(crate) fn request(&self) -> RangeRequest {
        let keys = self.client.namespace().keys(&self.keys);
        RangeRequest {
            key: keys.key,
            range_end: keys.end,
            ..self.request.clone()
        }
    }

    async fn send(self) -> Result<GetResponse, Error> {
        let request = self.request();
        let send = |channel| {
            let (mut kv, request) = (self.client.kv(channel), request.clone());
            async move { kv.range(request).await }
        };
        let calls = self.client.calls();
        let response = calls
            .call("Range", CallKind::Read, self.within, send)
            .await?;
        Ok(GetResponse::of(response, self.client.namespace()))
    }
}

impl IntoFuture for Get {
    type Output = Result<GetResponse, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.send().boxed()
    }
}
