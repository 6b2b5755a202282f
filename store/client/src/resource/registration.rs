//! An object that exists while its process runs.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;

use super::batch::encode_spec;
use super::decode::value_error;
use super::{Format, KeyRole, Object, Resource, Resources};
use crate::backoff::Backoff;
use crate::controller::signals;
use crate::error::Error;
use crate::fence::{Fence, KEY_LOST};
use crate::kv::Compare;
use crate::lease::Lease;
use crate::outage::Outage;

/// Back-off between attempts to register.
const RETRY_FIRST: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);

/// Keeps an object on a lease while this process works, and registers the object again after a loss. Other programs see the object
/// disappear within the TTL if this process dies, freezes or is cut off.
///
/// ```no_run
/// # use std::time::Duration;
/// # use mainstay_client::{Client, Error, resource::{Json, Resource}};
/// # #[derive(Clone, serde::Serialize, serde::Deserialize)] struct Worker { slots: u32 }
/// # impl Resource for Worker { const KIND: &'static str = "workers"; type Status = (); type Format = Json; }
/// # async fn example(client: Client) -> Result<(), Error> {
/// let registration = client.resources().register("w1", Worker { slots: 8 }, Duration::from_secs(10));
/// registration.until_signal().run(|me| async move {
///     println!("registered in revision {}", me.created);
///     std::future::pending().await
/// }).await
/// # }
/// ```
#[must_use = "a registration is made by `run`"]
pub struct Registration<R: Resource> {
    resources: Resources<R>,
    name: String,
    spec: R,
    ttl: Duration,
    stop: BoxFuture<'static, ()>,
}

impl<R: Resource> Resources<R> {
    /// Prepares an object that lives on a lease with this TTL.
    pub fn register(&self, name: impl Into<String>, spec: R, ttl: Duration) -> Registration<R> {
        Registration {
            resources: self.clone(),
            name: name.into(),
            spec,
            ttl,
            stop: Box::pin(std::future::pending()),
        }
    }
}

impl<R: Resource> Registration<R> {
    /// When `stop` completes, cancels the work and deletes the object.
    pub fn until(self, stop: impl Future<Output = ()> + Send + 'static) -> Registration<R> {
        Registration {
            stop: Box::pin(stop),
            ..self
        }
    }

    /// Stops at SIGTERM or Ctrl-C, like [`Controller::until_signal`](crate::controller::Controller::until_signal).
    pub fn until_signal(self) -> Registration<R> {
        self.until(signals::wait_for_signal())
    }

    /// Creates the object, and calls `work` with it. When `work` returns, this deletes the object and returns the same result.
    ///
    /// If the lease is lost or somebody deletes the object, the future of `work` is dropped, and the store refuses its writes, as it
    /// does for a [deposed leader](crate::controller::LeaderElection). Then the object is created again with its latest spec, and
    /// `work` is called again. The new object has another [`Object::reference`], so assign work to that reference, and not to the name.
    ///
    /// Within `work`, a controller with an election has the fence of that election instead.
    ///
    /// While another process has an object with this name, this waits and logs warnings. So does it during an outage.
    ///
    /// # Errors
    /// Those of `work`, [`Error::Refused`] without the permission, and [`Error::Value`] if the object exists without a lease.
    pub async fn run<F, E>(self, work: impl FnMut(Arc<Object<R>>) -> F) -> Result<(), E>
    where
        F: Future<Output = Result<(), E>>,
        E: From<Error>,
    {
        let mut keeper = Keeper {
            key: self.resources.key_layout().key(KeyRole::Spec, &self.name),
            value: encode_spec(&self.name, &self.spec)?.into(),
            resources: self.resources,
            name: self.name,
            ttl: self.ttl,
            last_lease: None,
        };
        let result = tokio::select! {
            biased;
            () = self.stop => Ok(()),
            result = keeper.run(work) => result,
        };
        if let Some(lease) = keeper.last_lease {
            keeper.resources.client.give_up_lease(lease).await;
        }
        result
    }
}

struct Keeper<R: Resource> {
    resources: Resources<R>,
    name: String,
    key: String,
    /// The latest spec that could be decoded.
    value: Bytes,
    ttl: Duration,
    /// The lease that may still have the object.
    last_lease: Option<i64>,
}

