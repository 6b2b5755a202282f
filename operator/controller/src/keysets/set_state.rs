//! The state of each key set between two reconciles: the triggers of the next reconcile, and cached data. With this data, a
//! drift is corrected without a request to the API server. [`SetStates`] also knows which sets refer to which object.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use bytes::Bytes;
use futures::channel::mpsc::UnboundedSender;
use kube::ResourceExt;
use kube::core::DeserializeGuard;
use kube::runtime::reflector::ObjectRef;
use mainstay_client::Error as StoreError;
use mainstay_operator_api::MainstayKeySet;
use mainstay_operator_api::keyset::MainstayKeySetStatus;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::contested::ContestedKeys;
use super::desired::budget::{Budget, RenderedValues};
use super::desired::{Kind, Source};
use super::ownership::claims;
use super::ownership::registry::Registry;
use super::triggers::key_watch::KeyWatch;
use crate::reconciler::context::Context;
use crate::reconciler::metrics::ObjectName;
use crate::reconciler::sessions::Session;

pub const KIND: &str = "MainstayKeySet";

/// A key set from the API server, or an error if its content is invalid.
pub type GuardedKeySet = DeserializeGuard<MainstayKeySet>;

/// An object that a set can refer to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reference {
    /// The namespace, and the ConfigMap or Secret.
    Source(String, Source),
    Cluster(ObjectName),
    User(ObjectName),
}

/// The state of one set.
#[derive(Debug)]
pub struct SetState {
    object_name: ObjectName,
    /// An object that the set refers to has changed: the next reconcile refreshes everything.
    sources_changed: AtomicBool,
    /// The claims of another set may have changed.
    claims_changed: AtomicBool,
    /// A drift has triggered a reconcile that has not started yet.
    pending: AtomicBool,
    /// When the first drift since the last reconcile was seen.
    drift_seen_at: Mutex<Option<Instant>>,
    trigger: UnboundedSender<ObjectRef<GuardedKeySet>>,
    /// Locked during a reconcile. There is only one reconcile of a set at a time.
    pub memory: tokio::sync::Mutex<Memory>,
}

/// What a reconcile caches for the next one.
#[derive(Default)]
pub struct Memory {
    pub uid: Option<String>,
    pub generation: Option<i64>,
    /// The status that was written last. The watch cache may have an older one.
    pub status: MainstayKeySetStatus,
    /// The desired keys and values.
    pub rendered: Option<Arc<RenderedValues>>,
    /// A digest of the spec and the sources from which `rendered` was rendered.
    pub version: String,
    /// The last `version` whose keys were all written to the cluster, apart from keys that the cluster has refused.
    pub applied_version: Option<String>,
    pub session: Option<Session>,
    /// When the operator last checked that authentication is disabled.
    pub auth_checked_at: Option<Instant>,
    pub key_watch: Option<KeyWatch>,
    pub contested: ContestedKeys,
    /// Keys that were added to `status.managed` but not written yet. They stay here if a reconcile is aborted
    /// before it writes them.
    pub unwritten: BTreeSet<String>,
    /// Keys whose change the cluster has refused.
    pub refused: BTreeMap<Bytes, StoreError>,
    /// Whether this reconcile retries the refused changes.
    pub should_retry_refused_keys: bool,
    /// When a reconcile last retried the refused changes.
    pub refused_keys_tried_at: Option<Instant>,
    /// When the desired keys were last refreshed.
    pub refreshed_at: Option<Instant>,
    /// When the next reconcile is due, if no trigger starts it earlier.
    pub next_at: Option<Instant>,
}

impl std::fmt::Debug for Memory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Memory")
            .field("uid", &self.uid)
            .finish_non_exhaustive()
    }
}

/// What has happened since the last reconcile started.
#[derive(Clone, Copy, Debug)]
pub struct Triggers {
    pub sources_changed: bool,
    pub claims_changed: bool,
    pub drift_seen_at: Option<Instant>,
}

impl SetState {
    /// Triggers a reconcile because a key in the cluster differs from its desired value.
    pub fn report_drift(&self) {
        self.drift_seen_at.lock().get_or_insert_with(Instant::now);
        if !self.pending.swap(true, Ordering::AcqRel) {
            // The receiver only closes when the process ends.
            let _ = self.trigger.unbounded_send(key_set_ref(&self.object_name));
        }
    }

