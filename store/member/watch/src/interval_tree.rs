//! A tree of key intervals with values. It finds all intervals that contain a key.

use std::{
    cmp::Ordering,
    hash::{BuildHasher, RandomState},
};

use bytes::Bytes;

/// The exclusive end of an interval; `Never` means that it has no end.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum End {
    Before(Bytes),
    Never,
}

impl End {
    pub(crate) fn is_after(&self, key: &[u8]) -> bool {
        match self {
            End::Before(end) => key < end.as_ref(),
            End::Never => true,
        }
    }
}

/// A treap (a search tree that is also a heap of random ranks), ordered by the start and then the end
/// of the intervals. Each node also stores the greatest end in its subtree.
/// Finding the k intervals that contain a key usually costs O(log n + k).
#[derive(Debug, Clone)]
pub(crate) struct Intervals<V> {
    root: Link<V>,
    /// The ranks of nodes are hashes, so that the tree stays balanced for every order of
    /// insertions.
    hasher: RandomState,
}

type Link<V> = Option<Box<Node<V>>>;

#[derive(Debug, Clone)]
struct Node<V> {
    start: Bytes,
    end: End,
    /// The greatest end in this subtree.
    max_end: End,
    rank: u64,
    value: V,
    left: Link<V>,
    right: Link<V>,
}

impl<V> Default for Intervals<V> {
    fn default() -> Intervals<V> {
        Intervals {
            root: None,
            hasher: RandomState::new(),
        }
    }
}

impl<V: Default> Intervals<V> {
    /// The value of the interval. Inserts a default value if the interval is new.
    pub(crate) fn entry(&mut self, start: &Bytes, end: &End) -> &mut V {
        let rank = self.hasher.hash_one((start, end));
        insert(&mut self.root, start, end, rank);
        find(&mut self.root, start, end).expect("the interval was just inserted")
    }

    pub(crate) fn get_mut(&mut self, start: &Bytes, end: &End) -> Option<&mut V> {
        find(&mut self.root, start, end)
    }

    pub(crate) fn remove(&mut self, start: &Bytes, end: &End) {
        remove(&mut self.root, start, end);
    }

    /// Calls `on_match` with the value of every interval that contains `key`.
    pub(crate) fn visit(&self, key: &[u8], on_match: &mut impl FnMut(&V)) {
        visit(&self.root, key, on_match);
    }

    /// Calls `on_match` with the value of every interval that overlaps the one from `start` to `end`.
    pub(crate) fn visit_overlapping(&self, start: &[u8], end: &End, on_match: &mut impl FnMut(&V)) {
        visit_overlapping(&self.root, start, end, on_match);
    }
}

impl<V> Node<V> {
    fn order(&self, start: &Bytes, end: &End) -> Ordering {
        start.cmp(&self.start).then_with(|| end.cmp(&self.end))
    }

    fn update_max_end(&mut self) {
        let mut max_end = &self.end;
        for child in [&self.left, &self.right].into_iter().flatten() {
            max_end = max_end.max(&child.max_end);
        }
        self.max_end = max_end.clone();
    }
}

fn find<'a, V>(mut link: &'a mut Link<V>, start: &Bytes, end: &End) -> Option<&'a mut V> {
    while let Some(node) = link {
        match node.order(start, end) {
            Ordering::Equal => return Some(&mut node.value),
            Ordering::Less => link = &mut node.left,
            Ordering::Greater => link = &mut node.right,
        }
    }
    None
}

/// Inserts a default value, unless the interval exists.
fn insert<V: Default>(link: &mut Link<V>, start: &Bytes, end: &End, rank: u64) {
    let Some(node) = link else {
        let (start, end, max_end) = (start.clone(), end.clone(), end.clone());
        let value = V::default();
        let node = Node {
            start,
            end,
            max_end,
            rank,
            value,
            left: None,
            right: None,
        };
        *link = Some(Box::new(node));
        return;
    };
    match node.order(start, end) {
        Ordering::Equal => return,
        Ordering::Less => insert(&mut node.left, start, end, rank),
        Ordering::Greater => insert(&mut node.right, start, end, rank),
    }
    let should_lift = |child: &Link<V>| child.as_ref().is_some_and(|child| child.rank > node.rank);
    let (from_left, from_right) = (should_lift(&node.left), should_lift(&node.right));
    node.update_max_end();
    if from_left {
        lift_left(link);
    } else if from_right {
        lift_right(link);
    }
}

fn lift_left<V>(link: &mut Link<V>) {
    let Some(mut node) = link.take() else { return };
    let Some(mut child) = node.left.take() else {
        *link = Some(node);
        return;
    };
    node.left = child.right.take();
    node.update_max_end();
    child.right = Some(node);
    child.update_max_end();
    *link = Some(child);
}

