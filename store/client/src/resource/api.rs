//! Reads and writes objects. Except for `put` and `delete`, the methods that write use optimistic locking:
//! if two clients change an object at the same time, one of them gets [`Error::Conflict`].

use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::object::{FinalizerRecord, StatusRecord, value_error};
use super::{Format, KeyLayout, KeyRole, Object, ObjectKeys, Resource, own_writes};
use crate::client::Client;
use crate::controller::Objects;
use crate::error::Error;
use crate::kv::{Compare, Op, OpResponse, Txn};
use crate::reflector::Reflector;

/// Reads and writes the objects of one kind.
#[derive(Debug)]
pub struct Resources<R: Resource> {
    pub(super) client: Client,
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
        Objects::new(reflector.cache(), self.key_layout.clone())
    }

    pub(crate) fn key_layout(&self) -> &KeyLayout {
        &self.key_layout
    }

    /// Reads an object. All its keys are from the same revision.
    pub async fn get(&self, name: &str) -> Result<Option<Object<R>>, Error> {
        self.read(name).await?.object(name)
    }

    async fn read(&self, name: &str) -> Result<ObjectKeys, Error> {
        let roles = [KeyRole::Spec, KeyRole::Status, KeyRole::Finalizers];
        let gets = roles.map(|role| Op::get(self.key_layout.key(role, name)));
        let txn = gets.into_iter().fold(self.client.txn(), Txn::then);
        let response = txn.await?;
        let mut found = response
            .responses
            .into_iter()
            .map(|response| match response {
                OpResponse::Get(found) => found.kvs.into_iter().next().map(Arc::new),
                _ => None,
            });
        let mut next_kv = || found.next().flatten();
        Ok(ObjectKeys {
            spec: next_kv(),
            status: next_kv(),
            finalizers: next_kv(),
        })
    }

    /// Creates the object or replaces its spec. Returns the new generation.
    pub async fn put(&self, name: &str, spec: &R) -> Result<i64, Error> {
        let (key, value) = self.encode_spec(name, spec)?;
        Ok(self.client.put(key, value).await?.revision)
    }

    /// Creates an object.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the object exists already.
    pub async fn create(&self, name: &str, spec: &R) -> Result<i64, Error> {
        let (key, value) = self.encode_spec(name, spec)?;
        let txn = self.client.txn().when(Compare::missing(&key));
        self.commit(name, txn.then(Op::put(key, value))).await
    }

    /// Replaces the spec.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the spec has changed since `object` was read.
    pub async fn replace(&self, object: &Object<R>, spec: &R) -> Result<i64, Error> {
        let (key, value) = self.encode_spec(&object.name, spec)?;
        let unchanged = Compare::unchanged_since(&key, object.generation);
        let txn = self.client.txn().when(unchanged);
        self.commit(&object.name, txn.then(Op::put(key, value)))
            .await
    }

    fn encode_spec(&self, name: &str, spec: &R) -> Result<(String, Vec<u8>), Error> {
        if name.is_empty() {
            return Err(value_error(
                R::KIND,
                "the name of the object is empty".to_owned(),
            ));
        }
        let value = R::Format::encode(spec).map_err(|reason| value_error(name, reason))?;
        Ok((self.key_layout.key(KeyRole::Spec, name), value))
    }

    /// Deletes the object. If it has finalizers, it disappears when the last one is removed.
    pub async fn delete(&self, name: &str) -> Result<(), Error> {
        let key = |role| self.key_layout.key(role, name);
        let txn = self
            .client
            .txn()
            .when(Compare::missing(key(KeyRole::Finalizers)));
        let txn = txn.then(Op::delete(key(KeyRole::Spec)));
        let txn = txn.then(Op::delete(key(KeyRole::Status)));
        txn.otherwise(Op::delete(key(KeyRole::Spec))).await?;
        Ok(())
    }

    /// Writes the status together with the generation of `object`. Writes nothing if both are unchanged. You can call it again
    /// with the same object.
    ///
    /// # Errors
    /// [`Error::Conflict`] if another client has changed the status, or if the object does not exist any more.
    pub async fn update_status(&self, object: &Object<R>, status: R::Status) -> Result<(), Error> {
        let written = object.written_revision.load(Relaxed);
        if written == 0 && object.is_observed() && object.status.as_ref() == Some(&status) {
            return Ok(());
        }
        let record = StatusRecord {
            observed_generation: object.generation,
            status,
        };
        let value = serde_json::to_vec(&record);
        let value = value.map_err(|error| value_error(&object.name, error.to_string()))?;
        let key = self.key_layout.key(KeyRole::Status, &object.name);
        let txn = self.client.txn().when(self.still_exists(object));
        let txn = txn.when(Compare::unchanged_since(
            &key,
            object.status_revision.max(written),
        ));
        let revision = self
            .commit(&object.name, txn.then(Op::put(key, value)))
            .await?;
        object.written_revision.fetch_max(revision, Relaxed);
        own_writes::note(self, revision);
        Ok(())
    }

    /// The condition that the object still exists and was not replaced by another one with the same name.
    fn still_exists(&self, object: &Object<R>) -> Compare {
        let key = |role| self.key_layout.key(role, &object.name);
        match object.is_being_deleted() {
            true => Compare::unchanged_since(key(KeyRole::Finalizers), object.finalizers_revision),
            false => Compare::created_at(key(KeyRole::Spec), object.created),
        }
    }

    /// Adds a finalizer: the object cannot disappear until you call [`Resources::remove_finalizer`]. Also saves
    /// the current spec, so that it is available for the cleanup. Returns false if nothing had to change.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the object has changed since it was read.
    pub async fn add_finalizer(&self, object: &Object<R>, finalizer: &str) -> Result<bool, Error> {
        let keys = self.read(&object.name).await?;
        let old_record = keys.finalizer_record()?;
        let conflict = || self.conflict(&object.name);
        let spec = keys.spec.filter(|kv| kv.mod_revision == object.generation);
        let spec = spec.ok_or_else(conflict)?;
        let mut record = FinalizerRecord::new(object.created, object.generation, &spec.value);
        if let Some(old_record) = old_record {
            let same_spec =
                old_record.generation == record.generation && old_record.created == record.created;
            if same_spec && old_record.finalizers.iter().any(|name| name == finalizer) {
                return Ok(false);
            }
            if old_record.created != record.created {
                return Err(conflict());
            }
            record.finalizers = old_record.finalizers;
        }
        if !record.finalizers.iter().any(|name| name == finalizer) {
            record.finalizers.push(finalizer.to_owned());
        }
        let finalizers_revision = keys.finalizers.map_or(0, |kv| kv.mod_revision);
        let put = self.put_finalizers(&object.name, &record)?;
        let spec_key = self.key_layout.key(KeyRole::Spec, &object.name);
        let txn = self.if_finalizers_unchanged(&object.name, finalizers_revision);
        let txn = txn.when(Compare::unchanged_since(spec_key, object.generation));
        self.commit(&object.name, txn.then(put)).await?;
        Ok(true)
    }

    /// Removes a finalizer. An object that is being deleted disappears with its last finalizer.
    pub async fn remove_finalizer(&self, object: &Object<R>, finalizer: &str) -> Result<(), Error> {
        let name = &object.name;
        let keys = self.read(name).await?;
        let Some((kv, mut record)) = keys.finalizers.as_deref().zip(keys.finalizer_record()?)
        else {
            return Ok(());
        };
        if record.created != object.created {
            return Ok(());
        }
        record.finalizers.retain(|known| known != finalizer);
        let txn = self.if_finalizers_unchanged(name, kv.mod_revision);
        let spec = keys.spec.as_deref();
        let spec = spec.filter(|spec| spec.create_revision == record.created);
        let key = |role| self.key_layout.key(role, name);
        let txn = match (record.finalizers.is_empty(), spec) {
            (false, _) => txn.then(self.put_finalizers(name, &record)?),
            (true, Some(spec)) => txn
                .when(Compare::created_at(
                    key(KeyRole::Spec),
                    spec.create_revision,
                ))
                .then(Op::delete(key(KeyRole::Finalizers))),
            (true, None) => txn
                .then(Op::delete(key(KeyRole::Finalizers)))
                .then(Op::delete(key(KeyRole::Status))),
        };
        own_writes::note(self, self.commit(name, txn).await?);
        Ok(())
    }

    /// Deletes the status key of an object that does not exist any more, if the key still has this revision.
    pub(crate) async fn delete_orphaned_status(
        &self,
        name: &str,
        revision: i64,
    ) -> Result<(), Error> {
        let key = |role| self.key_layout.key(role, name);
        let txn = self.client.txn().when(Compare::missing(key(KeyRole::Spec)));
        let txn = txn.when(Compare::missing(key(KeyRole::Finalizers)));
        let txn = txn.when(Compare::unchanged_since(key(KeyRole::Status), revision));
        txn.then(Op::delete(key(KeyRole::Status))).await?;
        Ok(())
    }

    fn if_finalizers_unchanged(&self, name: &str, revision: i64) -> Txn {
        let key = self.key_layout.key(KeyRole::Finalizers, name);
        self.client
            .txn()
            .when(Compare::unchanged_since(key, revision))
    }

    fn put_finalizers(&self, name: &str, record: &FinalizerRecord) -> Result<Op, Error> {
        let value = serde_json::to_vec(record);
        let value = value.map_err(|error| value_error(name, error.to_string()))?;
        Ok(Op::put(
            self.key_layout.key(KeyRole::Finalizers, name),
            value,
        ))
    }

    async fn commit(&self, name: &str, txn: Txn) -> Result<i64, Error> {
        let response = txn.await?;
        match response.succeeded {
            true => Ok(response.revision),
            false => Err(self.conflict(name)),
        }
    }

    fn conflict(&self, name: &str) -> Error {
        Error::Conflict {
            key: self.key_layout.key(KeyRole::Spec, name),
        }
    }
}
