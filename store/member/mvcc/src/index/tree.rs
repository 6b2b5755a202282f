//! An ordered map from key to [`Latest`] that can count a range quickly: a B+tree whose inner nodes
//! store the number of existing keys under each child. So the cost of counting a range depends only on
//! the height of the tree.

mod delete;

use std::ops::ControlFlow;

use super::{
    keys::{Keys, separator},
    leaf::{LEAF_KEYS_MAX, Latest, Leaf},
};

/// An inner node with more children than this is split.
const CHILDREN_MAX: usize = 64;
/// A node with fewer keys or children than this is merged with its neighbour, unless the result would be nearly full.
const MERGE_BELOW: usize = LEAF_KEYS_MAX / 4;
/// Keys per leaf, and children per inner node, after a bulk load. A few more fit before the first split.
const LOAD_KEYS: usize = 56;

#[derive(Debug)]
pub(crate) struct Tree {
    root: Node,
    len: u64,
}

#[derive(Debug)]
enum Node {
    Leaf(Leaf),
    Inner(Inner),
}

#[derive(Debug, Default)]
struct Inner {
    /// Separator i is a lower bound for the keys of child i + 1, and is greater than all keys of
    /// the children 0 to i.
    separators: Keys,
    children: Vec<Node>,
    /// Number of existing keys under each child.
    live_counts: Vec<u64>,
}

/// Result of setting a key in a subtree.
struct SetResult {
    before: Option<Latest>,
    now_live: bool,
    /// The new node after a split, and the separator before it.
    split: Option<(Box<[u8]>, Node)>,
}

impl Default for Tree {
    fn default() -> Tree {
        Tree {
            root: Node::Leaf(Leaf::default()),
            len: 0,
        }
    }
}

impl Tree {
    /// Number of keys, including deleted keys that still have a tombstone.
    pub fn len(&self) -> u64 {
        self.len
    }

    pub fn live_count(&self) -> u64 {
        self.root.live_count()
    }

