//! Changes several objects in one transaction.

use std::collections::HashSet;
use std::future::IntoFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use futures::FutureExt;
use futures::future::BoxFuture;

use super::decode::value_error;
use super::records::StatusRecord;
use super::{Format, KeyLayout, KeyRole, Object, ObjectRef, Resource, own_writes};
use crate::client::Client;
use crate::error::Error;
use crate::kv::{Compare, Op, Step};

/// Changes of objects of any kinds. The store applies all of them, or none. `.await` sends them, and returns the new revision.
///
/// ```no_run
/// # use mainstay_client::{Client, Error, resource::{Json, Object, Resource}};
/// # #[derive(Clone, serde::Serialize, serde::Deserialize)] struct Account(i64);
/// # impl Resource for Account { const KIND: &'static str = "accounts"; type Status = (); type Format = Json; }
/// # async fn example(client: Client, from: Object<Account>, to: Object<Account>) -> Result<(), Error> {
/// client.batch().replace(&from, &Account(from.spec.0 - 5)).replace(&to, &Account(to.spec.0 + 5)).await?;
/// # Ok(()) }
/// ```
///
/// A member takes 128 conditions and 128 operations by default. A change needs at most three of each, so 40 changes always fit.
/// A batch may change the spec and the status of an object once each, and a deletion changes both.
///
/// # Errors
/// [`Error::Conflict`] if a condition is false, and [`Error::Value`] if a change is invalid. Then nothing has changed.
#[must_use = "a batch is sent by .await"]
#[derive(Debug)]
pub struct Batch {
    client: Client,
    conditions: Vec<Compare>,
    steps: Vec<Step>,
    /// The spec keys of the objects that have conditions.
    guarded: Vec<String>,
    /// One key for each object that changes.
    changed: Vec<String>,
    claimed: HashSet<String>,
    statuses: Vec<StatusWrite>,
    /// The first change that cannot be sent.
    error: Option<Error>,
}

#[derive(Debug)]
struct StatusWrite {
    key: String,
    /// The mod revision of the key when the object was read.
    read_revision: i64,
    written_revision: Option<Arc<AtomicI64>>,
}

impl Client {
    pub fn batch(&self) -> Batch {
        Batch {
            client: self.clone(),
            conditions: Vec::new(),
            steps: Vec::new(),
            guarded: Vec::new(),
            changed: Vec::new(),
            claimed: HashSet::new(),
            statuses: Vec::new(),
            error: None,
        }
    }
}

fn key<R: Resource>(role: KeyRole, name: &str) -> String {
    KeyLayout::of(R::KIND).key(role, name)
}

pub(super) fn encode_spec<R: Resource>(name: &str, spec: &R) -> Result<Vec<u8>, Error> {
    if name.is_empty() {
        return Err(value_error(R::KIND, "the name of the object is empty"));
    }
    R::Format::encode(spec).map_err(|reason| value_error(name, reason))
}

impl Batch {
    /// Creates an object. No object with this name may exist, not even one that is being deleted.
    pub fn create<R: Resource>(self, name: &str, spec: &R) -> Batch {
        self.create_leased(name, spec, 0)
    }

    /// Like [`Batch::create`], for an object that is deleted when this lease ends. See also [`Resources::register`](super::Resources::register).
    pub fn create_leased<R: Resource>(self, name: &str, spec: &R, lease: i64) -> Batch {
        self.try_with(encode_spec(name, spec), |batch, value| {
            batch.create_encoded::<R>(name, value, lease)
        })
    }

    pub(super) fn create_encoded<R: Resource>(
        self,
        name: &str,
        value: Vec<u8>,
        lease: i64,
    ) -> Batch {
        let put = self
            .client
            .put(key::<R>(KeyRole::Spec, name), value)
            .lease(lease);
        self.guard::<R>(name, Compare::missing(key::<R>(KeyRole::Spec, name)))
            .when(Compare::missing(key::<R>(KeyRole::Finalizers, name)))
            .claim::<R>(KeyRole::Spec, name)
            .change::<R>(name, put)
    }

    /// Like [`Batch::create`], for a child that ends with its owner: see [`Resources::create_owned`](super::Resources::create_owned).
    pub fn create_owned<R: Resource, O: Resource>(
        self,
        name: &str,
        spec: &R,
        owner: &Object<O>,
    ) -> Batch {
        let reference = self.encode_reference::<R>(name, &owner.reference());
        let owner_exists = Compare::created_at(key::<O>(KeyRole::Spec, &owner.name), owner.created);
        self.create(name, spec)
            .guard::<O>(&owner.name, owner_exists)
            .try_with(reference, |batch, value| {
                let put = batch.client.put(key::<R>(KeyRole::Owner, name), value);
                batch.then_do(put)
            })
    }

