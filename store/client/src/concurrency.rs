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
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use mainstay_proto::etcdserverpb::range_request::{SortOrder, SortTarget};

use crate::backoff::Backoff;
use crate::client::Client;
use crate::error::Error;
use crate::fence::{Fence, KEY_LOST};
use crate::kv::{Compare, Get, Op};
use crate::lease::Lease;
use crate::outage::Outage;
use crate::reflector::Change;
use crate::watch::WatchUpdate;

pub use election::{Election, Leader, Leadership, Observer};
pub use lock::Lock;

const RETRY_FIRST: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);
const RELEASED: &str = "its owner has given up the key";

/// The key of one contender. Dropping a `Contender` deletes the key if a member can be reached; otherwise
/// the key is deleted when the lease ends. That deletion can arrive after the next call with the same lease has adopted the key.
/// So a contender that adopts a key writes it, and the deletion spares a key that was written since.
#[derive(Debug)]
pub(crate) struct Contender {
    client: Client,
    /// All contenders have keys with this prefix.
    prefix: Bytes,
    key: Bytes,
    /// The create revision of the key. The contender with the lowest one owns the lock or is the leader.
    revision: i64,
    /// The revision of this contender's last successful write of the key.
    written_at: AtomicI64,
    lease: i64,
    deleted: AtomicBool,
    fence: Arc<Fence>,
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
        let (revision, written_at) = loop {
            match while_held(lease, write_key(client, &key, &value, lease.id())).await? {
                Ok(Some(revisions)) => break revisions,
                Ok(None) => {}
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
            fence: Fence::new(client, &key, revision, Some(&prefix), lease),
            prefix,
            key,
            revision,
            written_at: AtomicI64::new(written_at),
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
        self.client.with_fence(&self.fence)
    }

    /// Waits until the fence ends or the lease is lost.
    async fn lost(&self, lease: &Lease) -> Error {
        while_held(lease, self.fence.ended())
            .await
            .unwrap_or_else(|lost| lost)
    }

    /// Ends the fence when the key is deleted, or when a restore has brought back an older key.
    fn watch_key(&self) -> impl Future<Output = Error> + use<> {
        let mut reflector = self.client.reflect_key(&self.key);
        let mut outage = Outage::new("watch", &self.key);
        let (key, revision) = (self.key.clone(), self.revision);
        let (fence, previous) = (self.fence.clone(), self.previous());
        async move {
            loop {
                let has_older = match reflector.next().await {
                    // After a restore, the reflector lists again. Its first list can follow a restore too.
                    Ok(Change::Synced { .. }) => {
                        previous.clone().await.map(|found| found.first().is_some())
                    }
                    other => other.map(|_| false),
                };
                let exists = reflector
                    .cache()
                    .get(&key)
                    .is_some_and(|kv| kv.create_revision == revision);
                match has_older {
                    Ok(false) if exists => outage.end(),
                    Ok(_) => return fence.end(KEY_LOST),
                    Err(error) => {
                        outage.fail(error);
                        reflector.list_again();
                    }
                }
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
            _ => Err(self.fence.end(KEY_LOST)),
        }
    }

    /// Deletes the key, so that the next contender can continue.
    pub(crate) async fn leave(self) -> Result<(), Error> {
        self.fence.end(RELEASED);
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
        let mut outage = Outage::new("delete", &self.key);
        let mut seen_at = self.written_at.load(Ordering::Relaxed);
        let result = loop {
            match self.deletion(seen_at).otherwise(Op::get(&self.key)).await {
                Ok(response) => match response.first_get().and_then(|found| found.first()) {
                    Some(kv) if kv.create_revision == self.revision => seen_at = kv.mod_revision,
                    _ => break Ok(()),
                },
                // A retry is safe: the transaction deletes only this contender's key.
                Err(error) if error.may_have_happened() => {
                    outage.fail(error);
                    tokio::time::sleep(backoff.next()).await;
                }
                Err(error) => break Err(error),
            }
        };
        self.deleted.store(result.is_ok(), Ordering::Relaxed);
        result
    }

    /// Changes the value of the key.
    async fn replace(&self, value: Vec<u8>) -> Result<(), Error> {
        let client = self.fenced_client();
        let written = client.put(&self.key, value).lease(self.lease).await?;
        self.written_at
            .fetch_max(written.revision, Ordering::Relaxed);
        Ok(())
    }

    /// Deletes the key if it was last written at this revision.
    fn deletion(&self, written_at: i64) -> crate::kv::Txn {
        let unchanged = Compare::unchanged_since(&self.key, written_at);
        self.client
            .txn()
            .when(unchanged)
            .then(Op::delete(&self.key))
    }
}

impl Drop for Contender {
    fn drop(&mut self) {
        self.fence.end(RELEASED);
        if self.deleted.load(Ordering::Relaxed) {
            return;
        }
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let deletion = self.deletion(self.written_at.load(Ordering::Relaxed));
            runtime.spawn(async move {
                if let Err(error) = deletion.await {
                    tracing::debug!(%error, "could not delete the key of a lock or election; it expires with its lease");
                }
            });
        }
    }
}

/// Creates or adopts the key, and returns its create revision and the revision of the write. `None` means that the caller must
/// try again. Each write has a condition, so one that arrives late changes nothing.
async fn write_key(
    client: &Client,
    key: &Bytes,
    value: &[u8],
    lease: i64,
) -> Result<Option<(i64, i64)>, Error> {
    let put = || Op::put_leased(key, value, lease);
    let create = client.txn().when(Compare::missing(key)).then(put());
    let created = create.otherwise(Op::get(key)).await?;
    if created.succeeded {
        return Ok(Some((created.revision, created.revision)));
    }
    let Some(existing) = created.first_get().and_then(|found| found.first()) else {
        return Ok(None);
    };
    let if_unchanged = client
        .txn()
        .when(Compare::unchanged_since(key, existing.mod_revision));
    if existing.value != value {
        // The key has an old value: delete it and create it again.
        return if_unchanged.then(Op::delete(key)).await.map(|_| None);
    }
    let adopted = if_unchanged.then(put()).await?;
    Ok(adopted
        .succeeded
        .then_some((existing.create_revision, adopted.revision)))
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
