//! The cache: the decoded objects of one kind, which follow a local copy of their keys.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::{Stream, StreamExt};
use parking_lot::RwLock;
use prometheus_client::metrics::gauge::Gauge;

use super::changes::ObjectChange;
use super::index::IndexUpdate;
use crate::reflector::shared::Subscribers;
use crate::reflector::{Cache, Keys, Origin, View};
use crate::resource::{KeyLayout, Object, ObjectKeys, ObjectRef, Resource, SpecError};

/// The objects of one kind, read from a local copy without a request. Each version of an object is decoded once.
///
/// For a unit test, collect objects into a cache that no store feeds:
///
/// ```
/// # use mainstay_client::{controller::Objects, resource::{Json, Object, Resource}};
/// # #[derive(Clone, serde::Serialize, serde::Deserialize)] struct Worker { slots: u32 }
/// # impl Resource for Worker { const KIND: &'static str = "workers"; type Status = (); type Format = Json; }
/// let workers = Objects::from_iter([Object::new("w1", Worker { slots: 8 })]);
/// assert_eq!(workers.len(), 1);
/// ```
pub struct Objects<R: Resource> {
    /// `None` in a unit test.
    cache: Option<Cache>,
    pub(super) view: Arc<ObjectView<R>>,
}

pub(super) struct ObjectView<R: Resource> {
    layout: KeyLayout,
    pub(super) contents: RwLock<Contents<R>>,
    /// The changes that the watch reports. The changes that a list finds are not sent.
    pub(super) changes: Subscribers<ObjectChange<R>>,
    /// The number of objects whose spec cannot be decoded.
    pub(super) unreadable: Gauge,
}

pub(super) struct Contents<R: Resource> {
    pub(super) objects: BTreeMap<Arc<str>, Arc<Object<R>>>,
    errors: BTreeMap<Arc<str>, SpecError>,
    /// The keys of each object whose status key lacks its error, or still has an old one.
    unreported: BTreeMap<Arc<str>, ObjectKeys>,
    pub(super) indexes: Vec<Weak<dyn IndexUpdate<R>>>,
}

impl<R: Resource> Clone for Objects<R> {
    fn clone(&self) -> Self {
        Objects {
            cache: self.cache.clone(),
            view: self.view.clone(),
        }
    }
}

impl<R: Resource> std::fmt::Debug for Objects<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Objects")
            .field("kind", &R::KIND)
            .field("len", &self.len())
            .finish()
    }
}

impl<R: Resource> FromIterator<Object<R>> for Objects<R> {
    fn from_iter<I: IntoIterator<Item = Object<R>>>(objects: I) -> Objects<R> {
        let view = ObjectView::new();
        let with_name = |object: Object<R>| (object.name.as_str().into(), Arc::new(object));
        view.contents
            .write()
            .objects
            .extend(objects.into_iter().map(with_name));
        Objects {
            cache: None,
            view: Arc::new(view),
        }
    }
}

impl<R: Resource> Objects<R> {
    pub(crate) fn of(cache: Cache) -> Objects<R> {
        Objects {
            view: cache.view(ObjectView::new),
            cache: Some(cache),
        }
    }

    /// The object with this name. If its spec cannot be decoded, the object has its [last good spec](Object::spec_error), and is
    /// missing if there is none.
    pub fn get(&self, name: &str) -> Option<Arc<Object<R>>> {
        self.view.contents.read().objects.get(name).cloned()
    }

    /// The object that this refers to; `None` also if a later object has its name.
    pub fn resolve(&self, reference: &ObjectRef) -> Option<Arc<Object<R>>> {
        self.get(&reference.name)
            .filter(|object| object.created == reference.created && reference.kind == R::KIND)
    }

    /// Has an item when the cache is complete, and then whenever it may have changed. Changes that you have not taken yet become one item.
    /// So a process can follow its work without a controller: read an [index](Objects::index) after each item, and compare.
    pub fn updates(&self) -> impl Stream<Item = ()> + Send + Unpin + use<R> {
        futures::stream::iter(self.cache.as_ref().map(Cache::updates)).flatten()
    }

    /// All objects, ordered by name.
    pub fn all(&self) -> Vec<Arc<Object<R>>> {
        self.view
            .contents
            .read()
            .objects
            .values()
            .cloned()
            .collect()
    }