impl<R: Resource> Keeper<R> {
    async fn run<F, E>(&mut self, mut work: impl FnMut(Arc<Object<R>>) -> F) -> Result<(), E>
    where
        F: Future<Output = Result<(), E>>,
        E: From<Error>,
    {
        let client = self.resources.client.clone();
        loop {
            let (lease, object) = self.register().await?;
            tracing::info!(key = self.key, "registered");
            let (created, object) = (object.created, Arc::new(object));
            let fence = Fence::new(&client, self.key.as_bytes(), created, None, &lease);
            let lost = tokio::select! {
                lost = self.follow(&fence, &lease, created) => lost,
                result = fence.run(&client, async { work(object).await }) => match (result, fence.check()) {
                    // The fence may have caused the error of the work.
                    (Ok(Err(_)), Err(lost)) | (Err(lost), _) => lost,
                    (Ok(result), _) => {
                        fence.end("the work has ended");
                        return result;
                    }
                },
            };
            tracing::warn!(key = self.key, error = %lost, "the registration is lost, registering again");
        }
    }

    async fn register(&mut self) -> Result<(Lease, Object<R>), Error> {
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
        let mut outage = Outage::new("register", self.key.as_bytes());
        loop {
            match self.try_register().await {
                Ok(registered) => return Ok(registered),
                Err(error) if error.is_lasting() => return Err(error),
                Err(Error::Conflict { .. }) => outage.fail("an object with this name still exists"),
                Err(error) => outage.fail(error),
            }
            tokio::time::sleep(backoff.next()).await;
        }
    }

    async fn try_register(&mut self) -> Result<(Lease, Object<R>), Error> {
        let client = &self.resources.client;
        if let Some(lease) = self.last_lease {
            client.revoke_lease(lease).await?;
            self.last_lease = None;
        }
        let keys = self.resources.read(&self.name).await?;
        if keys.get(KeyRole::Spec).is_some_and(|kv| kv.lease == 0) {
            return Err(value_error(
                &self.key,
                "the object exists without a lease, so it never expires; delete it",
            ));
        }
        if !keys.is_gone() {
            return Err(Error::Conflict {
                key: self.key.clone(),
            });
        }
        let spec =
            R::Format::decode(&self.value).map_err(|reason| value_error(&self.name, reason))?;
        let lease = client.lease(self.ttl).await?;
        self.last_lease = Some(lease.id());
        let old_status =
            client.delete(self.resources.key_layout().key(KeyRole::Status, &self.name));
        let batch = client
            .batch()
            .create_encoded::<R>(&self.name, self.value.to_vec(), lease.id());
        let created = batch.then_do(old_status).await?;
        let object = Object {
            created,
            generation: created,
            lease: lease.id(),
            spec_bytes: self.value.clone(),
            ..Object::new(&self.name, spec)
        };
        Ok((lease, object.for_one_writer()))
    }

    /// Remembers each new spec, and ends the fence when the object is deleted.
    async fn follow(&mut self, fence: &Fence, lease: &Lease, created: i64) -> Error {
        let client = &self.resources.client;
        let mut reflector = client.reflect_key(self.key.as_bytes());
        let mut outage = Outage::new("follow", self.key.as_bytes());
        loop {
            if let Err(error) = reflector.next().await {
                outage.fail(error);
                continue;
            }
            let Some(kv) = reflector
                .cache()
                .get(&self.key)
                .filter(|kv| kv.create_revision == created)
            else {
                return fence.end(KEY_LOST);
            };
            if R::Format::decode(&kv.value).is_ok() {
                self.value = kv.value.clone();
            }
            // `etcdctl put` detaches the key, and the object would outlive this process.
            if kv.lease != lease.id() {
                let attach = client.put(&self.key, "").keep_value().lease(lease.id());
                let txn = client.txn().when(Compare::created_at(&self.key, created));
                if let Err(error) = txn.then_do(attach).await {
                    outage.fail(error);
                    tokio::time::sleep(RETRY_MAX).await;
                    reflector.list_again();
                    continue;
                }
            }
            outage.end();
        }
    }
}
