//! Counts the keys that existed at an old revision.
//!
//! Only children in which a key was created or deleted since then are entered. Each page of a list counts the rest of the list
//! again, so an inner node remembers its last result.

use std::ops::ControlFlow;

use super::{Inner, Node, Revision, Slot, Span, Tree};

/// A step ends at the next inner node after it has looked at this many keys, because it holds the lock of the index.
const STEP_KEYS: usize = 8192;

/// The result of one step.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Counted {
    pub keys: u64,
    /// The number of keys that the step has looked at.
    pub visited: usize,
    /// Where the next step begins. `None` at the end.
    pub next_key: Option<Vec<u8>>,
}

impl Tree {
    /// Counts the first keys of the span. The tree must have all versions that are valid at `upto`.
    pub fn count_at(&self, span: Span<'_>, upto: Revision) -> Counted {
        let mut counted = Counted::default();
        counted.next_key = self.root.count_at(span, upto, &mut counted).break_value();
        counted
    }
}

impl Node {
    fn count_at(
        &self,
        span: Span<'_>,
        upto: Revision,
        counted: &mut Counted,
    ) -> ControlFlow<Vec<u8>> {
        match self {
            Node::Inner(inner) => inner.count_at(span, upto, counted),
            Node::Leaf(leaf) => {
                let positions = leaf.positions(span.from, span.end);
                counted.visited += positions.len();
                let existed =
                    |slot: &Slot<'_>| slot.at_revision(upto).is_some_and(|it| !it.is_tombstone());
                counted.keys += leaf.slots(positions).filter(existed).count() as u64;
                ControlFlow::Continue(())
            }
        }
    }
}

impl Inner {
    fn count_at(
        &self,
        span: Span<'_>,
        upto: Revision,
        counted: &mut Counted,
    ) -> ControlFlow<Vec<u8>> {
        let remembered = *self.counted.lock();
        if let Some((_, keys)) = remembered.filter(|(at, _)| *at == upto && span.is_whole()) {
            counted.keys += keys;
            return ControlFlow::Continue(());
        }
        let keys_before = counted.keys;
        for (number, (at, part)) in self.parts(span).enumerate() {
            let (summary, child) = (&self.summaries[at], &self.children[at]);
            if !summary.may_have_keys_at(upto) {
                continue;
            }
            if part.is_whole() && summary.has_same_keys_at(upto) {
                counted.keys += summary.live;
            } else if number > 0 && counted.visited >= STEP_KEYS && matches!(child, Node::Inner(_))
            {
                return ControlFlow::Break(self.separators.key(at - 1).to_vec());
            } else {
                child.count_at(part, upto, counted)?;
            }
        }
        if span.is_whole() {
            *self.counted.lock() = Some((upto, counted.keys - keys_before));
        }
        ControlFlow::Continue(())
    }
}
