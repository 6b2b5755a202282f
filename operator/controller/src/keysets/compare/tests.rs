//! Tests `compare` with fixed cases, and with random sequences in which several key sets reconcile, other clients
//! change keys, and the operator crashes.

use proptest::prelude::*;
use serde_json::json;

use mainstay_operator_api::MainstayKeySet;

use super::*;

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn values(pairs: &[(&str, &str)]) -> BTreeMap<String, Bytes> {
    let pairs = pairs.iter();
    pairs
        .map(|(key, value)| ((*key).to_owned(), bytes(value)))
        .collect()
}

fn names(keys: &[&str]) -> BTreeSet<String> {
    keys.iter().map(|key| (*key).to_owned()).collect()
}

fn stored(pairs: &[(&str, &str)]) -> StoredKeys {
    let pairs = pairs.iter().enumerate();
    let stored = |at: usize, value: &str| StoredKey {
        value: bytes(value),
        mod_revision: at as i64 + 1,
        has_lease: false,
    };
    pairs
        .map(|(at, (key, value))| (bytes(key), stored(at, value)))
        .collect()
}

struct Case {
    desired: BTreeMap<String, Bytes>,
    managed: BTreeSet<String>,
    store: StoredKeys,
    complete: bool,
    prune: bool,
    contested: BTreeSet<Bytes>,
    refused: BTreeSet<Bytes>,
}

impl Case {
    fn new(desired: &[(&str, &str)], managed: &[&str], store: &[(&str, &str)]) -> Case {
        Case {
            desired: values(desired),
            managed: names(managed),
            store: stored(store),
            complete: true,
            prune: false,
            contested: BTreeSet::new(),
            refused: BTreeSet::new(),
        }
    }

    fn compare(&self) -> Difference {
        compare(&Comparison {
            prefix: "p/",
            desired: &self.desired,
            complete: self.complete,
            managed: &self.managed,
            unwritten: &BTreeSet::new(),
            prune: self.prune,
            claims: &Claims::default(),
            contested: &self.contested,
            refused: &self.refused,
            store: &self.store,
        })
    }
}

fn describe(difference: &Difference) -> Vec<String> {
    let changes = difference.changes.iter().map(|change| {
        let key = String::from_utf8_lossy(&change.key);
        let drift = if change.is_drift { "drift " } else { "" };
        match &change.value {
            Some(value) => format!(
                "{drift}put {key}={}@{}",
                String::from_utf8_lossy(value),
                change.expected_revision
            ),
            None => format!("{drift}delete {key}@{}", change.expected_revision),
        }
    });
    changes.collect()
}

#[test]
fn differences_are_corrected() {
    let case = Case::new(
        &[("a", "1"), ("b", "2"), ("c", "3")],
        &["a", "b", "old"],
        &[("a", "1"), ("b", "x"), ("foreign", "y"), ("old", "z")],
    );
    let difference = case.compare();
    assert_eq!(
        describe(&difference),
        ["drift put b=2@2", "put c=3@0", "delete old@4"]
    );
    assert_eq!(difference.in_sync, 1);
    assert_eq!(difference.managed, names(&["a", "b", "c", "old"]));
    let done = [bytes("old"), bytes("b")].into();
    assert_eq!(managed_after(&difference, &done), names(&["a", "b", "c"]));
}

#[test]
fn nothing_is_deleted_while_a_source_is_missing() {
    let mut case = Case::new(&[("a", "1")], &["a", "b"], &[("b", "2"), ("c", "3")]);
    case.prune = true;
    case.complete = false;
    let difference = case.compare();
    assert_eq!(describe(&difference), ["drift put a=1@0"]);
    assert_eq!(difference.managed, names(&["a", "b"]));
    case.complete = true;
    let difference = case.compare();
    assert_eq!(
        describe(&difference),
        ["drift put a=1@0", "delete b@1", "drift delete c@2"]
    );
}

#[test]
fn a_key_with_a_lease_is_written_again_and_a_contested_key_is_not() {
    let mut case = Case::new(
        &[("a", "1"), ("b", "2")],
        &["a", "b"],
        &[("a", "1"), ("b", "x")],
    );
    case.store.get_mut(&b"a"[..]).unwrap().has_lease = true;
    case.contested.insert(bytes("b"));
    let difference = case.compare();
    assert_eq!(describe(&difference), ["drift put a=1@1"]);
    assert_eq!(difference.contested, 1);
}

