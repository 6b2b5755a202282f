//! Tests that no set deletes a key of an older set, even if the watch of the API server is late.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::super::claims::{Claim, Claims};
use super::*;
use crate::keysets::compare::{self, Comparison, Difference, StoredKey, StoredKeys};
use crate::keysets::set_state::object_name;

/// A set whose keys come from a ConfigMap. Other sets can learn these keys only from the status of the set.
fn set(name: &str, prune: bool, managed: &[&str]) -> MainstayKeySet {
    serde_json::from_value(json!({
        "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayKeySet",
        "metadata": { "name": name, "namespace": "n", "uid": name, "generation": 1 },
        "spec": { "cluster": "db", "prefix": "p/", "prune": prune,
            "entries": [{ "configMap": name }] },
        "status": { "managed": managed },
    }))
    .unwrap()
}

fn managed(registry: &Registry) -> Vec<Vec<String>> {
    let sets = registry.sets_in_namespace("n");
    let managed = sets
        .iter()
        .map(|set| set.status.clone().unwrap_or_default().managed);
    managed.collect()
}

/// Returns whether the claims of the set have changed.
fn record_watched(registry: &mut Registry, set: &MainstayKeySet) -> bool {
    registry.record_watched(object_name(set), Arc::new(set.clone()))
}

/// Returns whether the claims of the set have changed.
fn record_written(registry: &mut Registry, set: &MainstayKeySet) -> bool {
    registry.record_written(
        object_name(set),
        set,
        &set.status.clone().unwrap_or_default(),
    )
}

#[test]
fn a_written_status_is_not_replaced_by_an_older_one_from_the_watch() {
    let mut registry = Registry::default();
    let (before, after) = (set("a", false, &[]), set("a", false, &["x"]));
    assert!(record_watched(&mut registry, &before));
    assert!(record_written(&mut registry, &after));
    assert_eq!(managed(&registry), [["x"]]);
    // The watch delivers an older state.
    assert!(!record_watched(&mut registry, &before));
    assert_eq!(managed(&registry), [["x"]]);
    assert!(!record_watched(&mut registry, &after));
    assert!(!record_written(&mut registry, &after));
    // A newer spec is used even if the status is older.
    let mut newer = before.clone();
    newer.metadata.generation = Some(2);
    newer.spec.prune = true;
    assert!(record_watched(&mut registry, &newer));
    let sets = registry.sets_in_namespace("n");
    assert!(sets[0].spec.prune);
    assert_eq!(managed(&registry), [["x"]]);
    assert!(registry.sets_in_namespace("other").is_empty());
}

#[test]
fn removing_a_set_keeps_the_claims_of_a_new_set_with_the_same_name() {
    let mut registry = Registry::default();
    let (old, mut new) = (set("a", false, &["x"]), set("a", false, &["y"]));
    new.metadata.uid = Some("new".to_owned());
    record_watched(&mut registry, &old);
    assert!(record_written(&mut registry, &new));
    assert_eq!(
        managed(&registry).len(),
        2,
        "the deletion of the old set is not known yet"
    );
    registry.remove(&object_name(&old), &old);
    assert_eq!(managed(&registry), [["y"]]);
    registry.remove(&object_name(&new), &new);
    assert!(managed(&registry).is_empty());
}

#[test]
fn a_set_written_during_a_list_request_is_not_reported_as_missing() {
    let mut registry = Registry::default();
    let (old, new, kept) = (
        set("old", false, &["x"]),
        set("new", false, &["y"]),
        set("kept", false, &[]),
    );
    record_written(&mut registry, &old);
    record_watched(&mut registry, &kept);
    registry.begin_list();
    record_written(&mut registry, &new);
    let missing = registry.missing(&[object_name(&kept)].into());
    let missing: Vec<String> = missing.iter().map(|set| object_name(&**set).name).collect();
    assert_eq!(
        missing,
        ["old"],
        "the new set was written after the list request began"
    );
}

const KEYS: [&str; 3] = ["a", "b", "c"];
/// Name and `prune`. The first set is the oldest.
const SETS: [(&str, bool); 3] = [("s0", false), ("s1", true), ("s2", false)];
/// All sets write the same value. So after one set has written a key, the key has the right value for all other sets too.
const VALUE: Bytes = Bytes::from_static(b"v");

#[derive(Clone, Debug)]
enum Step {
    /// Changes the entries of a set's ConfigMap. The array says which of `KEYS` the ConfigMap contains.
    Entries(usize, [bool; 3]),
    /// `Read`, `Decide` and `Write` are the three parts of a reconcile. Other steps can happen between them.
    Read(usize),
    Decide(usize),
    Write(usize),
    /// The watch delivers one event.
    Deliver,
    /// Another client writes (`true`) or deletes (`false`) a key.
    OtherClient(usize, bool),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let set = || 0..SETS.len();
    let step = prop_oneof![
        (set(), any::<[bool; 3]>()).prop_map(|(set, keys)| Step::Entries(set, keys)),
        set().prop_map(Step::Read),
        set().prop_map(Step::Decide),
        set().prop_map(Step::Write),
        Just(Step::Deliver),
        (0..KEYS.len(), any::<bool>()).prop_map(|(key, put)| Step::OtherClient(key, put)),
    ];
    prop::collection::vec(step, 1..80)
}

