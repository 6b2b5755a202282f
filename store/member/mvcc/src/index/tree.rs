//! An ordered map from a key to its versions: a B+tree whose inner nodes have a [`Summary`] of each child. So the cost of
//! counting a range depends only on the height of the tree, and a read of the past enters only the children that concern it.

mod builder;
mod count;
mod delete;
mod prune;

use std::ops::ControlFlow;

use parking_lot::Mutex;

pub(crate) use self::{builder::TreeBuilder, count::Counted};
use super::{
    Latest,
    keys::{Keys, separator},
    leaf::{LEAF_KEYS_MAX, Leaf, Slot, Totals},
    run::Run,
    summary::Summary,
};
use crate::format::revision::Revision;

/// An inner node with more children than this is split.
const CHILDREN_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Tree {
    root: Node,
    totals: Totals,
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
    summaries: Vec<Summary>,
    /// The last old revision at which all keys of this node were counted, and their number (`count.rs`).
    counted: Mutex<Option<(Revision, u64)>>,
}

/// How [`Tree::set`] changes a key.
pub(crate) enum Update {
    Keep,
    /// Adds a version that is newer than all others.
    Add(Latest),
    /// Like `Add`, but the key loses its other versions.
    Replace(Latest),
}

/// Result of changing a key in a subtree.
struct SetResult {
    before: Option<Latest>,
    added: Latest,
    /// The new node after a split, and the separator before it.
    split: Option<(Box<[u8]>, Node)>,
}

/// The keys in `from..end`, or in `from..` without an `end`. Below a node, a bound is left out if it excludes no key.
#[derive(Clone, Copy)]
pub(crate) struct Span<'a> {
    pub from: &'a [u8],
    pub end: Option<&'a [u8]>,
}

impl Span<'_> {
    fn is_whole(self) -> bool {
        self.from.is_empty() && self.end.is_none()
    }
}

impl Default for Node {
    fn default() -> Node {
        Node::Leaf(Leaf::default())
    }
}

impl Tree {
    /// Number of keys, including deleted keys that still have a tombstone.
    pub fn len(&self) -> u64 {
        self.totals.keys
    }

    pub fn totals(&self) -> Totals {
        self.totals
    }

    pub fn live_count(&self) -> u64 {
        self.root.live_count()
    }

    pub fn get(&self, key: &[u8]) -> Option<&Latest> {
        self.slot(key).map(|slot| slot.latest)
    }

    pub fn slot(&self, key: &[u8]) -> Option<Slot<'_>> {
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(leaf) => return leaf.slot(leaf.find(key).ok()?),
                Node::Inner(inner) => node = inner.children.get(inner.child_of(key))?,
            }
        }
    }

    /// Calls `update` with the newest version of a key, and changes the key as the result says.
    pub fn set(&mut self, key: &[u8], update: impl FnOnce(Option<&Latest>) -> Update) {
        let result = self.root.set(key, update, &mut self.totals);
        if let Some((separator, right)) = result.and_then(|result| result.split) {
            let mut root = Inner::default();
            root.push(&[], std::mem::take(&mut self.root));
            root.push(&separator, right);
            self.root = Node::Inner(root);
        }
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
                    keys_before += inner.live_counts().take(at).sum::<u64>();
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
                    let at =
                        inner
                            .live_counts()
                            .position(|count| match rank.checked_sub(count) {
                                Some(rest) => {
                                    rank = rest;
                                    false
                                }
                                None => true,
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
        let enter = |summary: &Summary| !live_only || summary.live > 0;
        self.walk_where(Span { from, end }, &enter, |slot| {
            match live_only && slot.latest.is_tombstone() {
                true => ControlFlow::Continue(()),
                false => visit(slot.key(), slot.latest),
            }
        });
    }

    /// Visits the keys of the span in order, until `visit` returns `Break`. It may leave out those of a subtree for whose
    /// summary `enter` is false.
    pub fn walk_where(
        &self,
        span: Span<'_>,
        enter: &impl Fn(&Summary) -> bool,
        mut visit: impl FnMut(Slot<'_>) -> ControlFlow<()>,
    ) {
        let _ = self.root.walk(span, enter, &mut visit);
    }

    #[cfg(test)]
    /// Allocated memory in bytes, without the allocator's overhead.
    pub fn allocated(&self) -> usize {
        self.root.allocated()
    }
}

impl Node {
    fn live_count(&self) -> u64 {
        match self {
            Node::Leaf(leaf) => leaf.live_count(),
            Node::Inner(inner) => inner.live_counts().sum(),
        }
    }

    fn summary(&self) -> Summary {
        match self {
            Node::Leaf(leaf) => leaf.summary(),
            Node::Inner(inner) => {
                let summaries = inner.summaries.iter().copied();
                summaries.fold(Summary::EMPTY, Summary::merge)
            }
        }
    }

    fn len(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.len(),
            Node::Inner(inner) => inner.children.len(),
        }
    }

    /// `None` if nothing has changed.
    fn set(
        &mut self,
        key: &[u8],
        update: impl FnOnce(Option<&Latest>) -> Update,
        totals: &mut Totals,
    ) -> Option<SetResult> {
        match self {
            Node::Leaf(leaf) => leaf_set(leaf, key, update, totals),
            Node::Inner(inner) => inner.set(key, update, totals),
        }
    }

    fn walk(
        &self,
        span: Span<'_>,
        enter: &impl Fn(&Summary) -> bool,
        visit: &mut impl FnMut(Slot<'_>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        match self {
            Node::Leaf(leaf) => leaf
                .slots(leaf.positions(span.from, span.end))
                .try_for_each(visit),
            Node::Inner(inner) => inner
                .parts(span)
                .filter(|(at, _)| enter(&inner.summaries[*at]))
                .try_for_each(|(at, part)| inner.children[at].walk(part, enter, visit)),
        }
    }

    #[cfg(test)]
    fn allocated(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.allocated(),
            Node::Inner(inner) => {
                inner.children.iter().map(|c| c.allocated()).sum::<usize>()
                    + inner.separators.allocated()
                    + inner.summaries.capacity() * size_of::<Summary>()
                    + inner.children.capacity() * size_of::<Node>()
            }
        }
    }
}