#[test]
fn a_refused_key_stays_managed_only_if_it_was_managed_before() {
    let mut case = Case::new(
        &[("new", "1"), ("old", "2"), ("same", "3")],
        &["old", "same", "gone"],
        &[("old", "x"), ("same", "3"), ("gone", "4")],
    );
    let all_keys = ["new", "old", "same", "gone"].map(bytes);
    case.refused = all_keys.into();
    let difference = case.compare();
    assert_eq!(describe(&difference), [""; 0]);
    assert_eq!(difference.refused, ["gone", "new", "old"].map(bytes).into());
    assert_eq!(difference.managed, names(&["gone", "old", "same"]));
    assert_eq!(difference.in_sync, 1);
    case.refused.clear();
    assert_eq!(
        describe(&case.compare()),
        ["put new=1@0", "drift put old=2@1", "delete gone@3"]
    );
}

const KEYS: [&str; 4] = ["a", "b", "c", "d"];
const UNDECLARED_KEYS: [&str; 2] = ["x", "y"];
const SETS: usize = 3;

#[derive(Clone, Debug)]
enum Step {
    /// A set declares `KEYS[i]` if `keys[i]` is true. Each value contains `version` and the index of the set.
    Declare {
        set: usize,
        keys: Vec<bool>,
        version: u8,
    },
    /// A source of a set's values, such as a ConfigMap, disappears (`complete` is false) or appears again.
    Complete { set: usize, complete: bool },
    /// Another client writes or deletes a key.
    ForeignWrite { key: usize, put: bool },
    /// A reconcile of a set. `changes` is the number of changes that the operator can write before it crashes.
    Reconcile { set: usize, changes: usize },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let set = 0..SETS;
    let step = prop_oneof![
        (
            set.clone(),
            prop::collection::vec(any::<bool>(), KEYS.len()),
            any::<u8>()
        )
            .prop_map(|(set, keys, version)| Step::Declare { set, keys, version }),
        (set.clone(), any::<bool>()).prop_map(|(set, complete)| Step::Complete { set, complete }),
        (0..KEYS.len() + UNDECLARED_KEYS.len(), any::<bool>())
            .prop_map(|(key, put)| Step::ForeignWrite { key, put }),
        (set, 0..8_usize).prop_map(|(set, changes)| Step::Reconcile { set, changes }),
    ];
    prop::collection::vec(step, 1..60)
}

#[derive(Clone, Default)]
struct Set {
    declared: BTreeMap<String, Bytes>,
    managed: BTreeSet<String>,
    incomplete: bool,
    prune: bool,
}

struct Simulation {
    sets: Vec<Set>,
    store: StoredKeys,
    /// Keys that were last written by a set.
    written_by_sets: BTreeSet<String>,
    revision: i64,
}

impl Simulation {
    fn new(pruning_set: Option<usize>) -> Simulation {
        let mut sets = vec![Set::default(); SETS];
        if let Some(set) = pruning_set.and_then(|at| sets.get_mut(at)) {
            set.prune = true;
        }
        Simulation {
            sets,
            store: StoredKeys::new(),
            written_by_sets: BTreeSet::new(),
            revision: 0,
        }
    }

    /// The sets as objects of the API server. The first is the oldest.
    fn objects(&self) -> Vec<MainstayKeySet> {
        let sets = self.sets.iter().enumerate();
        let object = |(at, set): (usize, &Set)| {
            let keys = set
                .declared
                .keys()
                .map(|key| json!({ "key": key, "value": "" }));
            serde_json::from_value(json!({
                "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayKeySet",
                "metadata": { "name": format!("s{at}"), "uid": format!("s{at}") },
                "spec": { "cluster": "db", "prefix": "p/", "prune": set.prune,
                    "keys": keys.collect::<Vec<_>>() },
                "status": { "managed": set.managed },
            }))
            .unwrap()
        };
        sets.map(object).collect()
    }