    pub fn get(&self, key: &[u8]) -> Option<&Latest> {
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(leaf) => return leaf.get(leaf.find(key).ok()?),
                Node::Inner(inner) => node = inner.children.get(inner.child_of(key))?,
            }
        }
    }

    /// Calls `update` with the previous state of a key, and stores the result as the new state. Returns
    /// the previous state.
    pub fn set(
        &mut self,
        key: &[u8],
        update: impl FnOnce(Option<&Latest>) -> Latest,
    ) -> Option<Latest> {
        let result = self.root.set(key, update);
        if let Some((separator, right)) = result.split {
            let left = std::mem::replace(&mut self.root, Node::Inner(Inner::default()));
            let live_counts = vec![left.live_count(), right.live_count()];
            let children = vec![left, right];
            let mut separators = Keys::default();
            separators.insert(0, &separator);
            self.root = Node::Inner(Inner {
                separators,
                children,
                live_counts,
            });
        }
        self.len += u64::from(result.before.is_none());
        result.before
    }

    pub fn remove(&mut self, key: &[u8]) -> Option<Latest> {
        let removed = self.root.remove(key)?;
        self.len -= 1;
        while let Node::Inner(inner) = &mut self.root {
            match inner.children.len() {
                0 => self.root = Node::Leaf(Leaf::default()),
                1 => match inner.children.pop() {
                    Some(only) => self.root = only,
                    None => break,
                },
                _ => break,
            }
        }
        Some(removed)
    }

    /// Number of existing keys less than `key`.
    pub fn rank(&self, key: &[u8]) -> u64 {
        let (mut node, mut keys_before) = (&self.root, 0);
        loop {
            match node {
                Node::Leaf(leaf) => {
                    let (Ok(at) | Err(at)) = leaf.find(key);
                    let is_live = |i: &usize| leaf.get(*i).is_some_and(|l| !l.is_tombstone());
                    return keys_before + (0..at).filter(is_live).count() as u64;
                }
                Node::Inner(inner) => {
                    let at = inner.child_of(key);
                    keys_before += inner.live_counts.iter().take(at).sum::<u64>();
                    match inner.children.get(at) {
                        Some(child) => node = child,
                        None => return keys_before,
                    }
                }
            }
        }
    }

    /// Number of existing keys in `from..end`, or in `from..` without an `end`.
    pub fn count(&self, from: &[u8], end: Option<&[u8]>) -> u64 {
        let before_end = end.map_or_else(|| self.live_count(), |end| self.rank(end));
        before_end.saturating_sub(self.rank(from))
    }

    /// The existing key with exactly `rank` existing keys before it.
    pub fn nth(&self, mut rank: u64) -> Option<&[u8]> {
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(leaf) => {
                    let is_live = |i: &usize| leaf.get(*i).is_some_and(|l| !l.is_tombstone());
                    let at = (0..leaf.len())
                        .filter(is_live)
                        .nth(usize::try_from(rank).ok()?)?;
                    return Some(leaf.key(at));
                }
                Node::Inner(inner) => {
                    let at = inner.live_counts.iter().position(|&count| {
                        match rank.checked_sub(count) {
                            Some(rest) => {
                                rank = rest;
                                false
                            }
                            None => true,
                        }
                    })?;
                    node = inner.children.get(at)?;
                }
            }
        }
    }

    /// Visits the keys in `from..end` in order, until `visit` returns `Break`. With `live_only`, deleted
    /// keys are skipped, and a subtree that has only deleted keys is not entered.
    pub fn walk(
        &self,
        from: &[u8],
        end: Option<&[u8]>,
        live_only: bool,
        mut visit: impl FnMut(&[u8], &Latest) -> ControlFlow<()>,
    ) {
        let _ = self.root.walk(from, end, live_only, &mut visit);
    }

    #[cfg(test)]
    /// Allocated memory in bytes, without the allocator's overhead.
    pub fn allocated(&self) -> usize {
        self.root.allocated()
    }
}

type Visit<'a> = dyn FnMut(&[u8], &Latest) -> ControlFlow<()> + 'a;

impl Node {
    fn live_count(&self) -> u64 {
        match self {
            Node::Leaf(leaf) => leaf.live_count(),
            Node::Inner(inner) => inner.live_counts.iter().sum(),
        }
    }

    fn len(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.len(),
            Node::Inner(inner) => inner.children.len(),
        }
    }

    fn set(&mut self, key: &[u8], update: impl FnOnce(Option<&Latest>) -> Latest) -> SetResult {
        match self {
            Node::Leaf(leaf) => leaf_set(leaf, key, update),
            Node::Inner(inner) => inner.set(key, update),
        }
    }

    fn remove(&mut self, key: &[u8]) -> Option<Latest> {
        match self {
            Node::Leaf(leaf) => {
                let at = leaf.find(key).ok()?;
                Some(leaf.remove(at))
            }
            Node::Inner(inner) => inner.remove(key),
        }
    }

    fn walk(
        &self,
        from: &[u8],
        end: Option<&[u8]>,
        live_only: bool,
        visit: &mut Visit<'_>,
    ) -> ControlFlow<()> {
        match self {
            Node::Leaf(leaf) => {
                let (Ok(first) | Err(first)) = leaf.find(from);
                for at in first..leaf.len() {
                    let key = leaf.key(at);
                    if end.is_some_and(|end| key >= end) {
                        return ControlFlow::Break(());
                    }
                    match leaf.get(at) {
                        Some(latest) if !(live_only && latest.is_tombstone()) => {
                            visit(key, latest)?
                        }
                        _ => {}
                    }
                }
                ControlFlow::Continue(())
            }
            Node::Inner(inner) => inner.walk(from, end, live_only, visit),
        }
    }

    /// Moves the content of `right`, the right neighbour of this node, into this node.
    fn merge(&mut self, separator: &[u8], right: Node) {
        match (self, right) {
            (Node::Leaf(left), Node::Leaf(right)) => left.append(&right),
            (Node::Inner(left), Node::Inner(right)) => {
                left.separators.insert(left.separators.len(), separator);
                left.separators.append(&right.separators);
                left.children.extend(right.children);
                left.live_counts.extend(right.live_counts);
            }
            // All leaves have the same depth, so neighbours are both leaves or both inner nodes.
            _ => unreachable!("neighbours of different depth"),
        }
    }

    #[cfg(test)]
    fn allocated(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.allocated(),
            Node::Inner(inner) => {
                inner.children.iter().map(|c| c.allocated()).sum::<usize>()
                    + inner.separators.allocated()
                    + inner.live_counts.capacity() * 8
                    + inner.children.capacity() * size_of::<Node>()
            }
        }
    }
}