fn lift_right<V>(link: &mut Link<V>) {
    let Some(mut node) = link.take() else { return };
    let Some(mut child) = node.right.take() else {
        *link = Some(node);
        return;
    };
    node.right = child.left.take();
    node.update_max_end();
    child.left = Some(node);
    child.update_max_end();
    *link = Some(child);
}

fn remove<V>(link: &mut Link<V>, start: &Bytes, end: &End) {
    let Some(node) = link else { return };
    match node.order(start, end) {
        Ordering::Less => remove(&mut node.left, start, end),
        Ordering::Greater => remove(&mut node.right, start, end),
        Ordering::Equal => {
            let (left, right) = (node.left.take(), node.right.take());
            *link = join(left, right);
            return;
        }
    }
    node.update_max_end();
}

/// Joins two trees. All intervals of the first must be before those of the second.
fn join<V>(first: Link<V>, second: Link<V>) -> Link<V> {
    match (first, second) {
        (None, tree) | (tree, None) => tree,
        (Some(mut first), Some(mut second)) => {
            if first.rank > second.rank {
                first.right = join(first.right.take(), Some(second));
                first.update_max_end();
                Some(first)
            } else {
                second.left = join(Some(first), second.left.take());
                second.update_max_end();
                Some(second)
            }
        }
    }
}

fn visit<V>(link: &Link<V>, key: &[u8], on_match: &mut impl FnMut(&V)) {
    let Some(node) = link else { return };
    if !node.max_end.is_after(key) {
        return;
    }
    visit(&node.left, key, on_match);
    if node.start.as_ref() <= key {
        if node.end.is_after(key) {
            on_match(&node.value);
        }
        visit(&node.right, key, on_match);
    }
}

fn visit_overlapping<V>(link: &Link<V>, start: &[u8], end: &End, on_match: &mut impl FnMut(&V)) {
    let Some(node) = link else { return };
    if !node.max_end.is_after(start) {
        return;
    }
    visit_overlapping(&node.left, start, end, on_match);
    if end.is_after(&node.start) {
        if node.end.is_after(start) {
            on_match(&node.value);
        }
        visit_overlapping(&node.right, start, end, on_match);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn end() -> impl Strategy<Value = End> {
        prop_oneof![
            4 => (0u8..20).prop_map(|key| End::Before(Bytes::from(vec![key]))),
            1 => Just(End::Never),
        ]
    }

    proptest! {
        /// Compares the tree with a map after random insertions and removals.
        #[test]
        fn the_tree_finds_exactly_the_intervals_that_contain_a_key(
            steps in prop::collection::vec((any::<bool>(), 0u8..20, end()), 1..200),
        ) {
            let mut tree = Intervals::<u64>::default();
            let mut model = BTreeMap::new();
            for (at, (insert, start, end)) in steps.into_iter().enumerate() {
                let start = Bytes::from(vec![start]);
                if insert {
                    *tree.entry(&start, &end) = at as u64;
                    model.insert((start, end), at as u64);
                } else {
                    tree.remove(&start, &end);
                    model.remove(&(start.clone(), end.clone()));
                    prop_assert!(tree.get_mut(&start, &end).is_none());
                }
                prop_assert_eq!(tree.root.is_none(), model.is_empty());
            }
            for key in 0u8..21 {
                let mut found = Vec::new();
                tree.visit(&[key], &mut |value| found.push(*value));
                let inside = |(start, end): &(Bytes, End)| {
                    start.as_ref() <= [key].as_slice() && match end {
                        End::Before(end) => [key].as_slice() < end.as_ref(),
                        End::Never => true,
                    }
                };
                let expected: Vec<u64> =
                    model.iter().filter(|(range, _)| inside(range)).map(|(_, at)| *at).collect();
                prop_assert_eq!(found, expected);
            }
            for (from, to) in (0u8..21).flat_map(|from| (from + 1..22).map(move |to| (from, to))) {
                let end = End::Before(Bytes::from(vec![to]));
                let mut found = Vec::new();
                tree.visit_overlapping(&[from], &end, &mut |value| found.push(*value));
                let overlaps = |(start, end): &(Bytes, End)| {
                    start.as_ref() < [to].as_slice() && match end {
                        End::Before(end) => [from].as_slice() < end.as_ref(),
                        End::Never => true,
                    }
                };
                let expected: Vec<u64> =
                    model.iter().filter(|(range, _)| overlaps(range)).map(|(_, at)| *at).collect();
                prop_assert_eq!(found, expected);
            }
        }
    }
}