    /// Takes the triggers at the start of a reconcile. Later triggers are for the next reconcile.
    pub fn take_triggers(&self) -> Triggers {
        self.pending.store(false, Ordering::Release);
        Triggers {
            sources_changed: self.sources_changed.swap(false, Ordering::AcqRel),
            claims_changed: self.claims_changed.swap(false, Ordering::AcqRel),
            drift_seen_at: self.drift_seen_at.lock().take(),
        }
    }

    /// Makes the next reconcile refresh everything.
    pub fn mark_changed(&self) {
        self.sources_changed.store(true, Ordering::Release);
    }
}

pub fn key_set_ref(object_name: &ObjectName) -> ObjectRef<GuardedKeySet> {
    ObjectRef::new(&object_name.name).within(&object_name.namespace)
}

#[derive(Debug, Default)]
struct ReferencedObject {
    /// The namespace and name of each set that refers to the object.
    sets: BTreeSet<(String, String)>,
    /// A hash of the relevant part of the object. Changes of other parts trigger nothing.
    state: Option<u64>,
}

/// The states of all sets that the operator manages.
pub struct SetStates {
    pub context: Arc<Context>,
    /// The memory for all key sets.
    pub budget: Arc<Budget>,
    trigger: UnboundedSender<ObjectRef<GuardedKeySet>>,
    states: Mutex<HashMap<ObjectName, Arc<SetState>>>,
    references: Mutex<HashMap<Reference, ReferencedObject>>,
    /// Which keys each set claims.
    registry: Mutex<Registry>,
    /// Whether the watch of the API server has listed all sets.
    synced: watch::Sender<bool>,
}

impl SetStates {
    pub fn new(
        context: Arc<Context>,
        trigger: UnboundedSender<ObjectRef<GuardedKeySet>>,
    ) -> SetStates {
        SetStates {
            context,
            budget: Arc::default(),
            trigger,
            states: Mutex::default(),
            references: Mutex::default(),
            registry: Mutex::default(),
            synced: watch::channel(false).0,
        }
    }

    pub fn get(&self, object_name: &ObjectName) -> Arc<SetState> {
        let mut states = self.states.lock();
        let set_state = states.entry(object_name.clone()).or_insert_with(|| {
            Arc::new(SetState {
                object_name: object_name.clone(),
                sources_changed: AtomicBool::new(true),
                claims_changed: AtomicBool::new(true),
                pending: AtomicBool::new(false),
                drift_seen_at: Mutex::default(),
                trigger: self.trigger.clone(),
                memory: tokio::sync::Mutex::default(),
            })
        });
        set_state.clone()
    }

    /// Records a set from the watch. Returns the sets that need a reconcile because of its claims.
    pub fn record_watched(&self, set: MainstayKeySet) -> Vec<ObjectRef<GuardedKeySet>> {
        let set = Arc::new(set);
        let claims_changed = self
            .registry
            .lock()
            .record_watched(object_name(&*set), set.clone());
        match claims_changed {
            true => self.mark_overlapping(&set),
            false => Vec::new(),
        }
    }

    /// Records the status that a reconcile has written, and triggers reconciles of the sets that its new claims affect.
    pub fn record_written(&self, set: &MainstayKeySet, status: &MainstayKeySetStatus) {
        let claims_changed = self
            .registry
            .lock()
            .record_written(object_name(set), set, status);
        if !claims_changed {
            return;
        }
        for affected in self.mark_overlapping(set) {
            // The receiver only closes when the process ends.
            let _ = self.trigger.unbounded_send(affected);
        }
    }

    /// Removes the state of a deleted set. Returns the sets that need a reconcile because its claims have ended.
    pub fn remove(&self, set: &MainstayKeySet) -> Vec<ObjectRef<GuardedKeySet>> {
        let deleted = object_name(set);
        self.registry.lock().remove(&deleted, set);
        self.states.lock().remove(&deleted);
        self.set_references(&deleted, &HashSet::new());
        self.context.metrics.remove_keyset(&deleted);
        self.context
            .metrics
            .set_declared_ready(KIND, &deleted, None);
        self.mark_overlapping(set)
    }

