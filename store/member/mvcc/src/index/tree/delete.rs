//! Deletes all keys of a range in one walk. A separate search for each key would cost more than its
//! deletion.

use std::ops::ControlFlow;

use super::{Inner, Latest, Leaf, Node, Tree};

/// Creates the tombstone of an existing key from its current state, and returns whether to
/// continue.
type MakeTombstone<'a> = dyn FnMut(&[u8], &Latest) -> (Latest, ControlFlow<()>) + 'a;

impl Tree {
    /// Deletes the existing keys in `from..end` in order. Stops after `limit` keys. `make_tombstone`
    /// creates the new state of each key. Returns the last deleted key if the limit was reached.
    pub fn delete_range(
        &mut self,
        from: &[u8],
        end: Option<&[u8]>,
        limit: usize,
        mut make_tombstone: impl FnMut(&[u8], &Latest) -> Latest,
    ) -> Option<Vec<u8>> {
        let (mut deleted, mut last) = (0, None);
        let (_, _) = self.root.delete_range(from, end, &mut |key, latest| {
            let latest = make_tombstone(key, latest);
            deleted += 1;
            if deleted < limit {
                return (latest, ControlFlow::Continue(()));
            }
            last = Some(key.to_vec());
            (latest, ControlFlow::Break(()))
        });
        last
    }
}

impl Node {
    /// Returns the number of deleted keys, and whether to continue after this node.
    fn delete_range(
        &mut self,
        from: &[u8],
        end: Option<&[u8]>,
        make_tombstone: &mut MakeTombstone<'_>,
    ) -> (u64, ControlFlow<()>) {
        match self {
            Node::Leaf(leaf) => leaf_delete(leaf, from, end, make_tombstone),
            Node::Inner(inner) => inner.delete_range(from, end, make_tombstone),
        }
    }
}

fn leaf_delete(
    leaf: &mut Leaf,
    from: &[u8],
    end: Option<&[u8]>,
    make_tombstone: &mut MakeTombstone<'_>,
) -> (u64, ControlFlow<()>) {
    let (Ok(first) | Err(first)) = leaf.find(from);
    let mut deleted = 0;
    for at in first..leaf.len() {
        if end.is_some_and(|end| leaf.key(at) >= end) {
            return (deleted, ControlFlow::Break(()));
        }
        if leaf.get(at).is_none_or(Latest::is_tombstone) {
            continue;
        }
        deleted += 1;
        let mut flow = ControlFlow::Continue(());
        leaf.change(at, |key, latest| {
            let (tombstone, next_flow) = make_tombstone(key, latest);
            flow = next_flow;
            tombstone
        });
        if flow.is_break() {
            return (deleted, flow);
        }
    }
    (deleted, ControlFlow::Continue(()))
}

impl Inner {
    fn delete_range(
        &mut self,
        from: &[u8],
        end: Option<&[u8]>,
        make_tombstone: &mut MakeTombstone<'_>,
    ) -> (u64, ControlFlow<()>) {
        let (first, mut deleted) = (self.child_of(from), 0);
        let children = self.children.iter_mut().zip(&mut self.live_counts);
        for (at, (child, live_count)) in children.enumerate().skip(first) {
            let lower = at.checked_sub(1).map(|i| self.separators.key(i));
            if let (Some(lower), Some(end)) = (lower, end)
                && lower >= end
            {
                return (deleted, ControlFlow::Break(()));
            }
            if *live_count == 0 {
                continue;
            }
            let from = if at == first { from } else { &[] };
            let (deleted_here, flow) = child.delete_range(from, end, make_tombstone);
            *live_count -= deleted_here;
            deleted += deleted_here;
            if flow.is_break() {
                return (deleted, flow);
            }
        }
        (deleted, ControlFlow::Continue(()))
    }
}
