//! An object with its spec and status.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use bytes::Bytes;

use super::records::SpecError;
use super::{ObjectRef, Resource};

/// An object with its spec and status.
#[derive(Clone, Debug)]
pub struct Object<R: Resource> {
    pub name: String,
    /// The spec. For an object that is being deleted, this is the last spec. See also [`Object::spec_error`].
    pub spec: R,
    /// The status that the controller has written. `None` also if it cannot be decoded, so that the controller can replace it.
    pub status: Option<R::Status>,
    /// The generation that the status belongs to; 0 if there is no status.
    pub observed_generation: i64,
    /// The create revision. A later object with the same name has a different create revision.
    pub created: i64,
    /// The revision at which this spec was written.
    pub generation: i64,
    pub finalizers: Vec<String>,
    pub(super) deleting: bool,
    pub(super) lease: i64,
    pub(super) owner: Option<Box<ObjectRef>>,
    pub(super) spec_error: Option<Box<SpecError>>,
    /// The stored form of `spec`.
    pub(super) spec_bytes: Bytes,
    /// The mod revisions of the status key and the finalizer key; 0 if the key does not exist.
    pub(super) status_revision: i64,
    pub(super) finalizers_revision: i64,
    /// The mod revision of the last status that was written through this object; 0 if there is none. An object in a cache has no such
    /// value, because its readers must not overwrite each other's status.
    pub(super) written_revision: Option<Arc<AtomicI64>>,
}

impl<R: Resource> Object<R> {
    /// Builds an object for a unit test. It exists in no store. Its create revision and its generation are 1.
    ///
    /// ```
    /// # use mainstay_client::resource::{Json, Object, Resource};
    /// # #[derive(Clone, serde::Serialize, serde::Deserialize)] struct Site(String);
    /// # impl Resource for Site { const KIND: &'static str = "sites"; type Status = u32; type Format = Json; }
    /// let site = Object::new("shop", Site("a.example".to_owned())).with_status(1);
    /// assert!(site.is_observed());
    /// ```
    pub fn new(name: impl Into<String>, spec: R) -> Object<R> {
        Object {
            name: name.into(),
            spec,
            status: None,
            observed_generation: 0,
            created: 1,
            generation: 1,
            finalizers: Vec::new(),
            deleting: false,
            lease: 0,
            owner: None,
            spec_error: None,
            spec_bytes: Bytes::new(),
            status_revision: 0,
            finalizers_revision: 0,
            written_revision: None,
        }
    }

    /// For a unit test: this object with a status that belongs to its spec.
    #[must_use]
    pub fn with_status(self, status: R::Status) -> Object<R> {
        Object {
            status: Some(status),
            observed_generation: self.generation,
            ..self
        }
    }

    /// For a unit test: this object as a child of `owner`.
    #[must_use]
    pub fn with_owner<O: Resource>(self, owner: &Object<O>) -> Object<R> {
        Object {
            owner: Some(Box::new(owner.reference())),
            ..self
        }
    }

    /// For a unit test: this object after its deletion, while it waits for this finalizer.
    #[must_use]
    pub fn being_deleted(mut self, finalizer: impl Into<String>) -> Object<R> {
        self.finalizers.push(finalizer.into());
        Object {
            deleting: true,
            ..self
        }
    }

    /// True if the object was deleted but still has finalizers.
    pub fn is_being_deleted(&self) -> bool {
        self.deleting
    }

    /// True if the status belongs to the current spec.
    pub fn is_observed(&self) -> bool {
        self.observed_generation == self.generation && self.spec_error.is_none()
    }

    /// Why the stored spec cannot be decoded. [`Object::spec`] is then the last spec that could be decoded, so that a typo does not
    /// take the object out of management. Only a controller and its [cache](crate::controller::Objects) have such objects.
    pub fn spec_error(&self) -> Option<&str> {
        self.spec_error.as_ref().map(|error| error.message.as_str())
    }

    /// The ID of the lease with which the object ends.
    pub fn lease(&self) -> Option<i64> {
        (self.lease != 0).then_some(self.lease)
    }

    /// The owner that was given to [`Resources::create_owned`](super::Resources::create_owned).
    pub fn owner(&self) -> Option<&ObjectRef> {
        self.owner.as_deref()
    }

    /// The name of the owner. This function fits [`Controller::owns`](crate::controller::Controller::owns) and
    /// [`Objects::index`](crate::controller::Objects::index).
    pub fn owner_name(&self) -> Option<String> {
        self.owner().map(|owner| owner.name.clone())
    }

    /// False for the child of an earlier owner with the same name.
    pub fn is_owned_by<O: Resource>(&self, owner: &Object<O>) -> bool {
        self.owner() == Some(&owner.reference())
    }

    /// [`Objects::resolve`](crate::controller::Objects::resolve) finds the object again.
    pub fn reference(&self) -> ObjectRef {
        ObjectRef {
            kind: R::KIND.to_owned(),
            name: self.name.clone(),
            created: self.created,
        }
    }

    /// A copy for one writer of the status.
    pub(crate) fn for_one_writer(self) -> Object<R> {
        Object {
            written_revision: Some(Arc::default()),
            ..self
        }
    }

    /// The mod revision of the spec key, even if that spec cannot be decoded.
    pub(super) fn spec_revision(&self) -> i64 {
        self.spec_error
            .as_ref()
            .map_or(self.generation, |error| error.generation)
    }

    /// Whether the two versions have the same spec, owner and finalizers.
    pub(crate) fn has_same_spec(&self, other: &Object<R>) -> bool {
        let revisions = |object: &Self| {
            (
                object.created,
                object.generation,
                object.spec_revision(),
                object.finalizers_revision,
            )
        };
        revisions(self) == revisions(other)
            && self.deleting == other.deleting
            && self.owner == other.owner
    }

    pub(crate) fn has_same_status(&self, other: &Object<R>) -> bool {
        self.observed_generation == other.observed_generation && self.status == other.status
    }
}