    fn encode_reference<R: Resource>(
        &self,
        name: &str,
        owner: &ObjectRef,
    ) -> Result<Vec<u8>, Error> {
        let key = key::<R>(KeyRole::Owner, name);
        if own_writes::lacks_collector(&self.client, &key) {
            let reason = "no controller would delete this child after its owner; call `Controller::owns` for its kind";
            return Err(value_error(&key, reason));
        }
        serde_json::to_vec(owner).map_err(|error| value_error(name, error))
    }

    /// Creates the object or replaces its spec, without a condition. An existing object keeps its lease and its owner.
    pub fn put<R: Resource>(self, name: &str, spec: &R) -> Batch {
        self.try_with(encode_spec(name, spec), |batch, value| {
            let key = key::<R>(KeyRole::Spec, name);
            let put = batch.client.put(&key, value);
            let txn = batch.client.txn().when(Compare::missing(&key));
            batch.claim::<R>(KeyRole::Spec, name).change::<R>(
                name,
                txn.then_do(put.clone()).otherwise_do(put.keep_lease()),
            )
        })
    }

    /// Replaces the spec, which must not have changed since `object` was read. The object keeps its lease and its owner.
    pub fn replace<R: Resource>(self, object: &Object<R>, spec: &R) -> Batch {
        self.overwrite(object, object.generation, spec)
    }

    /// Replaces the spec if its key has this mod revision.
    pub(super) fn overwrite<R: Resource>(
        self,
        object: &Object<R>,
        revision: i64,
        spec: &R,
    ) -> Batch {
        let (name, key) = (&object.name, key::<R>(KeyRole::Spec, &object.name));
        self.try_with(encode_spec(name, spec), |batch, value| {
            let put = batch.client.put(&key, value).keep_lease();
            let batch = batch.guard::<R>(name, Compare::unchanged_since(key, revision));
            batch.claim::<R>(KeyRole::Spec, name).change::<R>(name, put)
        })
    }

    /// Writes the status together with the generation of `object`, unless both are unchanged. The object must still exist, and nobody
    /// else may have written its status since `object` was read.
    pub fn update_status<R: Resource>(mut self, object: &Object<R>, status: R::Status) -> Batch {
        let key = key::<R>(KeyRole::Status, &object.name);
        let written = match &object.written_revision {
            Some(written) => written.load(Relaxed),
            None => own_writes::status_revision(&self.client, &key, object.status_revision),
        };
        self = self.if_exists(object).when(Compare::unchanged_since(
            &key,
            object.status_revision.max(written),
        ));
        if written == 0
            && object.observed_generation == object.generation
            && object.status.as_ref() == Some(&status)
        {
            return self;
        }
        let record = StatusRecord {
            observed_generation: object.generation,
            status: Some(status),
            error: object.spec_error.as_deref().cloned(),
        };
        let value = serde_json::to_vec(&record).map_err(|error| value_error(&object.name, error));
        self.try_with(value, |mut batch, value| {
            let put = batch.client.put(&key, value);
            let written_revision = object.written_revision.clone();
            batch.statuses.push(StatusWrite {
                key,
                read_revision: object.status_revision,
                written_revision,
            });
            batch
                .claim::<R>(KeyRole::Status, &object.name)
                .change::<R>(&object.name, put)
        })
    }

    /// Deletes this object, which must still exist, even if its spec has changed: see [`Batch::if_unchanged`]. If it has finalizers, it disappears when the last one is removed.
    pub fn delete<R: Resource>(self, object: &Object<R>) -> Batch {
        let deletion = deletion(&self.client, &KeyLayout::of(R::KIND), &object.name);
        match object.is_being_deleted() {
            // The spec key may belong to a new object.
            true => self.if_exists(object),
            false => self
                .if_exists(object)
                .claim::<R>(KeyRole::Spec, &object.name)
                .claim::<R>(KeyRole::Status, &object.name)
                .change::<R>(&object.name, deletion),
        }
    }

    /// Adds the condition that this object still exists, and was not replaced by another one with the same name.
    pub fn if_exists<R: Resource>(self, object: &Object<R>) -> Batch {
        let key = |role| key::<R>(role, &object.name);
        let condition = match object.is_being_deleted() {
            true => Compare::unchanged_since(key(KeyRole::Finalizers), object.finalizers_revision),
            false => Compare::created_at(key(KeyRole::Spec), object.created),
        };
        self.guard::<R>(&object.name, condition)
    }

