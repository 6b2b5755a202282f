//! Reads and writes objects. Except for `put` and `delete`, the methods that write use optimistic locking:
//! if two clients change an object at the same time, one of them gets [`Error::Conflict`].

use std::marker::PhantomData;

use super::batch::deletion;
use super::decode::value_error;
use super::records::{FinalizerRecord, SavedSpec};
use super::{Batch, KeyLayout, KeyRole, Object, ObjectKeys, Resource, own_writes};
use crate::client::Client;
use crate::controller::Objects;
use crate::error::Error;
use crate::kv::{Compare, Op, OpResponse, Put, Txn};
use crate::reflector::Reflector;

/// Reads and writes the objects of one kind.
#[derive(Debug)]
pub struct Resources<R: Resource> {
    pub(crate) client: Client,
    key_layout: KeyLayout,
    kind: PhantomData<fn() -> R>,
}

impl<R: Resource> Clone for Resources<R> {
    fn clone(&self) -> Self {
        Resources {
            client: self.client.clone(),
            key_layout: self.key_layout.clone(),
            kind: PhantomData,
        }
    }
}

impl Client {
    pub fn resources<R: Resource>(&self) -> Resources<R> {
        Resources {
            client: self.clone(),
            key_layout: KeyLayout::of(R::KIND),
            kind: PhantomData,
        }
    }
}

impl<R: Resource> Resources<R> {
    /// Creates a local copy of all keys of this kind.
    pub fn reflect(&self) -> Reflector {
        let (from, to) = self.key_layout.range();
        self.client.reflect_range(from, to)
    }

    /// Decodes objects from a local copy. `reflector` must come from [`Resources::reflect`].
    pub fn objects(&self, reflector: &Reflector) -> Objects<R> {
        Objects::of(reflector.cache())
    }

    pub(crate) fn key_layout(&self) -> &KeyLayout {
        &self.key_layout
    }

    /// Reads an object. All its keys are from the same revision.
    pub async fn get(&self, name: &str) -> Result<Option<Object<R>>, Error> {
        self.read(name).await?.object(name)
    }

    /// The error that a controller has written into the status key, because it cannot decode the spec.
    pub async fn reported_error(&self, name: &str) -> Result<Option<String>, Error> {
        let record = self.read(name).await?.status_record::<R>();
        Ok(record
            .and_then(|record| record.error)
            .map(|error| error.message))
    }

    pub(super) async fn read(&self, name: &str) -> Result<ObjectKeys, Error> {
        let gets = KeyRole::ALL.map(|role| Op::get(self.key_layout.key(role, name)));
        let response = gets.into_iter().fold(self.client.txn(), Txn::then).await;
        let response = response.map_err(|error| self.explain_denial(error, "read"))?;
        let mut keys = ObjectKeys::default();
        for (role, response) in KeyRole::ALL.into_iter().zip(response.responses) {
            if let OpResponse::Get(found) = response
                && let Some(kv) = found.kvs.into_iter().next()
            {
                keys.set(role, kv);
            }
        }
        Ok(keys)
    }

    pub(super) fn explain_denial(&self, error: Error, verb: &str) -> Error {
        self.client.explain_denial(error, || {
            format!("{verb} the prefixes '{0}/' and '{0}.'", R::KIND)
        })
    }

    /// Creates the object or replaces its spec. Returns the new generation. An existing object keeps its lease and its owner.
    ///
    /// While an object with this name is being deleted, this creates its successor, which appears when the old object is gone.
    pub async fn put(&self, name: &str, spec: &R) -> Result<i64, Error> {
        self.client.batch().put(name, spec).await
    }

    /// Creates an object.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the object exists already, or is still being deleted.
    pub async fn create(&self, name: &str, spec: &R) -> Result<i64, Error> {
        self.client.batch().create(name, spec).await
    }

    /// Creates a child of `owner`, which may have any kind within the client's namespace. When the owner is gone, with all its finalizers,
    /// a controller deletes the child. That is a controller that reconciles the child's kind or [`owns`](crate::controller::Controller::owns) it.
    /// It need not run when the owner is deleted.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the child exists already, or if the owner was deleted. In a reconcile, [`Error::Value`] if the
    /// controller and its manager would not delete the child.
    pub async fn create_owned<O: Resource>(
        &self,
        name: &str,
        spec: &R,
        owner: &Object<O>,
    ) -> Result<i64, Error> {
        self.client.batch().create_owned(name, spec, owner).await
    }

    /// Replaces the spec. The object keeps its lease and its owner.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the spec has changed since `object` was read.
    pub async fn replace(&self, object: &Object<R>, spec: &R) -> Result<i64, Error> {
        self.client.batch().replace(object, spec).await
    }