    pub fn len(&self) -> usize {
        self.view.contents.read().objects.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The name and the error of each object whose stored spec cannot be decoded.
    pub fn unreadable(&self) -> BTreeMap<String, String> {
        let contents = self.view.contents.read();
        contents
            .errors
            .iter()
            .map(|(name, error)| (name.to_string(), error.message.clone()))
            .collect()
    }

    /// Waits until the local copy is complete.
    pub async fn synced(&self) {
        if let Some(cache) = &self.cache {
            cache.synced().await;
        }
    }

    /// The names of all objects, also of those without a good spec.
    pub(super) fn names(&self) -> Vec<Arc<str>> {
        let contents = self.view.contents.read();
        let without_spec = contents
            .errors
            .keys()
            .filter(|name| !contents.objects.contains_key(*name));
        contents
            .objects
            .keys()
            .chain(without_spec)
            .cloned()
            .collect()
    }

    pub(super) fn unreported_names(&self) -> Vec<Arc<str>> {
        self.view
            .contents
            .read()
            .unreported
            .keys()
            .cloned()
            .collect()
    }

    /// The keys of the object and the error that its status key should have, if it has another.
    pub(super) fn unreported(&self, name: &str) -> Option<(ObjectKeys, Option<SpecError>)> {
        let contents = self.view.contents.read();
        Some((
            contents.unreported.get(name)?.clone(),
            contents.errors.get(name).cloned(),
        ))
    }
}

impl<R: Resource> ObjectView<R> {
    fn new() -> ObjectView<R> {
        ObjectView {
            layout: KeyLayout::of(R::KIND),
            contents: RwLock::new(Contents {
                objects: BTreeMap::new(),
                errors: BTreeMap::new(),
                unreported: BTreeMap::new(),
                indexes: Vec::new(),
            }),
            changes: Subscribers::default(),
            unreadable: Gauge::default(),
        }
    }
}

impl<R: Resource> View for ObjectView<R> {
    fn update(&self, keys: &Keys, changed: &[Bytes], origin: Origin) {
        let mut names = Vec::from_iter(
            changed
                .iter()
                .filter_map(|key| Some(self.layout.parse(key)?.1)),
        );
        names.sort_unstable();
        names.dedup();
        let mut contents = self.contents.write();
        for name in names {
            let change = contents.replace(name, self.layout.find(keys, name));
            // The receivers read the cache, so they wait for the rest of this revision.
            if origin == Origin::Watch && change.is_visible() {
                self.changes.send(&change);
            }
        }
        self.unreadable
            .set(i64::try_from(contents.errors.len()).unwrap_or(i64::MAX));
    }
}

impl<R: Resource> Contents<R> {
    fn replace(&mut self, name: &str, keys: ObjectKeys) -> ObjectChange<R> {
        let (name, before) = match self.objects.get_key_value(name) {
            Some((name, object)) => (name.clone(), Some(object.clone())),
            None => (name.into(), None),
        };
        let decoded = keys.decode(&name, before.as_deref());
        let now = decoded.object.map(Arc::new);
        let generation = |error: &SpecError| error.generation;
        let has_other_error =
            self.errors.get(&name).map(generation) != decoded.error.as_ref().map(generation);
        if let Some(error) = decoded.error.as_ref().filter(|_| has_other_error) {
            let has_good_spec = now.is_some();
            tracing::warn!(
                kind = R::KIND,
                name = &*name,
                error = error.message,
                has_good_spec,
                "cannot decode an object"
            );
        }
        self.indexes.retain(|index| index.strong_count() > 0);
        for index in self.indexes.iter().filter_map(Weak::upgrade) {
            index.update(&name, before.as_ref(), now.as_ref());
        }
        set(&mut self.objects, &name, now.clone());
        set(&mut self.errors, &name, decoded.error);
        set(
            &mut self.unreported,
            &name,
            (!decoded.is_reported).then_some(keys),
        );
        ObjectChange {
            before,
            now,
            name,
            has_other_error,
        }
    }
}

fn set<T>(map: &mut BTreeMap<Arc<str>, T>, name: &Arc<str>, value: Option<T>) {
    match value {
        Some(value) => map.insert(name.clone(), value),
        None => map.remove(name),
    };
}
