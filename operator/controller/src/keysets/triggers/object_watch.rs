//! Watches Kubernetes objects: key sets, ConfigMaps, Secrets, clusters and users. A change triggers reconciles of the sets
//! that refer to the object.

use std::collections::HashSet;
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use futures::{Stream, StreamExt, stream};
use kube::core::{DeserializeGuard, PartialObjectMeta};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher::{self, Event};
use kube::runtime::{WatchStreamExt, watcher as watch_objects};
use kube::{Api, Resource, ResourceExt};
use mainstay_operator_api::{MainstayCluster, MainstayUser};

use crate::keysets::desired::{Kind, Source};
use crate::keysets::set_state::{GuardedKeySet, Reference, SetStates, object_name};
use crate::reconciler::watches;

type SetRefs = Vec<ObjectRef<GuardedKeySet>>;

/// Watches key sets. If a set claims other keys than before, the sets that can declare the same keys need a reconcile.
pub fn sets(
    states: Arc<SetStates>,
    api: Api<GuardedKeySet>,
) -> impl Stream<Item = ObjectRef<GuardedKeySet>> + Send {
    let mut listed = HashSet::new();
    let events = watches::cached(api).default_backoff();
    events.flat_map(move |event| {
        stream::iter(match event {
            Ok(Event::Init) => {
                listed.clear();
                states.begin_list();
                SetRefs::new()
            }
            Ok(Event::InitApply(set)) => {
                listed.insert(object_name(&set));
                set.0
                    .map_or_else(|_| SetRefs::new(), |set| states.record_watched(set))
            }
            Ok(Event::InitDone) => states.finish_list(&listed),
            Ok(Event::Apply(set)) => set
                .0
                .map_or_else(|_| SetRefs::new(), |set| states.record_watched(set)),
            Ok(Event::Delete(set)) => set
                .0
                .map_or_else(|_| SetRefs::new(), |set| states.remove(&set)),
            Err(error) => log_interruption(&error),
        })
    })
}

/// Watches the metadata of ConfigMaps or Secrets. A reconcile reads their content when it needs it.
pub fn sources<K>(
    states: Arc<SetStates>,
    api: Api<PartialObjectMeta<K>>,
    kind: Kind,
) -> impl Stream<Item = ObjectRef<GuardedKeySet>> + Send
where
    K: Resource<DynamicType = ()> + Clone + Debug + Send + Sync + 'static,
{
    let events = watch_objects(api, watches::metadata_config()).default_backoff();
    triggers_for(
        states,
        events,
        move |object| {
            let name = object.name_any();
            let namespace = object.namespace().unwrap_or_default();
            Reference::Source(namespace, Source { kind, name })
        },
        |object| hash(&(&object.meta().uid, &object.meta().resource_version)),
        move |reference| reference.is_source(kind),
    )
}

/// Watches clusters: their existence, their spec, and whether they are available.
pub fn clusters(
    states: Arc<SetStates>,
    api: Api<DeserializeGuard<MainstayCluster>>,
) -> impl Stream<Item = ObjectRef<GuardedKeySet>> + Send {
    let events = watch_objects(api, watches::object_config()).default_backoff();
    triggers_for(
        states,
        events,
        |cluster| Reference::Cluster(object_name(cluster)),
        |cluster| {
            let status = cluster
                .0
                .as_ref()
                .ok()
                .and_then(|cluster| cluster.status.as_ref());
            let conditions = status.map(|status| &status.conditions[..]);
            hash(&(lifecycle_state(cluster), condition(conditions, "Available")))
        },
        |reference| matches!(reference, Reference::Cluster(_)),
    )
}

/// Watches users: their existence, whether they are ready, and their credentials.
pub fn users(
    states: Arc<SetStates>,
    api: Api<DeserializeGuard<MainstayUser>>,
) -> impl Stream<Item = ObjectRef<GuardedKeySet>> + Send {
    let events = watch_objects(api, watches::object_config()).default_backoff();
    triggers_for(
        states,
        events,
        |user| Reference::User(object_name(user)),
        |user| {
            let status = user.0.as_ref().ok().and_then(|user| user.status.as_ref());
            let conditions = status.map(|status| &status.conditions[..]);
            let credentials = status.map(|status| {
                let until = status
                    .certificate_until
                    .as_ref()
                    .map(|until| until.0.as_second());
                (status.password_version.clone(), until)
            });
            hash(&(
                lifecycle_state(user),
                condition(conditions, "Ready"),
                credentials,
            ))
        },
        |reference| matches!(reference, Reference::User(_)),
    )
}

/// Triggers the sets that refer to a changed object. After an interruption, the watch lists all objects again. An object that
/// is missing in this list was deleted in the meantime.
fn triggers_for<K: Send + 'static>(
    states: Arc<SetStates>,
    events: impl Stream<Item = watcher::Result<Event<K>>> + Send,
    reference_to: impl Fn(&K) -> Reference + Send,
    state_hash: impl Fn(&K) -> u64 + Send,
    is_watched_kind: impl Fn(&Reference) -> bool + Send,
) -> impl Stream<Item = ObjectRef<GuardedKeySet>> + Send {
    let mut listed = HashSet::new();
    events.flat_map(move |event| {
        stream::iter(match event {
            Ok(Event::Init) => {
                listed.clear();
                SetRefs::new()
            }
            Ok(Event::InitApply(object)) => {
                let reference = reference_to(&object);
                let affected = states.record_object(&reference, Some(state_hash(&object)));
                listed.insert(reference);
                affected
            }
            Ok(Event::InitDone) => {
                let known = states.referenced(&is_watched_kind).into_iter();
                let deleted = known.filter(|reference| !listed.contains(reference));
                deleted
                    .flat_map(|reference| states.record_object(&reference, None))
                    .collect()
            }
            Ok(Event::Apply(object)) => {
                states.record_object(&reference_to(&object), Some(state_hash(&object)))
            }
            Ok(Event::Delete(object)) => states.record_object(&reference_to(&object), None),
            Err(error) => log_interruption(&error),
        })
    })
}

fn log_interruption(error: &watcher::Error) -> SetRefs {
    tracing::debug!(%error, "a watch was interrupted and restarts");
    SetRefs::new()
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// The uid and the generation of an object, and whether the object is being deleted.
fn lifecycle_state(object: &impl ResourceExt) -> (Option<String>, Option<i64>, bool) {
    let meta = object.meta();
    let deleting = meta.deletion_timestamp.is_some();
    (meta.uid.clone(), meta.generation, deleting)
}

fn condition(
    conditions: Option<&[k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition]>,
    kind: &str,
) -> Option<(String, String)> {
    let found = conditions?
        .iter()
        .find(|condition| condition.type_ == kind)?;
    Some((found.status.clone(), found.reason.clone()))
}
