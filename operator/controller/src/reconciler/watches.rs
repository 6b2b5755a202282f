//! Watches of Mainstay's own resources.
//!
//! A tenant can create many resources, each as large as the API server allows. So the operator lists them in small pages,
//! and the caches keep only what the controllers use. A reconcile reads the complete resource from the API server.

use std::fmt::Debug;

use futures::Stream;
use k8s_openapi::NamespaceResourceScope;
use kube::api::ListParams;
use kube::core::{DeserializeGuard, ObjectList, ObjectMeta, PartialObjectMeta};
use kube::runtime::reflector::{self, reflector};
use kube::runtime::watcher::{self, Event};
use kube::runtime::{Controller, WatchStreamExt};
use kube::{Api, Resource, ResourceExt};
use mainstay_operator_api::annotation::BACKUP_CHECK;
use mainstay_operator_api::backup::Destination;
use mainstay_operator_api::status::BackupCheck;
use mainstay_operator_api::{
    MainstayBackup, MainstayBackupSchedule, MainstayCluster, MainstayClusterSpec,
    MainstayClusterStatus, MainstayKeySet, MainstayRole, MainstayStore, MainstayUser,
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
    /// Keeps the names of Secrets, because a change of such a Secret triggers a reconcile, and whether access rules are awaited.
    /// An empty check of backups stands for one that is open, or whose answer is left.
    fn drop_unused(&mut self) {
        self.metadata.finalizers = None;
        let status = self.status.take().unwrap_or_default();
        let has_check =
            status.backup_check.is_some() || self.annotations().contains_key(BACKUP_CHECK);
        self.status = (status.awaits_access_rules || has_check).then(|| MainstayClusterStatus {
            awaits_access_rules: status.awaits_access_rules,
            backup_check: has_check.then(BackupCheck::default),
            ..MainstayClusterStatus::default()
        });
        self.spec = MainstayClusterSpec {
            tls: std::mem::take(&mut self.spec.tls),
            auth: self.spec.auth.take(),
            stores: self.spec.stores.as_ref().map(|_| Default::default()),
            deletion_protection: self.spec.deletion_protection,
            ..MainstayClusterSpec::default()
        };
    }
}

impl CachedResource for MainstayBackup {
    fn drop_unused(&mut self) {
        self.metadata.finalizers = None;
        self.status = None;
        keep_only_volume(&mut self.spec.destination);
        self.spec.pod_template = None;
    }
}

impl CachedResource for MainstayBackupSchedule {
    fn drop_unused(&mut self) {
        self.metadata.finalizers = None;
        self.status = None;
        keep_only_volume(&mut self.spec.destination);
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

impl CachedResource for MainstayStore {
    fn drop_unused(&mut self) {
        self.metadata.finalizers = None;
        self.status = None;
        self.spec.clients.clear();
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

/// The claim of a backup must stay in the cache, because the operator protects it.
fn keep_only_volume(destination: &mut Destination) {
    *destination = Destination {
        volume: destination.volume.take(),
        ..Destination::default()
    };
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
    if let Ok(resource) = &mut resource.0 {
        resource.drop_unused();
    }
    drop_unused_metadata(resource.meta_mut());
}

pub fn drop_unused_metadata(meta: &mut ObjectMeta) {
    meta.managed_fields = None;
    // `kubectl apply` stores a copy of the whole resource in an annotation.
    meta.annotations = None;
    meta.labels = None;
    meta.owner_references = None;
}

/// Lists objects in pages, and returns the metadata of those for which `is_wanted` is true.
pub async fn list_metadata<K: Resource + Clone + Debug>(
    api: &Api<PartialObjectMeta<K>>,
    label_selector: Option<String>,
    is_wanted: impl Fn(&PartialObjectMeta<K>) -> bool,
) -> kube::Result<Vec<PartialObjectMeta<K>>> {
    let mut params = ListParams::default().limit(METADATA_PAGE);
    params.label_selector = label_selector;
    let mut found = Vec::new();
    loop {
        let page = api.list(&params).await?;
        found.extend(page.items.into_iter().filter(&is_wanted));
        params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if params.continue_token.is_none() {
            return Ok(found);
        }
    }
}

/// Like [`Api::list`], but leaves out the resources that cannot be read, so that they do not stop the work on the others.
pub async fn list_readable<K: CachedResource<Scope = NamespaceResourceScope>>(
    api: &Api<K>,
    params: &ListParams,
) -> kube::Result<ObjectList<K>> {
    let (client, namespace) = (
        api.clone().into_client(),
        api.namespace().unwrap_or_default(),
    );
    let list = Api::<DeserializeGuard<K>>::namespaced(client, namespace)
        .list(params)
        .await?;
    Ok(ObjectList {
        types: list.types,
        metadata: list.metadata,
        items: list
            .items
            .into_iter()
            .filter_map(|item| item.0.ok())
            .collect(),
    })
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
