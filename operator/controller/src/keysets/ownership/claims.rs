//! Finds out which of several key sets owns a key. If two sets claim the same key, the older one owns it. A set with
//! `prune: true` claims all keys under its prefix. A set can only declare keys in a cluster of its own namespace.

use std::collections::BTreeSet;

use kube::ResourceExt;
use mainstay_operator_api::MainstayKeySet;

/// Which other set claims a key. "This set" is the one for which the [`Claims`] were collected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim<'a> {
    /// No other set claims the key.
    None,
    /// An older set with this name owns the key.
    Older(&'a str),
    /// Only younger sets claim the key. So if this set declares the key, this set owns it.
    Younger,
}

/// Another set, with the keys that it claims.
#[derive(Debug)]
struct Claimant {
    name: String,
    is_older: bool,
    /// The set's prefix, if the set claims all keys under that prefix.
    prefix: Option<String>,
    keys: BTreeSet<String>,
    /// The keys in the set's `status.managed`.
    managed_keys: BTreeSet<String>,
}

/// The keys that other sets claim under the prefix of one set.
#[derive(Debug, Default)]
pub struct Claims(Vec<Claimant>);

/// Orders sets by their creation time in seconds, then by name. An older set has a smaller value.
fn creation_order(set: &MainstayKeySet) -> (i64, String) {
    let created = set.metadata.creation_timestamp.as_ref();
    let created = created.map_or(i64::MAX, |time| time.0.as_second());
    (created, set.name_any())
}

/// Whether two sets could have a key in common: they have the same cluster, and one prefix starts with the other.
pub fn overlap(one: &MainstayKeySet, other: &MainstayKeySet) -> bool {
    let (one, other) = (&one.spec, &other.spec);
    one.cluster == other.cluster
        && (one.prefix.starts_with(&other.prefix) || other.prefix.starts_with(&one.prefix))
}

impl Claims {
    /// `sets` are all sets of the namespace. They may include `this_set`.
    pub fn of<'a>(
        this_set: &MainstayKeySet,
        sets: impl Iterator<Item = &'a MainstayKeySet>,
    ) -> Claims {
        let others =
            sets.filter(|set| set.metadata.uid != this_set.metadata.uid && overlap(this_set, set));
        let claimants = others.map(|set| {
            let declared = set.spec.keys.iter().map(|key| &key.key);
            // The keys from `spec.entries` are only known from the status.
            let managed = set.status.iter().flat_map(|status| &status.managed);
            let prefix = &set.spec.prefix;
            let full_key = |key: &String| format!("{prefix}{key}");
            let managed_keys: BTreeSet<String> = managed.map(full_key).collect();
            Claimant {
                name: set.name_any(),
                is_older: creation_order(set) < creation_order(this_set),
                prefix: set.spec.prune.then(|| prefix.clone()),
                keys: declared.map(full_key).chain(managed_keys.clone()).collect(),
                managed_keys,
            }
        });
        let mut claimants: Vec<Claimant> = claimants.collect();
        // Older sets first.
        claimants.sort_by_key(|claimant| !claimant.is_older);
        Claims(claimants)
    }

    /// Whether an older set has this key in its status. Then that set will delete the key if necessary.
    pub fn is_managed_by_older(&self, key: &[u8]) -> bool {
        let text = std::str::from_utf8(key).unwrap_or_default();
        let mut older = self.0.iter().filter(|claimant| claimant.is_older);
        older.any(|claimant| claimant.managed_keys.contains(text))
    }

    /// Whether a younger set could delete this key before it learns that an older set owns the key. The deletion is
    /// possible if the younger set claims the whole prefix, or has the key in its `status.managed`.
    pub fn may_be_deleted_by_younger(&self, key: &[u8]) -> bool {
        let text = std::str::from_utf8(key).unwrap_or_default();
        let mut younger = self.0.iter().filter(|claimant| !claimant.is_older);
        younger.any(|claimant| {
            let pruned_prefix = claimant.prefix.as_ref();
            pruned_prefix.is_some_and(|prefix| key.starts_with(prefix.as_bytes()))
                || claimant.managed_keys.contains(text)
        })
    }

    /// Which other set claims this key. The key includes the prefix.
    pub fn of_key(&self, key: &[u8]) -> Claim<'_> {
        let text = std::str::from_utf8(key).ok();
        let first_claimant = self.0.iter().find(|claimant| {
            let pruned_prefix = claimant.prefix.as_ref();
            pruned_prefix.is_some_and(|prefix| key.starts_with(prefix.as_bytes()))
                || text.is_some_and(|key| claimant.keys.contains(key))
        });
        match first_claimant {
            Some(claimant) if claimant.is_older => Claim::Older(&claimant.name),
            Some(_) => Claim::Younger,
            None => Claim::None,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn set(name: &str, second: u8, spec: Value) -> MainstayKeySet {
        serde_json::from_value(json!({
            "apiVersion": "mainstay.dev/v1alpha1", "kind": "MainstayKeySet",
            "metadata": { "name": name, "uid": name,
                "creationTimestamp": format!("2026-01-01T00:00:{second:02}Z") },
            "spec": spec,
        }))
        .unwrap()
    }

    fn spec(prefix: &str, keys: &[&str]) -> Value {
        let keys = keys.iter().map(|key| json!({ "key": key, "value": "" }));
        json!({ "cluster": "db", "prefix": prefix, "keys": keys.collect::<Vec<_>>() })
    }

    #[test]
    fn the_older_set_owns_a_key_and_the_name_decides_between_equally_old_sets() {
        let (a, b, c) = (
            set("a", 2, spec("p/", &["x"])),
            set("b", 1, spec("p/", &["x"])),
            set("c", 1, spec("", &["p/x"])),
        );
        let all = [a, b, c];
        let claim = |at: usize| Claims::of(&all[at], all.iter()).of_key(b"p/x").describe();
        assert_eq!(claim(0), "older b");
        assert_eq!(claim(1), "younger");
        assert_eq!(claim(2), "older b");
        let claims = Claims::of(&all[0], all.iter());
        assert_eq!(claims.of_key(b"p/y"), Claim::None);
    }

    #[test]
    fn a_set_with_prune_claims_all_keys_under_its_prefix() {
        let mut prune_spec = spec("p/", &["x"]);
        prune_spec["prune"] = json!(true);
        let (old, young) = (
            set("old", 1, prune_spec),
            set("young", 2, spec("p/q/", &["r"])),
        );
        let sets = [old, young];
        let claims = Claims::of(&sets[1], sets.iter());
        assert_eq!(claims.of_key(b"p/q/r"), Claim::Older("old"));
        assert_eq!(
            Claims::of(&sets[0], sets.iter()).of_key(b"p/q/r"),
            Claim::Younger
        );
    }

    #[test]
    fn sets_of_other_clusters_and_prefixes_claim_nothing() {
        let mut spec_of_other_cluster = spec("p/", &["x"]);
        spec_of_other_cluster["cluster"] = json!("other");
        let sets = [
            set("a", 1, spec_of_other_cluster),
            set("b", 1, spec("q/", &["x"])),
            set("c", 2, spec("p/", &["x"])),
        ];
        assert_eq!(
            Claims::of(&sets[2], sets.iter()).of_key(b"p/x"),
            Claim::None
        );
    }

    impl Claim<'_> {
        fn describe(self) -> String {
            match self {
                Claim::None => "none".to_owned(),
                Claim::Older(name) => format!("older {name}"),
                Claim::Younger => "younger".to_owned(),
            }
        }
    }
}
