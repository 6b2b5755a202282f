//! Work on objects that takes several requests.

use std::collections::BTreeMap;

use futures::StreamExt;

use super::decode::value_error;
use super::{Format, KeyRole, Object, ObjectKeys, Resource, Resources, own_writes};
use crate::controller::Action;
use crate::error::Error;
use crate::outage::Outage;

impl<R: Resource> Resources<R> {
    /// Reads all objects at one revision, ordered by name. An object that cannot be decoded has an error in its place;
    /// `.into_iter().flatten()` leaves these out.
    pub async fn list(&self) -> Result<Vec<Result<Object<R>, Error>>, Error> {
        let (from, to) = self.key_layout().range();
        let mut pages = self.client.get(from).until(to).pages();
        let mut objects: BTreeMap<String, ObjectKeys> = BTreeMap::new();
        while let Some(page) = pages
            .next()
            .await
            .map_err(|error| self.explain_denial(error, "read"))?
        {
            for kv in page {
                if let Some((role, name)) = self.key_layout().parse(&kv.key) {
                    objects.entry(name.to_owned()).or_default().set(role, kv);
                }
            }
        }
        Ok(objects
            .into_iter()
            .filter_map(|(name, keys)| keys.object(&name).transpose())
            .collect())
    }

    /// Changes the spec, and retries like [`crate::Client::update`]. Returns the new generation.
    ///
    /// # Errors
    /// [`Error::Value`] if the object does not exist, or cannot be decoded.
    pub async fn update(&self, name: &str, mut change: impl FnMut(&mut R)) -> Result<i64, Error> {
        let mut changed = |old: Option<&[u8]>| -> Result<Vec<u8>, String> {
            let mut spec = R::Format::decode(old.ok_or("the object does not exist")?)?;
            change(&mut spec);
            R::Format::encode(&spec)
        };
        let key = self.key_layout().key(KeyRole::Spec, name);
        let update = self.client.update(&key, |old| {
            changed(old)
                .map(Some)
                .map_err(|reason| value_error(name, reason))
        });
        update
            .await
            .inspect(|generation| own_writes::note(&self.client, &key, *generation))
    }

    /// Waits until the condition holds, and returns the object at that time. `None` stands for a missing object. It can miss a
    /// state that does not last, and it also waits through outages, so put it into `tokio::time::timeout`. It fails if the spec cannot be decoded.
    ///
    /// ```no_run
    /// # use mainstay_client::resource::{Object, Resource, Resources};
    /// # async fn example<R: Resource>(sites: Resources<R>) -> Result<(), mainstay_client::Error> {
    /// sites.wait_for("shop", |site| site.is_some_and(Object::is_observed)).await?;
    /// sites.delete("shop").await?;
    /// sites.wait_for("shop", |site| site.is_none()).await?;
    /// # Ok(()) }
    /// ```
    pub async fn wait_for(
        &self,
        name: &str,
        mut condition: impl FnMut(Option<&Object<R>>) -> bool,
    ) -> Result<Option<Object<R>>, Error> {
        let keys = [KeyRole::Spec, KeyRole::Status, KeyRole::Finalizers]
            .map(|role| self.key_layout().key(role, name));
        // Each reflector also reports its first list, so no change gets lost before its watch begins.
        let mut changes = futures::stream::select_all(
            keys.map(|key| self.client.reflect_key(key.as_bytes()).into_stream()),
        );
        let mut outage = Outage::new("read", name.as_bytes());
        loop {
            match self.get(name).await {
                Ok(object) if condition(object.as_ref()) => return Ok(object),
                Ok(_) => {
                    outage.end();
                    changes.next().await.transpose()?;
                }
                Err(error @ Error::Deadline { .. }) => outage.fail_after_retries(error),
                Err(error) => return Err(error),
            }
        }
    }

    /// Runs one of two futures in a reconcile. For a live object, it adds the finalizer and runs `apply`. For one that is being
    /// deleted, it runs `cleanup`, and removes the finalizer if that succeeds. Both may run more than once, and `cleanup` also
    /// after an `apply` that has failed.
    ///
    /// ```no_run
    /// # use mainstay_client::{Client, Error, controller::Action, resource::{Object, Resource, Resources}};
    /// # async fn example<R: Resource>(client: Client, sites: Resources<R>, site: Object<R>) -> Result<Action, Error> {
    /// let route = format!("routes/{}", site.name);
    /// let apply = async { client.put(&route, "on").await.map(|_| Action::AwaitChange) };
    /// let cleanup = async { client.delete(&route).await.map(drop) };
    /// sites.with_finalizer(&site, "routes", apply, cleanup).await
    /// # }
    /// ```
    pub async fn with_finalizer<E: From<Error>>(
        &self,
        object: &Object<R>,
        finalizer: &str,
        apply: impl Future<Output = Result<Action, E>>,
        cleanup: impl Future<Output = Result<(), E>>,
    ) -> Result<Action, E> {
        if !object.is_being_deleted() {
            return match self.add_finalizer(object, finalizer).await {
                Ok(_) => apply.await,
                // The local copy is about to get a newer object.
                Err(Error::Conflict { .. }) => Ok(Action::BackOff),
                Err(error) => Err(error.into()),
            };
        }
        if object.finalizers.iter().any(|name| name == finalizer) {
            cleanup.await?;
            self.remove_finalizer(object, finalizer).await?;
        }
        Ok(Action::AwaitChange)
    }
}
