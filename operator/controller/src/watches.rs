//! Watches of Mainstay's own resources.
//!
//! A tenant can create many resources, each as large as the API server allows. So the operator lists them in small pages,
//! and the caches keep only what the controllers use. A reconcile reads the complete resource from the API server.

use std::fmt::Debug;

use futures::Stream;
use kube::core::DeserializeGuard;
use kube::runtime::reflector::{self, reflector};
use kube::runtime::watcher::{self, Event};
use kube::runtime::{Controller, WatchStreamExt};
use kube::{Api, Resource};
use mainstay_operator_api::backup::Destination;
use mainstay_operator_api::{
    MainstayBackup, MainstayBackupSchedule, MainstayCluster, MainstayClusterSpec, MainstayKeySet,
    MainstayRole, MainstayUser,
};
use serde::de::DeserializeOwned;

/// Number of complete objects in one response of the API server. One object can be as large as 1.5 MB.
pub const PAGE: u32 = 4;
/// Number of objects in one response if only their metadata is read. One object can have 256 KB of annotations.
const METADATA_PAGE: u32 = 32;

/// A resource that is kept in a cache.
pub trait CachedResource:
    Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static
{
    /// Clears the large fields that no controller needs in the cached copy.
    fn drop_unused(&mut self);
}

impl CachedResource for MainstayCluster {
    /// Keeps the names of Secrets, because a change of such a Secret triggers a reconcile.
    fn drop_unused(&mut self) {
        self.metadata.finalizers = None;
        self.status = None;
        self.spec = MainstayClusterSpec {
            tls: std::mem::take(&mut self.spec.tls),
            auth: self.spec.auth.take(),
            ..MainstayClusterSpec::default()
        };
    }
}

impl CachedResource for MainstayBackup {
    fn drop_unused(&mut self) {
        self.metadata.finalizers = None;
        self.status = None;
        self.spec.destination = Destination::default();
        self.spec.pod_template = None;
    }
}

impl CachedResource for MainstayBackupSchedule {
    fn drop_unused(&mut self) {
        self.metadata.finalizers = None;
        self.status = None;
        self.spec.destination = Destination::default();
        self.spec.pod_template = None;
    }
}

impl CachedResource for MainstayUser {
    fn drop_unused(&mut self) {
        self.metadata.finalizers = None;
        self.status = None;
    }
}

impl CachedResource for MainstayRole {
    fn drop_unused(&mut self) {
        self.metadata.finalizers = None;
        self.status = None;
        self.spec.permissions.clear();
    }
}

impl CachedResource for MainstayKeySet {
    /// Drops the values of keys and variables. A reconcile reads the set from the API server when it needs to render them.
    fn drop_unused(&mut self) {
        for key in &mut self.spec.keys {
            (key.value, key.base64, key.template) = (None, None, None);
        }
        for variable in &mut self.spec.variables {
            variable.value = None;
        }
    }
}

/// The settings for a watch of complete objects.
pub fn object_config() -> watcher::Config {
    watcher::Config::default().page_size(PAGE)
}

/// The settings for a watch that reads only metadata.
pub fn metadata_config() -> watcher::Config {
    watcher::Config::default().page_size(METADATA_PAGE)
}

/// Watches resources for a cache.
pub fn cached<K: CachedResource>(
    api: Api<DeserializeGuard<K>>,
) -> impl Stream<Item = watcher::Result<Event<DeserializeGuard<K>>>> + Send {
    watcher::watcher(api, object_config()).modify(drop_unused)
}

fn drop_unused<K: CachedResource>(resource: &mut DeserializeGuard<K>) {
    let meta = resource.meta_mut();
    meta.managed_fields = None;
    // `kubectl apply` stores a copy of the whole resource in an annotation.
    meta.annotations = None;
    meta.labels = None;
    meta.owner_references = None;
    if let Ok(resource) = &mut resource.0 {
        resource.drop_unused();
    }
}

/// A controller whose cache has only the fields that [`CachedResource::drop_unused`] keeps.
pub fn controller<K: CachedResource>(
    api: Api<DeserializeGuard<K>>,
) -> Controller<DeserializeGuard<K>> {
    let (cache, writer) = reflector::store();
    Controller::for_stream(reflector(writer, cached(api)).applied_objects(), cache)
}

#[cfg(test)]
mod tests;