    fn reconcile(&mut self, at: usize, limit: usize) {
        let objects = self.objects();
        let set = &self.sets[at];
        let claims = Claims::of(&objects[at], objects.iter());
        let difference = compare(&Comparison {
            prefix: "p/",
            desired: &set.declared,
            complete: !set.incomplete,
            managed: &set.managed,
            unwritten: &BTreeSet::new(),
            prune: objects[at].spec.prune,
            claims: &claims,
            contested: &BTreeSet::new(),
            refused: &BTreeSet::new(),
            store: &self.store,
        });
        self.sets[at].managed = difference.managed.clone();
        let mut done = BTreeSet::new();
        for change in difference.changes.iter().take(limit) {
            let current_revision = self
                .store
                .get(&change.key)
                .map_or(0, |stored| stored.mod_revision);
            assert_eq!(current_revision, change.expected_revision);
            let key = String::from_utf8(change.key.to_vec()).unwrap();
            match &change.value {
                Some(value) => {
                    self.put(&key, value.clone());
                    self.written_by_sets.insert(key);
                }
                None => {
                    self.store.remove(&change.key);
                }
            }
            done.insert(change.key.clone());
        }
        if limit >= difference.changes.len() {
            self.sets[at].managed = managed_after(&difference, &done);
        }
    }

    fn put(&mut self, key: &str, value: Bytes) {
        self.revision += 1;
        let stored = StoredKey {
            value,
            mod_revision: self.revision,
            has_lease: false,
        };
        self.store.insert(bytes(key), stored);
        self.written_by_sets.remove(key);
    }

    fn step(&mut self, step: &Step) {
        match step {
            Step::Declare { set, keys, version } => {
                let keys = KEYS.iter().zip(keys).filter(|(_, declared)| **declared);
                let value = bytes(&format!("s{set} {version}"));
                self.sets[*set].declared = keys
                    .map(|(key, _)| ((*key).to_owned(), value.clone()))
                    .collect();
            }
            Step::Complete { set, complete } => self.sets[*set].incomplete = !complete,
            Step::ForeignWrite { key, put } => {
                let key = KEYS.iter().chain(&UNDECLARED_KEYS).nth(*key).unwrap();
                match put {
                    true => self.put(key, bytes("foreign")),
                    false => {
                        self.store.remove(key.as_bytes());
                    }
                }
            }
            Step::Reconcile { set, changes } => self.reconcile(*set, *changes),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3000))]

    #[test]
    fn the_keys_converge_to_the_declared_ones(steps in steps(), pruning_set in prop::option::of(0..SETS)) {
        let mut simulation = Simulation::new(pruning_set);
        let mut foreign_keys = BTreeMap::new();
        for step in &steps {
            simulation.step(step);
            if let Step::ForeignWrite { key, put } = step
                && let Some(key) = key.checked_sub(KEYS.len())
            {
                foreign_keys.insert(UNDECLARED_KEYS[key], *put);
            }
        }
        simulation.sets.iter_mut().for_each(|set| set.incomplete = false);
        for _ in 0..4 {
            (0..SETS).for_each(|set| simulation.reconcile(set, usize::MAX));
        }
        let before = simulation.revision;
        (0..SETS).for_each(|set| simulation.reconcile(set, usize::MAX));
        prop_assert_eq!(before, simulation.revision, "the sets do not stop writing");
        for key in KEYS {
            // The oldest set that claims a key owns it. A set with `prune` also claims the keys that it does not declare.
            let owner = simulation.sets.iter().find(|set| set.prune || set.declared.contains_key(key));
            let value = owner.and_then(|set| set.declared.get(key));
            let found = simulation.store.get(key.as_bytes()).map(|stored| &stored.value);
            match (value, owner) {
                (None, None) => prop_assert!(found.is_none() || !simulation.written_by_sets.contains(key), "{} was not deleted", key),
                (value, _) => prop_assert_eq!(found, value, "{}", key),
            }
        }
        for (key, put) in foreign_keys {
            let found = simulation.store.contains_key(key.as_bytes());
            prop_assert_eq!(found, put && pruning_set.is_none(), "{}", key);
        }
    }
}
