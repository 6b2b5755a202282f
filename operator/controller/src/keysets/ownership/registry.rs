//! The registry contains all key sets that the operator manages. It shows which keys each set claims.
//!
//! A reconcile announces a key in the status before it writes the key. The watch of the API server reports this status late,
//! so the reconcile also records the status in the registry. In this way, the registry has the claim before the key is in the
//! cluster. A reconcile must read the keys first and the claims afterwards: then it knows which set has written each key.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use mainstay_operator_api::MainstayKeySet;
use mainstay_operator_api::keyset::MainstayKeySetStatus;

use crate::reconciler::metrics::ObjectName;

#[derive(Debug, Default)]
pub struct Registry {
    entries: HashMap<ObjectName, Entry>,
    /// How many times the watch has started to list all sets.
    list_count: u64,
}

/// The entry for one name. It has the set as the watch last reported it, and as a reconcile last wrote it.
#[derive(Debug, Default)]
struct Entry {
    watched: Option<Arc<MainstayKeySet>>,
    written: Option<WrittenSet>,
    /// The newest state from `watched` and `written`. Contains two sets if a set was deleted and a new one has its name.
    current: Vec<Arc<MainstayKeySet>>,
}

#[derive(Debug)]
struct WrittenSet {
    set: Arc<MainstayKeySet>,
    /// The value of `Registry::list_count` when the status was written.
    list_count: u64,
}

impl Registry {
    /// Records a set from the watch. Returns whether its claims have changed.
    pub fn record_watched(&mut self, object_name: ObjectName, set: Arc<MainstayKeySet>) -> bool {
        let entry = self.entries.entry(object_name).or_default();
        entry.watched = Some(set);
        entry.combine()
    }

    /// Records the status that a reconcile has written. Returns whether the claims of the set have changed. Call it before
    /// writing any key.
    pub fn record_written(
        &mut self,
        object_name: ObjectName,
        set: &MainstayKeySet,
        status: &MainstayKeySetStatus,
    ) -> bool {
        let list_count = self.list_count;
        let entry = self.entries.entry(object_name).or_default();
        let with_same_claims = entry
            .written
            .as_ref()
            .filter(|known| has_same_claims(&known.set, set, status));
        // Most reconciles do not change the claims: avoid a copy of the set.
        let set = match with_same_claims {
            Some(known) => known.set.clone(),
            None => Arc::new(MainstayKeySet {
                metadata: set.metadata.clone(),
                spec: set.spec.clone(),
                status: Some(status.clone()),
            }),
        };
        entry.written = Some(WrittenSet { set, list_count });
        entry.combine()
    }

    /// Removes a set that the watch reports as deleted.
    pub fn remove(&mut self, object_name: &ObjectName, set: &MainstayKeySet) {
        let Some(entry) = self.entries.get_mut(object_name) else {
            return;
        };
        entry.watched = None;
        // A reconcile may have recorded a new set with the same name.
        let is_same_set = |written: &WrittenSet| written.set.metadata.uid == set.metadata.uid;
        if entry.written.as_ref().is_none_or(is_same_set) {
            self.entries.remove(object_name);
        } else {
            entry.combine();
        }
    }

    /// Call this when the watch starts to list all sets.
    pub fn begin_list(&mut self) {
        self.list_count += 1;
    }

    /// The known sets that the watch has not listed, except those whose status was recorded after the watch began to list.
    pub fn missing(&self, listed: &HashSet<ObjectName>) -> Vec<Arc<MainstayKeySet>> {
        let missing = self
            .entries
            .iter()
            .filter(|(object_name, _)| !listed.contains(*object_name));
        let deleted = missing.filter(|(_, entry)| {
            let written = entry.written.as_ref();
            written.is_none_or(|written| written.list_count < self.list_count)
        });
        deleted
            .flat_map(|(_, entry)| entry.current.iter().cloned())
            .collect()
    }

    /// All sets of a namespace.
    pub fn sets_in_namespace(&self, namespace: &str) -> Vec<Arc<MainstayKeySet>> {
        let entries = self
            .entries
            .iter()
            .filter(|(object_name, _)| object_name.namespace == namespace);
        entries
            .flat_map(|(_, entry)| entry.current.iter().cloned())
            .collect()
    }
}

impl Entry {
    /// Updates `current`. Returns whether the claims have changed.
    fn combine(&mut self) -> bool {
        let written = self.written.as_ref().map(|written| &written.set);
        let current = match (&self.watched, written) {
            (None, None) => Vec::new(),
            (Some(set), None) | (None, Some(set)) => vec![set.clone()],
            (Some(watched), Some(written)) if watched.metadata.uid != written.metadata.uid => {
                vec![watched.clone(), written.clone()]
            }
            (Some(watched), Some(written)) => {
                // Only this operator writes the status, so `written` has the newest one. The newest spec can be in either set.
                let watched_is_newer = watched.metadata.generation > written.metadata.generation;
                vec![match (watched_is_newer, &written.status) {
                    (true, Some(status)) if !has_same_claims(watched, watched, status) => {
                        let mut set = MainstayKeySet::clone(watched);
                        set.status = Some(status.clone());
                        Arc::new(set)
                    }
                    (true, _) => watched.clone(),
                    (false, _) => written.clone(),
                }]
            }
        };
        let is_unchanged = self.current.len() == current.len()
            && self.current.iter().zip(&current).all(|(before, now)| {
                let status = now.status.clone().unwrap_or_default();
                has_same_claims(before, now, &status)
            });
        self.current = current;
        !is_unchanged
    }
}

/// Whether `set` with this status claims the same keys as `known`.
fn has_same_claims(
    known: &MainstayKeySet,
    set: &MainstayKeySet,
    status: &MainstayKeySetStatus,
) -> bool {
    let managed = known.status.as_ref().map(|status| &status.managed[..]);
    known.metadata.uid == set.metadata.uid
        && known.metadata.generation == set.metadata.generation
        && managed.unwrap_or_default() == status.managed
}

#[cfg(test)]
mod tests;