    /// Call this when the watch starts to list all sets.
    pub fn begin_list(&self) {
        self.registry.lock().begin_list();
    }

    /// Removes the sets that the watch has not listed. Returns the sets that need a reconcile because of these removals.
    pub fn finish_list(&self, listed: &HashSet<ObjectName>) -> Vec<ObjectRef<GuardedKeySet>> {
        let missing = self.registry.lock().missing(listed);
        self.synced.send_replace(true);
        let affected = missing.iter().flat_map(|set| self.remove(set));
        affected.collect()
    }

    /// Waits until the claims of all sets are known. Before that, a younger set could take a key of an older one.
    pub async fn wait_until_synced(&self) {
        // This cannot fail: `self` owns the sender.
        let _ = self.synced.subscribe().wait_for(|synced| *synced).await;
    }

    /// Sets `claims_changed` for the other sets that can declare the same keys as `set`, and returns them. They need a
    /// reconcile.
    fn mark_overlapping(&self, set: &MainstayKeySet) -> Vec<ObjectRef<GuardedKeySet>> {
        let others = self.sets_in_namespace(set);
        let affected = others
            .iter()
            .filter(|other| other.metadata.uid != set.metadata.uid && claims::overlap(set, other));
        let affected = affected.map(|other| {
            let object_name = object_name(&**other);
            self.get(&object_name)
                .claims_changed
                .store(true, Ordering::Release);
            key_set_ref(&object_name)
        });
        affected.collect()
    }

    /// All sets in the namespace of this set, including itself.
    pub fn sets_in_namespace(&self, set: &MainstayKeySet) -> Vec<Arc<MainstayKeySet>> {
        let namespace = set.metadata.namespace.as_deref().unwrap_or_default();
        self.registry.lock().sets_in_namespace(namespace)
    }

    /// Replaces the references of a set. Call it before reading the objects, so that no change is missed.
    pub fn set_references(&self, object_name: &ObjectName, references: &HashSet<Reference>) {
        let set_name = (object_name.namespace.clone(), object_name.name.clone());
        let mut known = self.references.lock();
        known.retain(|reference, object| {
            if !references.contains(reference) {
                object.sets.remove(&set_name);
            }
            !object.sets.is_empty()
        });
        for reference in references {
            known
                .entry(reference.clone())
                .or_default()
                .sets
                .insert(set_name.clone());
        }
    }

    /// Records the state of an object; `None` if it was deleted. Returns the sets that need a reconcile.
    pub fn record_object(
        &self,
        reference: &Reference,
        state: Option<u64>,
    ) -> Vec<ObjectRef<GuardedKeySet>> {
        let sets = {
            let mut objects = self.references.lock();
            let Some(object) = objects.get_mut(reference) else {
                return Vec::new();
            };
            if state.is_some() && object.state == state {
                return Vec::new();
            }
            object.state = state;
            object.sets.clone()
        };
        let sets = sets.into_iter().map(|(namespace, name)| {
            let object_name = ObjectName { namespace, name };
            self.get(&object_name).mark_changed();
            key_set_ref(&object_name)
        });
        sets.collect()
    }

    /// The objects that some set refers to, but only those for which `of_kind` is true.
    pub fn referenced(&self, of_kind: impl Fn(&Reference) -> bool) -> Vec<Reference> {
        let known = self.references.lock();
        known
            .keys()
            .filter(|reference| of_kind(reference))
            .cloned()
            .collect()
    }

    /// Ends the key watches of all sets.
    pub async fn close(&self) {
        let states: Vec<Arc<SetState>> = self
            .states
            .lock()
            .drain()
            .map(|(_, set_state)| set_state)
            .collect();
        for set_state in states {
            set_state.memory.lock().await.key_watch = None;
        }
    }
}

impl Reference {
    pub fn is_source(&self, kind: Kind) -> bool {
        matches!(self, Reference::Source(_, source) if source.kind == kind)
    }
}

pub fn object_name(object: &impl ResourceExt) -> ObjectName {
    ObjectName {
        namespace: object.namespace().unwrap_or_default(),
        name: object.name_any(),
    }
}

#[cfg(test)]
mod tests;
