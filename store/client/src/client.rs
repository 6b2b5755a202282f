//! The client. Create one per process and clone it for each task.

mod builder;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mainstay_proto::etcdserverpb::kv_client::KvClient;
use tonic::transport::Channel;

use crate::calls::{CallKind, Calls, MemberChannel};
use crate::error::Error;
use crate::fence::Fence;
use crate::keys::Namespace;
use crate::kv::{Delete, Get, Put, Txn};
use crate::lease::{self, Lease};
use crate::token::Tokens;
use crate::watch::WatchBuilder;

pub use builder::Builder;

/// The default deadline of a call. With default flags, a member responds with a timeout error when a write
/// has taken seven seconds. The client's deadline is longer, so that this response can arrive.
const DEADLINE: Duration = Duration::from_secs(10);

/// A client of one cluster.
///
/// Clones share their connections. The client connects at the first call.
///
/// ```no_run
#[doc = include_str!("../examples/client.rs")]
/// ```
#[derive(Clone)]
pub struct Client {
    calls: Arc<Calls>,
    namespace: Namespace,
    deadline: Duration,
    pub(crate) max_response_bytes: usize,
    pub(crate) fence: Option<Arc<Fence>>,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client")
            .field("namespace", &self.namespace)
            .field("deadline", &self.deadline)
            .finish_non_exhaustive()
    }
}

impl Client {
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// A client over a connection that you have opened, for programs that choose the member and retry
    /// by themselves. It does not log in, and it gives each call one attempt.
    pub fn over(channel: Channel) -> Client {
        Client {
            calls: Calls::new(vec![channel], Vec::new(), Tokens::new(None), false),
            namespace: Namespace::new(&[]),
            deadline: DEADLINE,
            max_response_bytes: usize::MAX,
            fence: None,
        }
    }

    /// Returns a client whose namespace is the namespace of this client followed by `prefix`. Both clients
    /// share their connections.
    pub fn namespaced(&self, prefix: impl AsRef<[u8]>) -> Client {
        Client {
            namespace: self.namespace.within(prefix.as_ref()),
            ..self.clone()
        }
    }

    /// Returns a client with which root of the default store reads another store: its keys, events, status, usage and
    /// backup. It can also compact the store and disarm its alarms. The member refuses other calls.
    ///
    /// etcd ignores the name, so find the store with [`Client::stores`] first.
    pub fn in_store(&self, name: &str) -> Client {
        Client {
            calls: self.calls.in_store(name),
            ..self.clone()
        }
    }

    /// Returns this client with another deadline for each call. See [`Builder::deadline`].
    #[must_use]
    pub fn with_deadline(self, deadline: Duration) -> Client {
        Client { deadline, ..self }
    }

    /// The time limit of a call, for all its attempts together.
    pub fn deadline(&self) -> Duration {
        self.deadline
    }

    /// The endpoints among which the client chooses. Empty after [`Builder::connect_to_first`] and [`Client::over`].
    pub fn endpoints(&self) -> &[String] {
        self.calls.endpoints()
    }

    /// Sends the next calls of this client and its clones to the next endpoint. The client does this by itself when a member
    /// fails. Call it if a member is too slow for you.
    pub fn change_member(&self) {
        self.calls.skip_current();
    }

    pub fn get(&self, key: impl AsRef<[u8]>) -> Get {
        Get::new(self.clone(), key.as_ref())
    }

    pub fn put(&self, key: impl AsRef<[u8]>, value: impl Into<Vec<u8>>) -> Put {
        Put::new(self.clone(), key.as_ref(), Bytes::from(value.into()))
    }

    pub fn delete(&self, key: impl AsRef<[u8]>) -> Delete {
        Delete::new(self.clone(), key.as_ref())
    }

    /// Several operations that are applied atomically.
    pub fn txn(&self) -> Txn {
        Txn::new(self.clone())
    }

    /// Watches a key, from now on or from a given revision on.
    pub fn watch(&self, key: impl AsRef<[u8]>) -> WatchBuilder {
        WatchBuilder::new(self.clone(), key.as_ref())
    }

    /// Grants a lease and renews it until the handle is dropped. The TTL is rounded down to seconds; a
    /// member may grant a longer one.
    pub async fn lease(&self, ttl: Duration) -> Result<Lease, Error> {
        Lease::grant(self, ttl).await
    }

    /// Takes over the renewal of a lease that another process has granted. The other process must not
    /// renew it any more.
    ///
    /// # Errors
    /// [`Error::LeaseLost`] if the lease has expired or was revoked.
    pub async fn adopt_lease(&self, id: i64) -> Result<Lease, Error> {
        Lease::adopt(self, id).await
    }

    /// Revokes a lease, even one that another client has granted, and deletes the keys of the lease. It is no
    /// error if the lease does not exist.
    pub async fn revoke_lease(&self, id: i64) -> Result<(), Error> {
        lease::revoke(self, id).await
    }

    /// The TTL with which a lease was granted; `None` if it has expired or was revoked.
    pub async fn granted_ttl(&self, id: i64) -> Result<Option<Duration>, Error> {
        let found = self.time_to_live(id, false).await?;
        let seconds = u64::try_from(found.granted_ttl).ok().filter(|ttl| *ttl > 0);
        Ok(seconds.map(Duration::from_secs))
    }

    /// Compacts the history before `revision`. Current values stay, but reads and watches at older
    /// revisions fail.
    pub async fn compact(&self, revision: i64) -> Result<(), Error> {
        self.send_compaction(revision, false).await
    }

    pub(crate) async fn send_compaction(&self, revision: i64, physical: bool) -> Result<(), Error> {
        let request = mainstay_proto::etcdserverpb::CompactionRequest { revision, physical };
        let send = |channel| async move { self.kv(channel).compact(request).await };
        // `CallKind::Write` prevents retries: a second compaction at the same revision would be an error.
        self.call("Compact", CallKind::Write, send).await.map(drop)
    }

    pub(crate) fn calls(&self) -> &Arc<Calls> {
        &self.calls
    }

    /// Whether one client is a clone of the other, so that both have the same cluster and the same user.
    pub(crate) fn shares_connections(&self, other: &Client) -> bool {
        Arc::ptr_eq(&self.calls, &other.calls)
    }

    /// Whether a key means the same to both clients.
    pub(crate) fn shares_keys(&self, other: &Client) -> bool {
        self.shares_connections(other) && self.namespace == other.namespace
    }

    /// If a member has denied the permission, adds the user and the keys to the error. `access` is a phrase such as "read 'jobs/'".
    pub(crate) fn explain_denial(
        &self,
        mut error: Error,
        access: impl FnOnce() -> String,
    ) -> Error {
        if let Error::Refused {
            code: tonic::Code::PermissionDenied,
            message,
            ..
        } = &mut error
        {
            let user = self
                .calls
                .user_name()
                .map_or("the certificate's user".to_owned(), |name| {
                    format!("the user {name:?}")
                });
            *message = format!("{message}: {user} needs the permission to {}", access());
        }
        error
    }

    pub(crate) fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    pub(crate) fn max_response_bytes(&self) -> usize {
        self.max_response_bytes
    }

    pub(crate) fn kv(&self, channel: MemberChannel) -> KvClient<MemberChannel> {
        KvClient::new(channel).max_decoding_message_size(self.max_response_bytes)
    }
}
