//! Builds a tree from sorted keys, without searches.

use std::mem;

use super::{Inner, Leaf, Node, Run, Totals, Tree};
use crate::index::history::SealedRun;

/// Keys per leaf, and children per inner node. A few more fit before the first split.
const LOAD_KEYS: usize = 56;

#[derive(Debug, Default)]
pub(crate) struct TreeBuilder {
    /// Complete leaves, each with its first key.
    leaves: Vec<(Box<[u8]>, Node)>,
    leaf: Leaf,
    totals: Totals,
}

impl TreeBuilder {
    /// The bytes of the older versions if this run is pushed.
    pub fn version_bytes_with(&self, key: &[u8], run: Run<'_>) -> u64 {
        let sealed = usize::from(self.last_key() == Some(key)) * size_of::<SealedRun>();
        self.totals.version_bytes + (sealed + run.older.len()) as u64
    }

    /// The key of the last call of [`TreeBuilder::push`].
    pub fn last_key(&self) -> Option<&[u8]> {
        (self.leaf.len() > 0).then(|| self.leaf.last_key())
    }

    /// Keys must arrive in ascending order, and the runs of a key from the oldest to the newest. The caller checks this.
    pub fn push(&mut self, key: &[u8], run: Run<'_>) {
        if self.last_key() == Some(key) {
            let (at, totals) = (self.leaf.len() - 1, &mut self.totals);
            return self.leaf.add_run(at, run, totals);
        }
        if self.leaf.len() >= LOAD_KEYS || self.leaf.is_too_large() {
            self.close_leaf();
        }
        self.leaf
            .insert(self.leaf.len(), key, run, &mut self.totals);
    }

    /// Like [`TreeBuilder::push`], but the key keeps only this version.
    pub fn push_only(&mut self, key: &[u8], run: Run<'_>) {
        self.push(key, Run { older: &[], ..run });
        self.leaf
            .replace_versions(self.leaf.len() - 1, run.newest, &mut self.totals);
    }

    fn close_leaf(&mut self) {
        let leaf = mem::take(&mut self.leaf);
        self.leaves.push((leaf.key(0).into(), Node::Leaf(leaf)));
    }

    pub fn finish(mut self) -> Tree {
        self.close_leaf();
        let mut level = self.leaves;
        while level.len() > 1 {
            let mut children = mem::take(&mut level).into_iter();
            while let Some((first_key, first)) = children.next() {
                let mut inner = Inner::default();
                inner.push(&first_key, first);
                for (key, child) in children.by_ref().take(LOAD_KEYS - 1) {
                    inner.push(&key, child);
                }
                level.push((first_key, Node::Inner(inner)));
            }
        }
        Tree {
            root: level.pop().map(|(_, node)| node).unwrap_or_default(),
            totals: self.totals,
        }
    }
}
