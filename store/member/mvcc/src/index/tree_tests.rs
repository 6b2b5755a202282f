//! Compares the tree with a `BTreeMap` that has all versions of each key.

use std::{collections::BTreeMap, ops::ControlFlow};

use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

use super::*;
use crate::{format::progress::Progress, index::leaf::Prune};

const ALL: Span<'static> = Span {
    from: &[],
    end: None,
};

#[derive(Default)]
struct Both {
    tree: Tree,
    /// From the oldest version to the newest.
    model: BTreeMap<Vec<u8>, Vec<Latest>>,
    revision: i64,
    compact: i64,
}

fn at(versions: &[Latest], main: i64) -> Option<Latest> {
    let valid = versions.iter().rfind(|version| version.main <= main);
    valid.copied().filter(|version| !version.is_tombstone())
}

fn count_at(tree: &Tree, span: Span<'_>, main: i64) -> (u64, usize) {
    let (mut keys, mut visited, mut next_key) = (0, 0, Some(span.from.to_vec()));
    while let Some(from) = next_key {
        let step = tree.count_at(
            Span {
                from: &from,
                ..span
            },
            Revision::last_of(main),
        );
        (keys, visited, next_key) = (keys + step.keys, visited + step.visited, step.next_key);
    }
    (keys, visited)
}

impl Both {
    fn put(&mut self, key: Vec<u8>) {
        self.revision += 1;
        let versions = self.model.entry(key.clone()).or_default();
        let before = at(versions, i64::MAX);
        let latest = Latest {
            main: self.revision,
            create: before.map_or(self.revision, |before| before.create),
            version: before.map_or(1, |before| before.version + 1),
            value_len: self.revision as u32 % 3,
            ..Latest::default()
        };
        versions.push(latest);
        self.tree.set(&key, |_| Update::Add(latest));
    }

    fn delete(&mut self, from: &[u8], end: &[u8]) {
        self.revision += 1;
        let mut next = Revision::new(self.revision, 0);
        for (_, versions) in self.model.range_mut(from.to_vec()..end.to_vec()) {
            if let Some(deleted) = at(versions, i64::MAX) {
                versions.push(Latest::tombstone(next).after(Some(&deleted)));
                next.sub += 1;
            }
        }
        let (mut next, end) = (Revision::new(self.revision, 0), Some(end));
        while self
            .tree
            .delete_range(Span { from, end }, 100, &mut next)
            .is_some()
        {}
    }

    /// Returns the number of steps.
    fn compact(&mut self, main: i64) -> usize {
        self.compact = main;
        let mut expected = Vec::new();
        self.model.retain(|_, versions| {
            let valid = versions.iter().rposition(|version| version.main <= main);
            let is_gone = |at: usize| versions[at].is_tombstone() && versions[at].main < main;
            let cut = valid.map_or(0, |at| at + usize::from(is_gone(at)));
            expected.extend(versions.drain(..cut).map(|version| version.revision()));
            !versions.is_empty()
        });
        let goal = Progress {
            superseded_through: main,
            tombstones_below: main,
        };
        let (mut removed, mut next_key, mut steps) = (Vec::new(), Some(Vec::new()), 0);
        while let Some(from) = next_key {
            let step = Prune {
                goal,
                removed: Some(&mut removed),
                keeps_followed_tombstones: false,
                work_left: 100,
            };
            (next_key, steps) = (self.tree.prune(&from, step), steps + 1);
        }
        removed.sort();
        expected.sort();
        assert_eq!(removed, expected);
        steps
    }

    fn rebuilt(&self) -> Tree {
        let mut builder = TreeBuilder::default();
        self.tree.walk_where(ALL, &|_| true, |slot| {
            for run in slot.history().runs(0) {
                builder.push(slot.key(), run);
            }
            ControlFlow::Continue(())
        });
        builder.finish()
    }

    fn check(&self, tree: &Tree, span: Span<'_>, main: i64) {
        let inside = |key: &[u8]| key >= span.from && span.end.is_none_or(|end| key < end);
        let existing = |main: i64| {
            let keys = self.model.iter().filter(|(key, _)| inside(key));
            Vec::from_iter(keys.filter_map(|(key, all)| Some((key.clone(), at(all, main)?))))
        };
        let (upto, mut found) = (Revision::last_of(main), Vec::new());
        tree.walk_where(span, &|summary| summary.may_have_keys_at(upto), |slot| {
            let state = slot.at_revision(upto).filter(|it| !it.is_tombstone());
            found.extend(state.map(|state| (slot.key().to_vec(), state)));
            ControlFlow::Continue(())
        });
        let without_count = |(key, state): (Vec<u8>, Latest)| (key, state.after(None));
        assert!(
            found
                .iter()
                .cloned()
                .map(without_count)
                .eq(existing(main).into_iter().map(without_count))
        );
        for _ in ["counts", "remembers"] {
            assert_eq!(count_at(tree, span, main).0, found.len() as u64);
        }
        let live = existing(self.revision);
        assert_eq!(tree.count(span.from, span.end), live.len() as u64);
        for (number, (key, _)) in (tree.rank(span.from)..).zip(&live).step_by(7) {
            assert_eq!(tree.nth(number), Some(key.as_slice()));
        }
        assert_eq!(tree.nth(tree.live_count()), None);
        assert_eq!(tree.len(), self.model.len() as u64);
    }
}

