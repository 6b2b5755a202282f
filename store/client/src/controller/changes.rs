//! The changes of objects, and filters for them.

use std::sync::Arc;

use crate::resource::{Object, Resource, Resources};

/// One change of one object.
#[derive(Clone)]
pub struct ObjectChange<R: Resource> {
    /// `None` if the object is new.
    pub before: Option<Arc<Object<R>>>,
    /// `None` if the object is gone.
    pub now: Option<Arc<Object<R>>>,
    pub(super) name: Arc<str>,
    /// The spec has an error that it did not have before, or has none any more.
    pub(super) has_other_error: bool,
}

impl<R: Resource> ObjectChange<R> {
    /// True if `part` differs between the two versions. Also true if the object was created, deleted or replaced, or has begun to wait for
    /// its finalizers.
    pub fn differs<T: PartialEq>(&self, part: impl Fn(&Object<R>) -> T) -> bool {
        self.is_other(|before, now| {
            before.created == now.created
                && before.is_being_deleted() == now.is_being_deleted()
                && part(before) == part(now)
        })
    }

    pub(super) fn changes_more_than_status(&self) -> bool {
        self.is_other(Object::has_same_spec)
    }

    pub(super) fn is_visible(&self) -> bool {
        self.has_other_error
            || self.changes_more_than_status()
            || self.is_other(Object::has_same_status)
    }

    fn is_other(&self, is_same: impl Fn(&Object<R>, &Object<R>) -> bool) -> bool {
        match (&self.before, &self.now) {
            (Some(before), Some(now)) => !is_same(before, now),
            (before, now) => before.is_some() || now.is_some(),
        }
    }
}

pub(super) type Predicate<T> = Box<dyn Fn(&T) -> bool + Send + Sync>;

/// The changes of one kind that a controller [watches](super::Controller::watches_objects).
#[must_use]
pub struct Changes<R: Resource> {
    pub(super) resources: Resources<R>,
    pub(super) filters: Vec<Predicate<ObjectChange<R>>>,
}

impl<R: Resource> Resources<R> {
    /// All changes of these objects, also those of their status.
    pub fn changes(&self) -> Changes<R> {
        Changes {
            resources: self.clone(),
            filters: Vec::new(),
        }
    }
}

impl<R: Resource> From<&Resources<R>> for Changes<R> {
    fn from(resources: &Resources<R>) -> Changes<R> {
        resources.changes()
    }
}

impl<R: Resource> Changes<R> {
    /// Leaves out the changes for which `keep` is false. For example, `|change| change.differs(|worker| worker.generation)` leaves
    /// out changes of the status.
    pub fn filter(
        mut self,
        keep: impl Fn(&ObjectChange<R>) -> bool + Send + Sync + 'static,
    ) -> Changes<R> {
        self.filters.push(Box::new(keep));
        self
    }
}
