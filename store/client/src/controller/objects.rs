//! Reads the objects of one kind from a local copy of their keys.

use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::sync::Arc;

use mainstay_proto::mvccpb::KeyValue;

use crate::error::Error;
use crate::reflector::Cache;
use crate::resource::{KeyLayout, KeyRole, Object, ObjectKeys, Resource};

/// The objects of one kind, read from a local copy without a request.
#[derive(Debug)]
pub struct Objects<R: Resource> {
    pub(super) cache: Cache,
    layout: KeyLayout,
    kind: PhantomData<fn() -> R>,
}

impl<R: Resource> Clone for Objects<R> {
    fn clone(&self) -> Self {
        Objects::new(self.cache.clone(), self.layout.clone())
    }
}

pub(super) enum Lookup<R: Resource> {
    Found(Arc<Object<R>>),
    Missing,
    /// The object is deleted, but its status key still exists. The number is the mod revision of that key.
    OrphanedStatus(i64),
    Unreadable(Error),
}

impl<R: Resource> Objects<R> {
    pub(crate) fn new(cache: Cache, layout: KeyLayout) -> Objects<R> {
        Objects {
            cache,
            layout,
            kind: PhantomData,
        }
    }

    /// The object with this name; `None` if it does not exist or cannot be decoded.
    pub fn get(&self, name: &str) -> Option<Arc<Object<R>>> {
        match self.lookup(name) {
            Lookup::Found(object) => Some(object),
            _ => None,
        }
    }

    /// All objects that can be decoded, ordered by name.
    pub fn all(&self) -> Vec<Arc<Object<R>>> {
        self.names()
            .iter()
            .filter_map(|name| self.get(name))
            .collect()
    }

    pub(super) fn names(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for kv in self.cache.all() {
            if let Some((KeyRole::Spec | KeyRole::Finalizers, name)) = self.layout.parse(&kv.key) {
                names.insert(name.to_owned());
            }
        }
        names
    }

    /// Waits until the local copy is complete.
    pub async fn synced(&self) {
        self.cache.synced().await;
    }

    pub(super) fn lookup(&self, name: &str) -> Lookup<R> {
        let key = |role| self.cache.get(self.layout.key(role, name));
        let keys = ObjectKeys {
            spec: key(KeyRole::Spec),
            status: key(KeyRole::Status),
            finalizers: key(KeyRole::Finalizers),
        };
        match keys.object(name) {
            Ok(Some(object)) => Lookup::Found(Arc::new(object)),
            Ok(None) => match keys.orphaned_status() {
                Some(status) => Lookup::OrphanedStatus(status.mod_revision),
                None => Lookup::Missing,
            },
            Err(error) => Lookup::Unreadable(error),
        }
    }

    /// Decodes an object from one key. This also works for a key that was just deleted.
    pub(super) fn decode_single_key(&self, name: &str, kv: &KeyValue) -> Option<Arc<Object<R>>> {
        let kv = Some(Arc::new(kv.clone()));
        let keys = match self.layout.parse(&kv.as_ref()?.key)? {
            (KeyRole::Spec, _) => ObjectKeys {
                spec: kv,
                ..ObjectKeys::default()
            },
            (KeyRole::Finalizers, _) => ObjectKeys {
                finalizers: kv,
                ..ObjectKeys::default()
            },
            (KeyRole::Status, _) => return None,
        };
        keys.object(name).ok().flatten().map(Arc::new)
    }
}