fn leaf_set(
    leaf: &mut Leaf,
    key: &[u8],
    update: impl FnOnce(Option<&Latest>) -> Latest,
) -> SetResult {
    let at = match leaf.find(key) {
        Ok(at) => {
            let before = leaf.get(at).copied();
            let latest = update(before.as_ref());
            if let Some(slot) = leaf.get_mut(at) {
                *slot = latest;
            }
            return SetResult {
                before,
                now_live: !latest.is_tombstone(),
                split: None,
            };
        }
        Err(at) => at,
    };
    let latest = update(None);
    leaf.insert(at, key, latest);
    let split = leaf.is_too_large().then(|| {
        // A key inserted at the end is often followed by greater ones. Leave this leaf full and
        // start a new one.
        let middle = if at + 1 == leaf.len() {
            at
        } else {
            leaf.len() / 2
        };
        let right = leaf.split(middle);
        (
            Box::from(separator(leaf.last_key(), right.key(0))),
            Node::Leaf(right),
        )
    });
    SetResult {
        before: None,
        now_live: !latest.is_tombstone(),
        split,
    }
}

impl Inner {
    fn child_of(&self, key: &[u8]) -> usize {
        match self.separators.find(key) {
            Ok(at) => at + 1,
            Err(at) => at,
        }
    }

    fn set(&mut self, key: &[u8], update: impl FnOnce(Option<&Latest>) -> Latest) -> SetResult {
        let at = self.child_of(key);
        let mut result = self.children[at].set(key, update);
        let was_live = result.before.as_ref().is_some_and(|l| !l.is_tombstone());
        self.live_counts[at] =
            self.live_counts[at] + u64::from(result.now_live) - u64::from(was_live);
        if let Some((separator, right)) = result.split.take() {
            let moved = right.live_count();
            self.live_counts[at] -= moved;
            self.live_counts.insert(at + 1, moved);
            self.children.insert(at + 1, right);
            self.separators.insert(at, &separator);
            if self.children.len() > CHILDREN_MAX {
                result.split = Some(self.split(at + 2 == self.children.len()));
            }
        }
        result
    }

    fn split(&mut self, at_end: bool) -> (Box<[u8]>, Node) {
        let len = self.children.len();
        let middle = if at_end { len - 1 } else { len / 2 };
        let mut separators = self.separators.split_off(middle - 1);
        let separator = Box::from(separators.key(0));
        separators.remove(0);
        let children = self.children.split_off(middle);
        let live_counts = self.live_counts.split_off(middle);
        (
            separator,
            Node::Inner(Inner {
                separators,
                children,
                live_counts,
            }),
        )
    }

    fn remove(&mut self, key: &[u8]) -> Option<Latest> {
        let at = self.child_of(key);
        let child = self.children.get_mut(at)?;
        let removed = child.remove(key)?;
        self.live_counts[at] -= u64::from(!removed.is_tombstone());
        if child.len() == 0 {
            self.children.remove(at);
            self.live_counts.remove(at);
            if self.separators.len() > 0 {
                self.separators.remove(at.saturating_sub(1));
            }
        } else if child.len() < MERGE_BELOW {
            self.merge_small(at);
        }
        Some(removed)
    }

