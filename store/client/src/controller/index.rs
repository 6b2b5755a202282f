//! Finds objects in a cache by something other than their name.

use std::borrow::Borrow;
use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::sync::{Arc, OnceLock};

use parking_lot::RwLock;

use super::Objects;
use crate::resource::{Object, Resource};
use crate::tasks::contain;

/// The objects of a cache, grouped by keys that you define with [`Objects::index`]. A lookup costs at most what it returns.
pub struct Index<R: Resource, K = String> {
    objects: Objects<R>,
    table: Arc<Table<R, K>>,
}

/// The objects with one key.
struct Group<R: Resource> {
    by_name: BTreeMap<Arc<str>, Arc<Object<R>>>,
    /// The result of [`Index::get`], until the group changes.
    listed: OnceLock<Arc<[Arc<Object<R>>]>>,
}

impl<R: Resource> Group<R> {
    fn new() -> Group<R> {
        Group {
            by_name: BTreeMap::new(),
            listed: OnceLock::new(),
        }
    }

    fn change(&mut self) -> &mut BTreeMap<Arc<str>, Arc<Object<R>>> {
        self.listed.take();
        &mut self.by_name
    }
}

type KeysOf<R, K> = Box<dyn Fn(&Object<R>) -> Vec<K> + Send + Sync>;

struct Table<R: Resource, K> {
    keys_of: KeysOf<R, K>,
    groups: RwLock<HashMap<K, Group<R>>>,
}

pub(super) trait IndexUpdate<R: Resource>: Send + Sync {
    fn update(
        &self,
        name: &Arc<str>,
        before: Option<&Arc<Object<R>>>,
        now: Option<&Arc<Object<R>>>,
    );
}

impl<R: Resource, K> Clone for Index<R, K> {
    fn clone(&self) -> Self {
        Index {
            objects: self.objects.clone(),
            table: self.table.clone(),
        }
    }
}

impl<R: Resource, K> std::fmt::Debug for Index<R, K> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Index").field(&self.objects).finish()
    }
}

impl<R: Resource> Objects<R> {
    /// Adds an index, which follows the cache for as long as you keep it. `keys_of` returns the keys of an object, for example
    /// as an `Option` or a `Vec`. Its result must depend only on the object, and it must not read the cache.
    ///
    /// ```
    /// # use mainstay_client::{controller::Objects, resource::{Json, Object, Resource}};
    /// # #[derive(Clone, serde::Serialize, serde::Deserialize)] struct Site { hosts: Vec<String> }
    /// # impl Resource for Site { const KIND: &'static str = "sites"; type Status = (); type Format = Json; }
    /// # let sites = Objects::from_iter([Object::new("shop", Site { hosts: vec!["a.example".to_owned()] })]);
    /// let by_host = sites.index(|site| site.spec.hosts.clone());
    /// assert_eq!(by_host.names("a.example"), ["shop"]);
    /// ```
    pub fn index<K, I>(
        &self,
        keys_of: impl Fn(&Object<R>) -> I + Send + Sync + 'static,
    ) -> Index<R, K>
    where
        K: Hash + Eq + Send + Sync + 'static,
        I: IntoIterator<Item = K>,
    {
        let table = Arc::new(Table {
            keys_of: Box::new(move |object| keys_of(object).into_iter().collect()),
            groups: RwLock::default(),
        });
        let mut contents = self.view.contents.write();
        for (name, object) in &contents.objects {
            table.update(name, None, Some(object));
        }
        contents.indexes.push(Arc::<Table<R, K>>::downgrade(&table));
        Index {
            objects: self.clone(),
            table,
        }
    }
}

impl<R: Resource, K: Hash + Eq> Index<R, K> {
    /// The objects with this key, ordered by name. Callers share the list until one of these objects changes.
    pub fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Arc<[Arc<Object<R>>]>
    where
        K: Borrow<Q>,
    {
        self.read(key, |group| {
            group
                .listed
                .get_or_init(|| group.by_name.values().cloned().collect())
                .clone()
        })
    }

    /// The names of the objects with this key, in order.
    pub fn names<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Vec<String>
    where
        K: Borrow<Q>,
    {
        self.read(key, |group| {
            group.by_name.keys().map(|name| name.to_string()).collect()
        })
    }

    /// The number of objects with this key.
    pub fn count<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.read(key, |group| group.by_name.len())
    }

    fn read<Q: Hash + Eq + ?Sized, T: Default>(
        &self,
        key: &Q,
        read: impl FnOnce(&Group<R>) -> T,
    ) -> T
    where
        K: Borrow<Q>,
    {
        // The cache stays locked until all objects of a transaction are in the index.
        let _whole_revision = self.objects.view.contents.read();
        self.table
            .groups
            .read()
            .get(key)
            .map(read)
            .unwrap_or_default()
    }
}

impl<R: Resource, K> Table<R, K> {
    fn keys_of(&self, object: &Object<R>) -> Vec<K> {
        contain(|| (self.keys_of)(object)).unwrap_or_else(|error| {
            tracing::error!(
                kind = R::KIND,
                name = object.name,
                error,
                "an index leaves out an object"
            );
            Vec::new()
        })
    }
}

impl<R: Resource, K: Hash + Eq + Send + Sync> IndexUpdate<R> for Table<R, K> {
    fn update(
        &self,
        name: &Arc<str>,
        before: Option<&Arc<Object<R>>>,
        now: Option<&Arc<Object<R>>>,
    ) {
        let mut groups = self.groups.write();
        for key in before
            .map(|object| self.keys_of(object))
            .unwrap_or_default()
        {
            if let Some(group) = groups.get_mut(&key) {
                group.change().remove(name);
                if group.by_name.is_empty() {
                    groups.remove(&key);
                }
            }
        }
        let Some(object) = now else { return };
        for key in self.keys_of(object) {
            groups
                .entry(key)
                .or_insert_with(Group::new)
                .change()
                .insert(name.clone(), object.clone());
        }
    }
}