#[derive(Default)]
enum Phase {
    #[default]
    Idle,
    Read(StoredKeys),
    Decided(Difference, BTreeMap<String, Bytes>),
}

struct Simulation {
    objects: Vec<MainstayKeySet>,
    desired: Vec<BTreeMap<String, Bytes>>,
    unwritten: Vec<BTreeSet<String>>,
    phases: Vec<Phase>,
    events: VecDeque<MainstayKeySet>,
    registry: Registry,
    store: StoredKeys,
    /// For each key, the set that last reported it as in sync.
    owners: BTreeMap<Bytes, usize>,
    revision: i64,
}

impl Simulation {
    fn new() -> Simulation {
        let objects: Vec<MainstayKeySet> = SETS
            .iter()
            .map(|(name, prune)| set(name, *prune, &[]))
            .collect();
        Simulation {
            events: objects.iter().cloned().collect(),
            objects,
            desired: vec![BTreeMap::new(); SETS.len()],
            unwritten: vec![BTreeSet::new(); SETS.len()],
            phases: SETS.iter().map(|_| Phase::Idle).collect(),
            registry: Registry::default(),
            store: StoredKeys::new(),
            owners: BTreeMap::new(),
            revision: 0,
        }
    }

    fn managed(&self, set_index: usize) -> BTreeSet<String> {
        let status = self.objects[set_index].status.clone().unwrap_or_default();
        status.managed.into_iter().collect()
    }

    fn write_status(&mut self, set_index: usize, managed: BTreeSet<String>) {
        let object = &mut self.objects[set_index];
        object.status.get_or_insert_default().managed = managed.into_iter().collect();
        self.events.push_back(object.clone());
        record_written(&mut self.registry, &self.objects[set_index]);
    }

    fn put(&mut self, key: Bytes) {
        self.revision += 1;
        let stored = StoredKey {
            value: VALUE,
            mod_revision: self.revision,
            has_lease: false,
        };
        self.store.insert(key, stored);
    }

    fn decide(&mut self, set_index: usize, store: &StoredKeys) {
        let desired = self.desired[set_index].clone();
        let before = self.managed(set_index);
        let difference = loop {
            let sets = self.registry.sets_in_namespace("n");
            let difference = compare::compare(&Comparison {
                prefix: "p/",
                desired: &desired,
                complete: true,
                managed: &before,
                unwritten: &self.unwritten[set_index],
                prune: self.objects[set_index].spec.prune,
                claims: &Claims::of(&self.objects[set_index], sets.iter().map(|set| &**set)),
                contested: &BTreeSet::new(),
                refused: &BTreeSet::new(),
                store,
            });
            let known = self.managed(set_index);
            if difference.managed.is_subset(&known) {
                break difference;
            }
            let new = difference.managed.difference(&known).cloned();
            self.unwritten[set_index].extend(new);
            self.write_status(
                set_index,
                known.union(&difference.managed).cloned().collect(),
            );
        };
        self.phases[set_index] = Phase::Decided(difference, desired);
    }

    /// Writes the changes that are not outdated. Returns `false` if this deletes a key of an older set.
    fn write_keys(
        &mut self,
        set_index: usize,
        difference: &Difference,
        desired: &BTreeMap<String, Bytes>,
    ) -> bool {
        let mut done = BTreeSet::new();
        for change in &difference.changes {
            let current = self.store.get(&change.key);
            if current.map_or(0, |stored| stored.mod_revision) != change.expected_revision {
                continue;
            }
            done.insert(change.key.clone());
            if change.value.is_some() {
                self.put(change.key.clone());
            } else {
                self.store.remove(&change.key);
                let owner = self.owners.remove(&change.key);
                // Older sets have lower indices.
                if owner.is_some_and(|owner| owner < set_index) {
                    return false;
                }
            }
        }
        let conflicts: BTreeSet<&str> = difference
            .conflicts
            .iter()
            .map(|conflict| conflict.key.as_str())
            .collect();
        let failed = difference.changes.iter();
        let failed: BTreeSet<&[u8]> = failed
            .filter(|change| !done.contains(&change.key))
            .map(|change| &change.key[..])
            .collect();
        for key in desired.keys() {
            let key = Bytes::copy_from_slice(key.as_bytes());
            let is_own = !failed.contains(&key[..])
                && !conflicts.contains(std::str::from_utf8(&key).unwrap());
            if is_own && self.store.contains_key(&key) {
                self.owners.insert(key, set_index);
            }
        }
        let managed = compare::managed_after(difference, &done);
        self.unwritten[set_index]
            .retain(|key| managed.contains(key) && !done.contains(key.as_bytes()));
        self.write_status(set_index, managed);
        true
    }

