//! Compares the desired keys with the keys in the cluster. The result says which keys to write or delete, which keys
//! belong to other sets, and what `status.managed` must contain before the first write. Pure: no I/O.
//!
//! In the tests, the store is simulated, and the operator can crash between any two steps. The tests check two guarantees:
//! - A key that a set has written and no longer declares is deleted.
//! - A key that no set has written stays, unless a set has `prune: true` for its prefix.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use mainstay_operator_api::keyset::KeyConflict;

use super::ownership::claims::{Claim, Claims};

/// A key in the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredKey {
    pub value: Bytes,
    pub mod_revision: i64,
    /// Whether the key is attached to a lease. That is a drift: the key would be deleted when the lease expires.
    pub has_lease: bool,
}

/// The keys in the cluster, without the prefix.
pub type StoredKeys = BTreeMap<Bytes, StoredKey>;

/// The input of [`compare`].
#[derive(Clone, Copy)]
pub struct Comparison<'a> {
    pub prefix: &'a str,
    pub desired: &'a BTreeMap<String, Bytes>,
    /// Whether the value of every declared key is known. If not, nothing is deleted.
    pub complete: bool,
    pub managed: &'a BTreeSet<String>,
    /// Keys of `managed` that the set has announced but not written yet.
    pub unwritten: &'a BTreeSet<String>,
    /// Whether to delete keys that neither this set nor an older set declares.
    pub prune: bool,
    /// The caller must read the claims after the keys in `store`. Then the claims show which set wrote each key.
    pub claims: &'a Claims,
    /// Keys whose correction is paused.
    pub contested: &'a BTreeSet<Bytes>,
    /// Keys whose change the cluster has refused. They are not retried now.
    pub refused: &'a BTreeSet<Bytes>,
    pub store: &'a StoredKeys,
}

/// A write or a deletion. It applies only if the key has not changed since it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Without the prefix.
    pub key: Bytes,
    /// `None` deletes the key.
    pub value: Option<Bytes>,
    /// The key's `mod_revision` when it was read; 0 if it did not exist.
    pub expected_revision: i64,
    /// Whether another client caused the difference. Only valid if the desired keys are the same as in the last
    /// reconcile that applied them.
    pub is_drift: bool,
}

/// The result of [`compare`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Difference {
    pub changes: Vec<Change>,
    pub conflicts: Vec<KeyConflict>,
    /// What `status.managed` must contain before the changes are written.
    pub managed: BTreeSet<String>,
    /// Number of keys that have their desired value.
    pub in_sync: usize,
    /// Number of keys that differ and whose correction is paused.
    pub contested: usize,
    /// Keys that differ and whose change was refused.
    pub refused: BTreeSet<Bytes>,
}

pub fn compare(input: &Comparison<'_>) -> Difference {
    let mut difference = Difference::default();
    for (key, value) in input.desired {
        match input.claim(key.as_bytes()) {
            Claim::Older(name) => {
                difference.conflicts.push(KeyConflict {
                    key: key.clone(),
                    held_by: name.to_owned(),
                });
                input.leave_to_older(key, &mut difference);
            }
            Claim::None | Claim::Younger => input.put(key, value, &mut difference),
        }
    }
    for key in input
        .managed
        .difference(&input.desired.keys().cloned().collect())
    {
        if !input.complete {
            // Keep the key: it may still be declared, for example in a source that is missing now.
            difference.managed.insert(key.clone());
        } else if matches!(input.claim(key.as_bytes()), Claim::Older(_)) {
            input.leave_to_older(key, &mut difference);
        } else if let Some(stored) = input.store.get(key.as_bytes()) {
            // Delete the key even if a younger set declares it: that set then writes it again.
            difference.managed.insert(key.clone());
            input.delete(key.as_bytes(), stored, false, &mut difference);
        }
    }
    if input.complete && input.prune {
        input.prune_undeclared(&mut difference);
    }
    difference
}

impl Comparison<'_> {
    fn claim(&self, key: &[u8]) -> Claim<'_> {
        self.claims.of_key(&[self.prefix.as_bytes(), key].concat())
    }

    /// Leaves a key to an older set. The key stays in `managed` until the older set has it in its own status. The older set may
    /// stop declaring the key before that, and then this set must delete the key.
    fn leave_to_older(&self, key: &str, difference: &mut Difference) {
        let full_key = format!("{}{key}", self.prefix);
        if self.managed.contains(key) && !self.claims.is_managed_by_older(full_key.as_bytes()) {
            difference.managed.insert(key.to_owned());
        }
    }

    fn put(&self, key: &str, value: &Bytes, difference: &mut Difference) {
        let stored = self.store.get(key.as_bytes());
        // A younger set may have decided to delete this key. Write it even if the value is correct: the new revision makes the
        // deletion fail.
        let is_new = !self.managed.contains(key) || self.unwritten.contains(key);
        let full_key = [self.prefix.as_bytes(), key.as_bytes()].concat();
        let needs_new_revision = is_new && self.claims.may_be_deleted_by_younger(&full_key);
        let is_correct = stored.is_some_and(|stored| stored.value == *value && !stored.has_lease);
        let in_sync = is_correct && !needs_new_revision;
        if !in_sync && self.refused.contains(key.as_bytes()) && !self.managed.contains(key) {
            // The cluster has refused to write this new key, so do not add it to `managed`.
            let key = Bytes::copy_from_slice(key.as_bytes());
            difference.refused.insert(key);
            return;
        }
        difference.managed.insert(key.to_owned());
        if in_sync {
            difference.in_sync += 1;
            return;
        }
        self.add_change(
            Change {
                key: Bytes::copy_from_slice(key.as_bytes()),
                value: Some(value.clone()),
                expected_revision: stored.map_or(0, |stored| stored.mod_revision),
                is_drift: self.managed.contains(key) && !is_correct,
            },
            difference,
        );
    }

    fn delete(&self, key: &[u8], stored: &StoredKey, is_drift: bool, difference: &mut Difference) {
        self.add_change(
            Change {
                key: Bytes::copy_from_slice(key),
                value: None,
                expected_revision: stored.mod_revision,
                is_drift,
            },
            difference,
        );
    }

    fn add_change(&self, change: Change, difference: &mut Difference) {
        if self.contested.contains(&change.key) {
            difference.contested += 1;
        } else if self.refused.contains(&change.key) {
            difference.refused.insert(change.key);
        } else {
            difference.changes.push(change);
        }
    }

    /// Deletes the keys that neither this set nor an older set declares.
    fn prune_undeclared(&self, difference: &mut Difference) {
        let is_desired_or_managed = |key: &[u8]| {
            let text = std::str::from_utf8(key).unwrap_or_default();
            self.desired.contains_key(text) || self.managed.contains(text)
        };
        for (key, stored) in self.store {
            if !is_desired_or_managed(key) && !matches!(self.claim(key), Claim::Older(_)) {
                self.delete(key, stored, true, difference);
            }
        }
    }
}

/// The managed keys after the changes in `done` were written. The result does not contain the deleted keys.
pub fn managed_after(difference: &Difference, done: &BTreeSet<Bytes>) -> BTreeSet<String> {
    let changes = difference.changes.iter();
    let deleted = changes.filter(|change| change.value.is_none() && done.contains(&change.key));
    let deleted: BTreeSet<&[u8]> = deleted.map(|change| &change.key[..]).collect();
    let managed = difference.managed.iter();
    managed
        .filter(|key| !deleted.contains(key.as_bytes()))
        .cloned()
        .collect()
}

#[cfg(test)]
mod tests;
