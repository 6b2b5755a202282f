//! Deletes all keys of a range in one walk. A separate search for each key would cost more than its
//! deletion.

use std::ops::ControlFlow;

use super::{Latest, Leaf, Node, Revision, Span, Totals, Tree};

struct Delete<'a> {
    keys_left: usize,
    next_revision: &'a mut Revision,
    totals: &'a mut Totals,
}

impl Tree {
    /// Adds tombstones for the existing keys of the span, in key order. Stops after `limit` keys. Each
    /// tombstone gets `next_revision` as its revision, and then the sub revision of `next_revision` grows by 1.
    /// Returns the last deleted key if the limit was reached.
    pub fn delete_range(
        &mut self,
        span: Span<'_>,
        limit: usize,
        next_revision: &mut Revision,
    ) -> Option<Vec<u8>> {
        let mut delete = Delete {
            keys_left: limit,
            next_revision,
            totals: &mut self.totals,
        };
        delete.in_node(&mut self.root, span).break_value()
    }
}

impl Delete<'_> {
    fn in_node(&mut self, node: &mut Node, span: Span<'_>) -> ControlFlow<Vec<u8>> {
        let inner = match node {
            Node::Leaf(leaf) => return self.in_leaf(leaf, span),
            Node::Inner(inner) => inner,
        };
        for (at, part) in inner.parts(span) {
            if inner.summaries[at].live > 0 {
                let flow = self.in_node(&mut inner.children[at], part);
                inner.summaries[at] = inner.children[at].summary();
                flow?;
            }
        }
        ControlFlow::Continue(())
    }

    fn in_leaf(&mut self, leaf: &mut Leaf, span: Span<'_>) -> ControlFlow<Vec<u8>> {
        for at in leaf.positions(span.from, span.end) {
            let Some(deleted) = leaf.get(at).filter(|latest| !latest.is_tombstone()) else {
                continue;
            };
            let tombstone = Latest::tombstone(*self.next_revision).after(Some(deleted));
            leaf.add_version(at, tombstone, self.totals);
            self.next_revision.sub = self.next_revision.sub.saturating_add(1);
            self.keys_left -= 1;
            if self.keys_left == 0 {
                return ControlFlow::Break(leaf.key(at).to_vec());
            }
        }
        ControlFlow::Continue(())
    }
}