    /// Deletes the object. If it has finalizers, it disappears when the last one is removed.
    pub async fn delete(&self, name: &str) -> Result<(), Error> {
        let response = deletion(&self.client, &self.key_layout, name).await;
        let response = response.map_err(|error| self.explain_denial(error, "read and write"))?;
        if matches!(response.responses.first(), Some(OpResponse::Delete(spec)) if spec.count > 0) {
            own_writes::note(
                &self.client,
                &self.key_layout.key(KeyRole::Spec, name),
                response.revision,
            );
        }
        Ok(())
    }

    /// Writes the status together with the generation of `object`. Sends no request if `object` already has both. You can call it again
    /// with the same object. With an object from a [cache](Objects), a second call works only within one reconcile.
    ///
    /// # Errors
    /// [`Error::Conflict`] if another client has changed the status, or if the object does not exist any more.
    pub async fn update_status(&self, object: &Object<R>, status: R::Status) -> Result<(), Error> {
        let batch = self.client.batch().update_status(object, status);
        if batch.changes_nothing() {
            return Ok(());
        }
        batch.await.map(drop)
    }

    /// Adds a finalizer: the object cannot disappear until you call [`Resources::remove_finalizer`]. Also saves
    /// the current spec, so that it is available for the cleanup. Returns false if nothing had to change.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the object has changed since it was read.
    pub async fn add_finalizer(&self, object: &Object<R>, finalizer: &str) -> Result<bool, Error> {
        let name = &object.name;
        let keys = self.read(name).await?;
        let old = keys
            .finalizer_record()
            .map_err(|reason| value_error(name, reason))?;
        if keys.revision(KeyRole::Spec) != object.spec_revision()
            || old
                .as_ref()
                .is_some_and(|old| old.created != object.created)
        {
            return Err(Error::Conflict {
                key: self.key_layout.key(KeyRole::Spec, name),
            });
        }
        let has_spec = old
            .as_ref()
            .is_some_and(|old| old.saved.generation == object.generation);
        let mut finalizers = old.map_or_else(Vec::new, |old| old.finalizers);
        match finalizers.iter().any(|known| known == finalizer) {
            true if has_spec => return Ok(false),
            true => {}
            false => finalizers.push(finalizer.to_owned()),
        }
        let saved = SavedSpec::new(object.generation, &object.spec_bytes);
        let put = self.put_finalizers(
            name,
            &FinalizerRecord {
                finalizers,
                created: object.created,
                saved,
            },
        )?;
        let batch = self.if_unchanged(KeyRole::Finalizers, name, &keys);
        batch
            .when(self.key_layout.is_unchanged(KeyRole::Spec, name, &keys))
            .change::<R>(name, put)
            .await?;
        Ok(true)
    }

    /// Removes a finalizer. An object that is being deleted disappears with its last finalizer.
    pub async fn remove_finalizer(&self, object: &Object<R>, finalizer: &str) -> Result<(), Error> {
        let name = &object.name;
        let keys = self.read(name).await?;
        let record = keys
            .finalizer_record()
            .map_err(|reason| value_error(name, reason))?;
        let Some(mut record) = record.filter(|record| record.created == object.created) else {
            return Ok(());
        };
        record.finalizers.retain(|known| known != finalizer);
        let batch = self.if_unchanged(KeyRole::Finalizers, name, &keys);
        let is_alive = keys
            .get(KeyRole::Spec)
            .is_some_and(|spec| spec.create_revision == record.created);
        let key = |role| self.key_layout.key(role, name);
        let delete = |role| self.client.delete(key(role));
        let batch = match (record.finalizers.is_empty(), is_alive) {
            (false, _) => batch.change::<R>(name, self.put_finalizers(name, &record)?),
            (true, true) => batch
                .when(Compare::created_at(key(KeyRole::Spec), record.created))
                .change::<R>(name, delete(KeyRole::Finalizers)),
            (true, false) => batch
                .change::<R>(name, delete(KeyRole::Finalizers))
                .then_do(delete(KeyRole::Status)),
        };
        batch.await.map(drop)
    }

    pub(super) fn if_unchanged(&self, role: KeyRole, name: &str, keys: &ObjectKeys) -> Batch {
        self.client
            .batch()
            .guard::<R>(name, self.key_layout.is_unchanged(role, name, keys))
    }

    fn put_finalizers(&self, name: &str, record: &FinalizerRecord) -> Result<Put, Error> {
        let value = serde_json::to_vec(record).map_err(|error| value_error(name, error))?;
        Ok(self
            .client
            .put(self.key_layout.key(KeyRole::Finalizers, name), value))
    }
}