fn key(number: u16) -> Vec<u8> {
    // Keys of many lengths with long common prefixes.
    let mut key = vec![b'k'; usize::from(number % 5)];
    key.extend_from_slice(number.to_string().as_bytes());
    key
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 24,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]
    #[test]
    fn the_tree_agrees_with_a_btree_map(
        steps in vec((0..12_000u16, 0..1000u16), 1..16_000),
        bounds in vec((0..12_000u16, 0..12_000u16, 0..=100i64), 4),
        ascending in any::<bool>(),
    ) {
        let mut both = Both::default();
        for (i, (number, choice)) in steps.into_iter().enumerate() {
            let between = |percent: i64| both.compact + (both.revision - both.compact) * percent / 100;
            match choice {
                0 => drop(both.compact(between(i64::from(number % 60)))),
                1 => both.check(&both.tree, ALL, between(i64::from(number % 100))),
                2 => both.delete(&key(number / 200), &[&key(number / 200)[..], b"~"].concat()),
                3..100 => both.delete(&key(number), &[&key(number)[..], &[0]].concat()),
                100..300 => both.put(key(number % 3)),
                _ if ascending => both.put((i as u32).to_be_bytes().to_vec()),
                _ => both.put(key(number)),
            }
        }
        let rebuilt = both.rebuilt();
        assert_eq!(rebuilt.totals(), both.tree.totals());
        for (from, end, percent) in bounds {
            let main = both.compact + (both.revision - both.compact) * percent / 100;
            for span in [ALL, Span { from: &key(from), end: Some(&key(end)) }] {
                both.check(&both.tree, span, main);
                both.check(&rebuilt, span, main);
            }
        }
        both.delete(&[], &[0xff]);
        both.compact(both.revision + 1);
        assert_eq!(both.tree.totals(), Totals::default());
        assert!(matches!(both.tree.root, Node::Leaf(_)));
    }
}

fn numbered(prefix: &str, number: u32) -> Vec<u8> {
    format!("{prefix}/{number:06}").into_bytes()
}

#[test]
fn an_old_count_visits_few_keys_whatever_was_written_since() {
    const KEYS: u32 = 50_000;
    let mut both = Both::default();
    for prefix in ["a", "b"] {
        (0..KEYS).for_each(|number| both.put(numbered(prefix, 2 * number)));
    }
    let old = both.revision;
    let rest = |tree: &Tree, first: u32| {
        let (from, end) = (&numbered("a", 2 * first), Some(&b"a0"[..]));
        let (keys, visited) = count_at(tree, Span { from, end }, old);
        assert_eq!(keys, u64::from(KEYS - first));
        visited
    };
    both.delete(b"b", b"c");
    (0..KEYS).for_each(|number| both.put(numbered("a", 2 * number)));
    (0..KEYS).for_each(|number| both.put(numbered("c", number)));
    assert!(rest(&both.tree, 1) <= 2 * LEAF_KEYS_MAX);
    // New keys between the old ones are visited for the first page of a list, but not for each page.
    (0..KEYS / 10).for_each(|number| both.put(numbered("a", 20 * number + 1)));
    assert!(rest(&both.tree, 0) >= KEYS as usize);
    assert!(rest(&both.tree, 500) <= 2 * CHILDREN_MAX * LEAF_KEYS_MAX);
}

#[test]
fn a_compaction_visits_only_leaves_from_which_it_removes_something() {
    let mut both = Both::default();
    (0..50_000).for_each(|number| both.put(numbered("a", number)));
    both.put(numbered("a", 30_000));
    assert_eq!(both.compact(both.revision), 1);
}

#[test]
fn keys_and_versions_cost_no_more_memory_than_the_readme_says() {
    let (mut both, key_count) = (Both::default(), 50_000u64);
    // Random order, as in a benchmark.
    let number = |i: u64| i.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 24;
    let mut bytes_after = |rounds: u64| {
        for i in 0..rounds * key_count {
            both.put(format!("/registry/pods/ns-{:012}", number(i % key_count)).into());
        }
        both.tree.allocated() as u64
    };
    let of_keys = bytes_after(1);
    assert!(
        of_keys / key_count < 150,
        "{of_keys} bytes for keys of 30 bytes"
    );
    let of_versions = bytes_after(5) - of_keys;
    assert!(of_versions / (5 * key_count) < 8, "{of_versions} bytes");
}
