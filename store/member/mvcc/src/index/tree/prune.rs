//! Takes compacted versions and deleted keys out of the tree. It enters only the children that have some.

use std::ops::ControlFlow;

use super::{Inner, LEAF_KEYS_MAX, Mutex, Node, Span, Totals, Tree};
use crate::index::leaf::Prune;

/// A node with fewer keys or children than this is merged with its neighbour, unless the result would be nearly full.
const MERGE_BELOW: usize = LEAF_KEYS_MAX / 4;

impl Tree {
    /// Does one step, beginning at the key `from`. Returns the key at which the next step begins, or `None` at the end.
    pub fn prune(&mut self, from: &[u8], mut step: Prune<'_>) -> Option<Vec<u8>> {
        let flow = self.root.prune(from, &mut step, &mut self.totals);
        while let Node::Inner(inner) = &mut self.root
            && inner.children.len() <= 1
        {
            self.root = inner.children.pop().unwrap_or_default();
        }
        flow.break_value()
    }

    /// Counts the removal of a record whose version the index had forgotten.
    pub fn count_removed(&mut self, key: &[u8]) {
        let mut node = &mut self.root;
        loop {
            match node {
                Node::Inner(inner) => {
                    let at = inner.child_of(key);
                    node = &mut inner.children[at];
                }
                Node::Leaf(leaf) => {
                    if let Ok(at) = leaf.find(key) {
                        leaf.count_removed(at, 1);
                    }
                    return;
                }
            }
        }
    }
}

impl Node {
    fn prune(
        &mut self,
        from: &[u8],
        step: &mut Prune<'_>,
        totals: &mut Totals,
    ) -> ControlFlow<Vec<u8>> {
        let inner = match self {
            Node::Leaf(leaf) => return leaf.prune(from, step, totals),
            Node::Inner(inner) => inner,
        };
        let mut pruned = Vec::new();
        let flow = inner
            .parts(Span { from, end: None })
            .try_for_each(|(at, part)| {
                if inner.summaries[at].removable_from > step.goal.superseded_through {
                    return ControlFlow::Continue(());
                }
                let flow = inner.children[at].prune(part.from, step, totals);
                inner.summaries[at] = inner.children[at].summary();
                pruned.push(at);
                flow
            });
        // In this order, a merge moves no child that is still to be looked at.
        for at in pruned.into_iter().rev() {
            inner.tidy(at);
        }
        flow
    }

    /// Moves the content of `right`, the right neighbour of this node, into this node.
    fn merge(&mut self, separator: &[u8], right: Node) {
        match (self, right) {
            (Node::Leaf(left), Node::Leaf(right)) => left.append(right),
            (Node::Inner(left), Node::Inner(right)) => {
                if !left.children.is_empty() {
                    left.separators.insert(left.separators.len(), separator);
                }
                left.separators.append(&right.separators);
                left.children.extend(right.children);
                left.summaries.extend(right.summaries);
                left.counted = Mutex::default();
            }
            // All leaves have the same depth, so neighbours are both leaves or both inner nodes.
            _ => unreachable!("neighbours of different depth"),
        }
    }
}

impl Inner {
    /// Removes the child if it is empty, and merges it if it is small.
    fn tidy(&mut self, at: usize) {
        match self.children[at].len() {
            0 => {
                self.children.remove(at);
                self.summaries.remove(at);
                if self.separators.len() > 0 {
                    self.separators.remove(at.saturating_sub(1));
                }
            }
            len if len < MERGE_BELOW => self.merge_small(at),
            _ => {}
        }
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
        let moved = self.summaries.remove(left + 1);
        self.summaries[left] = self.summaries[left].merge(moved);
    }
}
