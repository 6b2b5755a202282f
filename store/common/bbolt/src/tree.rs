//! Builds a tree of pages from sorted rows, bottom-up. One page per level is in memory.

use std::io::Write;

use super::node::Node;
use super::page::PAGE_BYTES;
use crate::Error;

/// Minimum number of rows in a leaf, even if they are long (as in bbolt). Otherwise a value of one
/// and a half pages would take two pages, and half a page would stay empty.
const LEAF_ROWS_MIN: usize = 2;
/// When a full branch is written, this many of its last children stay in memory and begin the next
/// branch. So the last branch never has only one child.
const CHILDREN_KEPT: usize = 2;

/// Writes pages to the file and assigns their ids.
pub struct Pages<W: Write> {
    pub out: W,
    /// Id of the next page.
    pub next: u64,
}

impl<W: Write> Pages<W> {
    /// Writes a node and returns its page id.
    pub fn write(&mut self, node: &Node) -> Result<u64, Error> {
        let count = node.bytes().div_ceil(PAGE_BYTES);
        let id = self.next;
        let overflow = u32::try_from(count.saturating_sub(1)).map_err(|_| Error::TooLarge {
            what: "page",
            bytes: node.bytes(),
        })?;
        let mut page = node.encode(id, overflow);
        page.resize(count * PAGE_BYTES, 0);
        self.out.write_all(&page)?;
        self.next += count as u64;
        Ok(id)
    }
}

/// Result of building a tree.
pub enum FinishedTree {
    /// Nothing was written, because all rows fit into this node.
    Unwritten(Node),
    /// Page id of the root.
    Root(u64),
}

#[derive(Default)]
pub struct Tree {
    leaf: Node,
    branches: Vec<Node>,
    last_key: Vec<u8>,
}

impl Tree {
    /// Adds a row. Keys must ascend.
    pub fn add_row(
        &mut self,
        pages: &mut Pages<impl Write>,
        key: &[u8],
        value: &[u8],
        is_bucket: bool,
    ) -> Result<(), Error> {
        if key <= self.last_key.as_slice() {
            return Err(Error::Order);
        }
        if self.leaf.len() >= LEAF_ROWS_MIN && self.leaf.is_full_for(key, value) {
            let leaf = std::mem::take(&mut self.leaf);
            self.write(pages, &leaf, 0)?;
            self.leaf = leaf.cleared();
        }
        self.leaf.add_row(key, value, is_bucket)?;
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
        Ok(())
    }

    /// Writes a node and adds it to its parent.
    fn write(
        &mut self,
        pages: &mut Pages<impl Write>,
        node: &Node,
        level: usize,
    ) -> Result<(), Error> {
        let page = pages.write(node)?;
        if self.branches.len() <= level {
            self.branches.push(Node::default());
        }
        let Some(branch) = self.branches.get_mut(level) else {
            return Ok(());
        };
        branch.add_child(node.first_key(), page);
        if branch.bytes() > PAGE_BYTES && branch.len() > 2 * CHILDREN_KEPT {
            let full = branch.split_off_front(CHILDREN_KEPT);
            self.write(pages, &full, level + 1)?;
        }
        Ok(())
    }

    pub fn finish(mut self, pages: &mut Pages<impl Write>) -> Result<FinishedTree, Error> {
        if self.branches.is_empty() {
            return Ok(FinishedTree::Unwritten(self.leaf));
        }
        let leaf = std::mem::take(&mut self.leaf);
        self.write(pages, &leaf, 0)?;
        let mut level = 0;
        loop {
            let Some(branch) = self.branches.get_mut(level) else {
                return Err(Error::Order);
            };
            let branch = std::mem::take(branch);
            let is_top = level + 1 == self.branches.len();
            match branch.only_child() {
                Some(root) if is_top => return Ok(FinishedTree::Root(root)),
                _ => self.write(pages, &branch, level + 1)?,
            }
            level += 1;
        }
    }
}
