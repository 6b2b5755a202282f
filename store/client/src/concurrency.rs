//! Locks and elections.
//!
//! A *contender* is a client that wants the lock or the leadership. Each contender puts a key
//! `<name>/<lease ID in hex>` that is attached to its lease. The contender with the oldest key owns the lock
//! or is the leader; the others wait until the key created just before theirs is deleted. etcd's package
//! `concurrency` and its lock and election services use the same keys, so their clients can compete
//! with clients of this crate. No name may continue another after a slash: `jobs` would also wait for `jobs/report`.
//!
//! ```no_run
#![doc = include_str!("../examples/concurrency.rs")]
//! ```

mod election;
mod lock;

use std::future::IntoFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use mainstay_proto::etcdserverpb::range_request::{SortOrder, SortTarget};

use crate::backoff::Backoff;
use crate::client::Client;
use crate::error::Error;
use crate::fence::{Fence, key_deleted};
use crate::kv::{Compare, Get, Op};
use crate::lease::Lease;
use crate::outage::Outage;
use crate::watch::WatchUpdate;

pub use election::{Election, Leader, Leadership, Observer};
pub use lock::Lock;

const RETRY_FIRST: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);

/// The key of one contender. Dropping a `Contender` deletes the key if a member can be reached; otherwise
/// the key is deleted when the lease ends.
#[derive(Debug)]
pub(crate) struct Contender {
    client: Client,
    /// All contenders have keys with this prefix.
    prefix: Bytes,
    key: Bytes,
    /// The create revision of the key. The contender with the lowest one owns the lock or is the leader.
    revision: i64,
    lease: i64,
    deleted: AtomicBool,
}

impl Contender {
    /// Creates the key, or takes over the key of an earlier attempt with this lease.
    pub(crate) async fn enter(
        client: &Client,
        name: &[u8],
        value: Vec<u8>,
        lease: &Lease,
    ) -> Result<Contender, Error> {
        Contender::enter_as(client, name, &format!("{:x}", lease.id()), value, lease).await
    }

    async fn enter_as(
        client: &Client,
        name: &[u8],
        id: &str,
        value: Vec<u8>,
        lease: &Lease,
    ) -> Result<Contender, Error> {
        let prefix = Bytes::from([name, b"/"].concat());
        let key = Bytes::from([&prefix[..], id.as_bytes()].concat());
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
        let mut outage = Outage::new("create", &key);
        let revision = loop {
            let put = Op::put_leased(&key, value.clone(), lease.id());
            let txn = client.txn().when(Compare::missing(&key));
            let result = while_held(lease, txn.then(put).otherwise(Op::get(&key))).await?;
            match result {
                Ok(response) if response.succeeded => break response.revision,
                Ok(response) => match response.first_get().and_then(|found| found.first()) {
                    Some(kv) if kv.value == value => break kv.create_revision,
                    // The key has an old value: delete it and create it again.
                    Some(kv) => {
                        let unchanged = Compare::created_at(&key, kv.create_revision);
                        let delete = client.txn().when(unchanged).then(Op::delete(&key));
                        let _ = while_held(lease, delete).await?;
                    }
                    None => {}
                },
                // A retry is safe: only this lease uses the key.
                Err(error) if error.may_have_happened() => {
                    outage.fail(error);
                    tokio::time::sleep(backoff.next()).await;
                }
                Err(error) => return Err(error),
            }
        };
        Ok(Contender {
            client: client.clone(),
            prefix,
            key,
            revision,
            lease: lease.id(),
            deleted: AtomicBool::new(false),
        })
    }

    /// Reads the key that was created just before this one.
    fn previous(&self) -> Get {
        let get = self.client.get(&self.prefix).prefix().limit(1);
        get.created_until(self.revision - 1)
            .sorted(SortTarget::Create, SortOrder::Descend)
    }

    fn fenced_client(&self) -> Client {
        let compare =
            Compare::created_at(&self.key, self.revision).message(self.client.namespace());
        let mut client = self.client.clone();
        client.fence = Some(Arc::new(Fence {
            compare,
            lease: self.lease,
        }));
        client
    }

    /// Waits until the key or its lease is lost.
    async fn lost(&self, lease: &Lease) -> Error {
        let mut key = self.client.reflect_key(&self.key);
        let mut outage = Outage::new("watch", &self.key);
        loop {
            match while_held(lease, key.next()).await {
                Err(lost) => return lost,
                Ok(Err(error)) => outage.fail(error),
                Ok(Ok(_)) => match key.cache().get(&self.key) {
                    Some(kv) if kv.create_revision == self.revision => outage.end(),
                    _ => return key_deleted(self.lease),
                },
            }
        }
    }

    /// Waits until no other contender has an older key.
    pub(crate) async fn wait_until_first(&self, lease: &Lease) -> Result<(), Error> {
        loop {
            let found = while_held(lease, self.previous()).await??;
            let Some(previous_key) = found.first() else {
                return self.check_exists(lease).await;
            };
            let builder = self.client.watch(&previous_key.key);
            let builder = builder.without_puts().from_revision(found.revision + 1);
            let mut watch = while_held(lease, builder).await??;
            loop {
                match while_held(lease, watch.next()).await? {
                    Some(Ok(WatchUpdate::Events { .. })) | None => break,
                    Some(Ok(WatchUpdate::Progress { .. })) => {}
                    // The events are gone, so read the keys again.
                    Some(Err(Error::Compacted { .. })) => break,
                    Some(Err(error)) => return Err(error),
                }
            }
        }
    }

    /// Checks that the key still exists. The key is gone if the lease has expired during the wait.
    async fn check_exists(&self, lease: &Lease) -> Result<(), Error> {
        let found = while_held(lease, self.client.get(&self.key)).await??;
        match found.first() {
            Some(kv) if kv.create_revision == self.revision => Ok(()),
            _ => Err(key_deleted(self.lease)),
        }
    }

    /// Deletes the key, so that the next contender can continue.
    pub(crate) async fn leave(self) -> Result<(), Error> {
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
        let mut outage = Outage::new("delete", &self.key);
        let result = loop {
            match self.deletion().await {
                // A retry is safe: the transaction deletes only this contender's key.
                Err(error) if error.may_have_happened() => {
                    outage.fail(error);
                    tokio::time::sleep(backoff.next()).await;
                }
                result => break result.map(|_| ()),
            }
        };
        self.deleted.store(result.is_ok(), Ordering::Relaxed);
        result
    }

    fn deletion(&self) -> crate::kv::Txn {
        let unchanged = Compare::created_at(&self.key, self.revision);
        self.client
            .txn()
            .when(unchanged)
            .then(Op::delete(&self.key))
    }
}

impl Drop for Contender {
    fn drop(&mut self) {
        if self.deleted.load(Ordering::Relaxed) {
            return;
        }
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let deletion = self.deletion();
            runtime.spawn(async move {
                if let Err(error) = deletion.await {
                    tracing::debug!(%error, "could not delete the key of a lock or election; it expires with its lease");
                }
            });
        }
    }
}

/// Runs `work` and cancels it if the lease is lost.
async fn while_held<F: IntoFuture>(lease: &Lease, work: F) -> Result<F::Output, Error> {
    let work = std::pin::pin!(work.into_future());
    let lost = std::pin::pin!(lease.lost());
    match futures::future::select(work, lost).await {
        futures::future::Either::Left((output, _)) => Ok(output),
        futures::future::Either::Right((lost, _)) => Err(lost),
    }
}