fn leaf_set(
    leaf: &mut Leaf,
    key: &[u8],
    update: impl FnOnce(Option<&Latest>) -> Update,
    totals: &mut Totals,
) -> Option<SetResult> {
    let found = leaf.find(key);
    let before = found.ok().and_then(|at| leaf.get(at)).copied();
    let update = update(before.as_ref());
    let (Update::Add(added) | Update::Replace(added)) = update else {
        return None;
    };
    let at = match found {
        Ok(at) => {
            match update {
                Update::Replace(_) => leaf.replace_versions(at, added, totals),
                _ => leaf.add_version(at, added, totals),
            }
            return Some(SetResult {
                before,
                added,
                split: None,
            });
        }
        Err(at) => at,
    };
    let run = Run {
        newest: added,
        older: &[],
    };
    leaf.insert(at, key, run, totals);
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
    Some(SetResult {
        before,
        added,
        split,
    })
}

impl Inner {
    fn child_of(&self, key: &[u8]) -> usize {
        match self.separators.find(key) {
            Ok(at) => at + 1,
            Err(at) => at,
        }
    }

    fn live_counts(&self) -> impl Iterator<Item = u64> {
        self.summaries.iter().map(|summary| summary.live)
    }

    /// The positions of the children that may have keys of the span, each with its part of the span.
    fn parts<'a>(&self, span: Span<'a>) -> impl Iterator<Item = (usize, Span<'a>)> + use<'a> {
        let first = self.child_of(span.from);
        let last = span
            .end
            .map_or(self.separators.len(), |end| self.child_of(end));
        let begins_inside = first == 0 || self.separators.key(first - 1) != span.from;
        (first..self.children.len().min(last + 1)).map(move |at| {
            let from = match at == first && begins_inside {
                true => span.from,
                false => &[],
            };
            let end = span.end.filter(|_| at == last);
            (at, Span { from, end })
        })
    }

    /// Adds a child after all others. The first child needs no separator.
    fn push(&mut self, separator: &[u8], child: Node) {
        if !self.children.is_empty() {
            self.separators.insert(self.separators.len(), separator);
        }
        self.summaries.push(child.summary());
        self.children.push(child);
    }

    fn set(
        &mut self,
        key: &[u8],
        update: impl FnOnce(Option<&Latest>) -> Update,
        totals: &mut Totals,
    ) -> Option<SetResult> {
        let at = self.child_of(key);
        let mut result = self.children[at].set(key, update, totals)?;
        self.summaries[at].add(result.before.as_ref(), &result.added);
        if let Some((separator, right)) = result.split.take() {
            self.summaries[at] = self.children[at].summary();
            self.summaries.insert(at + 1, right.summary());
            self.children.insert(at + 1, right);
            self.separators.insert(at, &separator);
            if self.children.len() > CHILDREN_MAX {
                result.split = Some(self.split(at + 2 == self.children.len()));
            }
        }
        Some(result)
    }

    fn split(&mut self, at_end: bool) -> (Box<[u8]>, Node) {
        let len = self.children.len();
        let middle = if at_end { len - 1 } else { len / 2 };
        let mut separators = self.separators.split_off(middle - 1);
        let separator = Box::from(separators.key(0));
        separators.remove(0);
        let right = Inner {
            separators,
            children: self.children.split_off(middle),
            summaries: self.summaries.split_off(middle),
            counted: Mutex::default(),
        };
        self.children.shrink_to_fit();
        self.summaries.shrink_to_fit();
        self.counted = Mutex::default();
        (separator, Node::Inner(right))
    }
}

#[cfg(test)]
#[path = "tree_tests.rs"]
mod tests;
