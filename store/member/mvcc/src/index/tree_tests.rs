//! Compares the tree with a `BTreeMap`.

use std::{collections::BTreeMap, ops::ControlFlow};

use proptest::{collection::vec, prelude::*};

use super::*;

fn latest(main: i64, tombstone: bool) -> Latest {
    Latest {
        main,
        version: i64::from(!tombstone),
        ..Latest::default()
    }
}

fn contents(tree: &Tree, from: &[u8], end: Option<&[u8]>, live_only: bool) -> Vec<(Vec<u8>, i64)> {
    let mut seen = Vec::new();
    tree.walk(from, end, live_only, |key, latest| {
        seen.push((key.to_vec(), latest.main));
        ControlFlow::Continue(())
    });
    seen
}

fn check(tree: &Tree, model: &BTreeMap<Vec<u8>, Latest>, from: &[u8], end: Option<&[u8]>) {
    let inside = |key: &[u8]| key >= from && end.is_none_or(|end| key < end);
    let entries: Vec<_> = model.iter().filter(|(k, _)| inside(k)).collect();
    let live: Vec<_> = entries.iter().filter(|(_, l)| !l.is_tombstone()).collect();
    let key_and_main = |(k, l): (&Vec<u8>, &Latest)| (k.clone(), l.main);
    assert_eq!(
        contents(tree, from, end, false),
        entries
            .iter()
            .copied()
            .map(key_and_main)
            .collect::<Vec<_>>()
    );
    let expected: Vec<_> = live.iter().map(|(k, l)| ((*k).clone(), l.main)).collect();
    assert_eq!(contents(tree, from, end, true), expected);
    if end.is_none_or(|end| from <= end) {
        assert_eq!(tree.count(from, end), live.len() as u64);
    }
    let first_rank = tree.rank(from);
    for (i, (key, _)) in live.iter().enumerate().step_by(7) {
        assert_eq!(tree.nth(first_rank + i as u64), Some(key.as_slice()));
    }
    assert_eq!(tree.nth(tree.live_count()), None);
    assert_eq!(tree.len(), model.len() as u64);
}

fn key(number: u16) -> Vec<u8> {
    // Keys of many lengths with long common prefixes.
    let mut key = vec![b'k'; usize::from(number % 5)];
    key.extend_from_slice(number.to_string().as_bytes());
    key
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn the_tree_agrees_with_a_btree_map(
        steps in vec((0..3000u16, 0..10u8), 1..6000),
        bounds in vec((0..3000u16, 0..3000u16), 8),
        ascending in any::<bool>(),
    ) {
        let (mut tree, mut model) = (Tree::default(), BTreeMap::new());
        for (i, (number, choice)) in steps.iter().enumerate() {
            let key = if ascending { (i as u32).to_be_bytes().to_vec() } else { key(*number) };
            if *choice < 3 {
                assert_eq!(tree.remove(&key), model.remove(&key));
            } else {
                let state = latest(i as i64, *choice < 5);
                assert_eq!(tree.set(&key, |_| state), model.insert(key, state));
            }
        }
        let mut builder = TreeBuilder::default();
        model.iter().for_each(|(k, l)| builder.push(k, *l));
        let built_tree = builder.finish();
        check(&tree, &model, b"", None);
        for (from, end) in bounds {
            check(&tree, &model, &key(from), Some(&key(end)));
            check(&built_tree, &model, &key(from), Some(&key(end)));
        }
        // Remove all keys: the tree shrinks to one leaf.
        for key in model.keys() {
            assert!(tree.remove(key).is_some());
        }
        assert_eq!((tree.len(), tree.live_count()), (0, 0));
    }
}

#[test]
fn a_key_costs_no_more_memory_than_the_readme_says() {
    let mut tree = Tree::default();
    let key_count = 200_000u64;
    for i in 0..key_count {
        // Random order, as in a benchmark.
        let key = format!(
            "/registry/pods/ns-{:012}",
            i.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 24
        );
        tree.set(key.as_bytes(), |_| latest(1, false));
    }
    let bytes_per_key = tree.allocated() as u64 / tree.len();
    assert!(
        bytes_per_key < 150,
        "{bytes_per_key} bytes for a key of 30 bytes"
    );
}