    /// Merges a small child with a neighbour, if the result is small enough.
    fn merge_small(&mut self, at: usize) {
        let fits =
            |left: usize, right: usize| match (self.children.get(left), self.children.get(right)) {
                (Some(l), Some(r)) => l.len() + r.len() <= LEAF_KEYS_MAX * 3 / 4,
                _ => false,
            };
        let left = if fits(at, at + 1) {
            at
        } else if at > 0 && fits(at - 1, at) {
            at - 1
        } else {
            return;
        };
        let right = self.children.remove(left + 1);
        self.children[left].merge(self.separators.key(left), right);
        self.separators.remove(left);
        let moved = self.live_counts.remove(left + 1);
        self.live_counts[left] += moved;
    }

    fn walk(
        &self,
        from: &[u8],
        end: Option<&[u8]>,
        live_only: bool,
        visit: &mut Visit<'_>,
    ) -> ControlFlow<()> {
        let first = self.child_of(from);
        for (at, child) in self.children.iter().enumerate().skip(first) {
            let lower = at.checked_sub(1).map(|i| self.separators.key(i));
            if let (Some(lower), Some(end)) = (lower, end)
                && lower >= end
            {
                return ControlFlow::Break(());
            }
            if live_only && self.live_counts.get(at) == Some(&0) {
                continue;
            }
            child.walk(if at == first { from } else { &[] }, end, live_only, visit)?;
        }
        ControlFlow::Continue(())
    }
}

/// Builds a tree from sorted keys, without searches.
#[derive(Debug, Default)]
pub(crate) struct TreeBuilder {
    /// Complete leaves, each with its first key.
    leaves: Vec<(Box<[u8]>, Leaf)>,
    leaf: Leaf,
    len: u64,
}

impl TreeBuilder {
    /// Keys must arrive in ascending order; the caller checks this.
    pub fn push(&mut self, key: &[u8], latest: Latest) {
        if self.leaf.len() >= LOAD_KEYS || self.leaf.is_too_large() {
            self.close_leaf();
        }
        self.leaf.push(key, latest);
        self.len += 1;
    }

    fn close_leaf(&mut self) {
        let leaf = std::mem::take(&mut self.leaf);
        self.leaves.push((Box::from(leaf.key(0)), leaf));
    }

    pub fn finish(mut self) -> Tree {
        if self.leaf.len() > 0 || self.leaves.is_empty() {
            self.close_leaf();
        }
        let leaves = self.leaves.into_iter();
        let mut level: Vec<(Box<[u8]>, Node)> =
            leaves.map(|(key, leaf)| (key, Node::Leaf(leaf))).collect();
        while level.len() > 1 {
            let mut parents: Vec<(Box<[u8]>, Node)> = Vec::new();
            let mut inner = Inner::default();
            let mut first_key: Option<Box<[u8]>> = None;
            for (child_key, child) in level {
                match first_key {
                    None => first_key = Some(child_key),
                    Some(_) => inner.separators.insert(inner.separators.len(), &child_key),
                }
                inner.live_counts.push(child.live_count());
                inner.children.push(child);
                if inner.children.len() == LOAD_KEYS {
                    let node = Node::Inner(std::mem::take(&mut inner));
                    parents.push((first_key.take().unwrap_or_default(), node));
                }
            }
            if let Some(first_key) = first_key {
                parents.push((first_key, Node::Inner(inner)));
            }
            level = parents;
        }
        let root = level
            .pop()
            .map_or_else(|| Node::Leaf(Leaf::default()), |(_, node)| node);
        Tree {
            root,
            len: self.len,
        }
    }
}

#[cfg(test)]
#[path = "tree_tests.rs"]
mod tests;