    /// Returns `false` if the step deletes a key of an older set.
    fn step(&mut self, step: &Step) -> bool {
        match step {
            Step::Entries(set_index, keys) => {
                let keys = KEYS.iter().zip(keys).filter(|(_, is_present)| **is_present);
                self.desired[*set_index] =
                    keys.map(|(key, _)| ((*key).to_owned(), VALUE)).collect();
                let desired = &self.desired[*set_index];
                // A set does not own a key that it no longer declares.
                let is_declared =
                    |key: &Bytes| desired.keys().any(|desired| desired.as_bytes() == key);
                self.owners
                    .retain(|key, owner| owner != set_index || is_declared(key));
            }
            Step::Read(set_index) => {
                record_written(&mut self.registry, &self.objects[*set_index]);
                self.phases[*set_index] = Phase::Read(self.store.clone());
            }
            Step::Decide(set_index) => match std::mem::take(&mut self.phases[*set_index]) {
                Phase::Read(store) => self.decide(*set_index, &store),
                other => self.phases[*set_index] = other,
            },
            Step::Write(set_index) => match std::mem::take(&mut self.phases[*set_index]) {
                Phase::Decided(difference, desired) => {
                    return self.write_keys(*set_index, &difference, &desired);
                }
                other => self.phases[*set_index] = other,
            },
            Step::Deliver => {
                if let Some(set) = self.events.pop_front() {
                    record_watched(&mut self.registry, &set);
                }
            }
            Step::OtherClient(key, true) => {
                let key = Bytes::from_static(KEYS[*key].as_bytes());
                self.owners.remove(&key);
                self.put(key);
            }
            Step::OtherClient(key, false) => {
                self.store.remove(KEYS[*key].as_bytes());
                self.owners.remove(KEYS[*key].as_bytes());
            }
        }
        true
    }
}

/// Uses the same cases in every run, unless the environment sets a seed.
fn config() -> ProptestConfig {
    let config = ProptestConfig::with_cases(5000);
    ProptestConfig {
        failure_persistence: None,
        rng_seed: match config.rng_seed {
            RngSeed::Random => RngSeed::Fixed(1),
            seed => seed,
        },
        ..config
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn no_key_of_an_older_set_is_deleted(steps in steps()) {
        let mut simulation = Simulation::new();
        for (step_number, step) in steps.iter().enumerate() {
            prop_assert!(simulation.step(step), "step {} deletes a key of an older set", step_number);
        }
    }
}

/// A former bug: the younger set deleted a key that the older set had just written.
#[test]
fn a_younger_set_does_not_delete_a_new_key_of_an_older_one() {
    let mut simulation = Simulation::new();
    simulation.step(&Step::Entries(0, [true, false, false]));
    for set in [0, 1] {
        simulation.step(&Step::Deliver);
        simulation.step(&Step::Read(set));
        simulation.step(&Step::Decide(set));
        assert!(simulation.step(&Step::Write(set)), "set {set}");
    }
    assert!(simulation.store.contains_key(&b"a"[..]));
    let sets = simulation.registry.sets_in_namespace("n");
    let claims = Claims::of(&simulation.objects[1], sets.iter().map(|set| &**set));
    assert_eq!(claims.of_key(b"p/a"), Claim::Older("s0"));
}

/// Another former bug. The younger set has decided to delete an existing key. The older set announces that it will
/// write the key, but its reconcile is aborted before it writes the key.
#[test]
fn an_announced_key_is_written_by_the_next_reconcile() {
    let mut simulation = Simulation::new();
    let mut steps = vec![Step::Deliver; SETS.len()];
    steps.extend([
        Step::OtherClient(0, true),
        Step::Read(1),
        Step::Decide(1),
        Step::Entries(0, [true, false, false]),
        Step::Read(0),
        Step::Decide(0),
        // The first reconcile is aborted here, and another starts.
        Step::Read(0),
        Step::Decide(0),
        Step::Write(0),
        Step::Write(1),
    ]);
    for step in steps {
        assert!(simulation.step(&step), "{step:?}");
    }
    assert!(simulation.store.contains_key(&b"a"[..]));
}

/// A younger set no longer declares a key, and an older set declares it with the same value.
#[test]
fn a_key_that_moves_to_an_older_set_stays() {
    let mut simulation = Simulation::new();
    let mut steps = vec![
        Step::Entries(2, [true, false, false]),
        Step::Read(2),
        Step::Decide(2),
        Step::Write(2),
        Step::Entries(2, [false; 3]),
        Step::Read(2),
        Step::Decide(2),
        Step::Entries(0, [true, false, false]),
        Step::Read(0),
        Step::Decide(0),
        Step::Write(0),
        Step::Write(2),
    ];
    steps.extend(vec![Step::Deliver; SETS.len()]);
    for step in steps {
        assert!(simulation.step(&step), "{step:?}");
    }
    assert!(simulation.store.contains_key(&b"a"[..]));
}