    /// Adds the condition that the spec of this object has not changed since it was read.
    pub fn if_unchanged<R: Resource>(self, object: &Object<R>) -> Batch {
        let key = key::<R>(KeyRole::Spec, &object.name);
        self.guard::<R>(
            &object.name,
            Compare::unchanged_since(key, object.generation),
        )
    }

    /// Adds a condition on any key.
    pub fn when(mut self, condition: Compare) -> Batch {
        self.conditions.push(condition);
        self
    }

    /// Adds a put, a delete or a transaction on any keys.
    pub fn then_do(mut self, step: impl Into<Step>) -> Batch {
        self.steps.push(step.into());
        self
    }

    /// Whether the batch would neither write nor fail.
    pub(super) fn changes_nothing(&self) -> bool {
        self.steps.is_empty() && self.error.is_none()
    }

    pub(super) fn guard<R: Resource>(mut self, name: &str, condition: Compare) -> Batch {
        let key = key::<R>(KeyRole::Spec, name);
        if !self.guarded.contains(&key) {
            self.guarded.push(key);
        }
        self.when(condition)
    }

    /// Adds a step that is certain to change a key of this object.
    pub(super) fn change<R: Resource>(mut self, name: &str, step: impl Into<Step>) -> Batch {
        self.changed.push(key::<R>(KeyRole::Spec, name));
        self.then_do(step)
    }

    /// The store refuses a transaction that writes a key twice, but does not name the key.
    fn claim<R: Resource>(mut self, role: KeyRole, name: &str) -> Batch {
        if let Some(key) = self.claimed.replace(key::<R>(role, name)) {
            let reason = "a batch can change this key only once; use `replace`, or two batches";
            self.error.get_or_insert(value_error(&key, reason));
        }
        self
    }

    fn try_with<T>(
        mut self,
        value: Result<T, Error>,
        add: impl FnOnce(Batch, T) -> Batch,
    ) -> Batch {
        match value {
            Ok(value) => add(self, value),
            Err(error) => {
                self.error.get_or_insert(error);
                self
            }
        }
    }

    async fn send(self) -> Result<i64, Error> {
        if let Some(error) = self.error {
            return Err(error);
        }
        let txn = self
            .conditions
            .into_iter()
            .fold(self.client.txn(), |txn, condition| txn.when(condition));
        let txn = self
            .steps
            .into_iter()
            .fold(txn, |txn, step| txn.then_do(step));
        let access = || {
            format!(
                "read and write the keys of {}",
                any_of(&[&self.changed[..], &self.guarded].concat())
            )
        };
        let response = txn
            .await
            .map_err(|error| self.client.explain_denial(error, access))?;
        if !response.succeeded {
            return Err(Error::Conflict {
                key: any_of(&self.guarded),
            });
        }
        for key in &self.changed {
            own_writes::note(&self.client, key, response.revision);
        }
        for status in self.statuses {
            match status.written_revision {
                Some(written) => drop(written.fetch_max(response.revision, Relaxed)),
                None => own_writes::note_status(
                    &self.client,
                    &status.key,
                    status.read_revision,
                    response.revision,
                ),
            }
        }
        Ok(response.revision)
    }
}

/// Names some keys in a message.
fn any_of(keys: &[String]) -> String {
    const SHOWN: usize = 3;
    let mut distinct = Vec::from_iter(keys.iter().map(String::as_str));
    distinct.sort_unstable();
    distinct.dedup();
    if distinct.is_empty() || distinct.len() > SHOWN {
        distinct.truncate(SHOWN);
        distinct.push("some key of the batch");
    }
    distinct.join(" or ")
}

/// Deletes the spec of an object. Without finalizers, it also deletes the object's other keys.
pub(super) fn deletion(client: &Client, layout: &KeyLayout, name: &str) -> crate::kv::Txn {
    let delete = |role| Op::delete(layout.key(role, name));
    let txn = client
        .txn()
        .when(Compare::missing(layout.key(KeyRole::Finalizers, name)));
    let txn = txn
        .then(delete(KeyRole::Spec))
        .then(delete(KeyRole::Status))
        .then(delete(KeyRole::Owner));
    txn.otherwise(delete(KeyRole::Spec))
}

impl IntoFuture for Batch {
    type Output = Result<i64, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.send().boxed()
    }
}
