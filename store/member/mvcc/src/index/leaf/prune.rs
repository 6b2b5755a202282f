//! Takes the versions out of a leaf that a compaction has made needless.

use std::ops::ControlFlow;

use super::{Leaf, Totals};
use crate::{
    format::{
        progress::Progress,
        revision::{NEVER_COMPACTED, Revision},
    },
    index::run::Run,
};

/// One step of a pass over the index. The lock of the index is held meanwhile.
pub(crate) struct Prune<'a> {
    pub goal: Progress,
    /// Gets the revisions of the versions. Without it, their records stay on disk, and count for their keys as before.
    pub removed: Option<&'a mut Vec<Revision>>,
    /// Whether a key that was written again after `goal` keeps its tombstone.
    pub keeps_followed_tombstones: bool,
    /// The step ends after it has looked at about this many keys and versions.
    pub work_left: usize,
}

impl Prune<'_> {
    /// Takes the versions of the run up to `cut`. Returns the number of records that are to be removed.
    fn take(&mut self, run: Run<'_>, cut: Revision) -> usize {
        let revisions = run.versions().map(|version| version.revision());
        let mut count = 0;
        for revision in revisions.skip_while(|revision| *revision > cut) {
            self.work_left = self.work_left.saturating_sub(1);
            if let Some(removed) = &mut self.removed {
                removed.push(revision);
                count += 1;
            }
        }
        count
    }
}

impl Leaf {
    /// Breaks with the key at which the next step continues.
    pub(in crate::index) fn prune(
        &mut self,
        from: &[u8],
        step: &mut Prune<'_>,
        totals: &mut Totals,
    ) -> ControlFlow<Vec<u8>> {
        let mut at = self.positions(from, None).start;
        while let Some(slot) = self.slot(at) {
            if step.work_left == 0 {
                return ControlFlow::Break(slot.key().to_vec());
            }
            let is_followed = self.latest[at].main > step.goal.superseded_through;
            let goal = match step.keeps_followed_tombstones && is_followed {
                true => Progress {
                    tombstones_below: NEVER_COMPACTED,
                    ..step.goal
                },
                false => step.goal,
            };
            at = match slot.history().cut(goal) {
                Some(cut) => self.prune_key(at, cut, step, totals),
                None => at + 1,
            };
            step.work_left = step.work_left.saturating_sub(1);
        }
        self.older.release_spare();
        ControlFlow::Continue(())
    }

    /// Takes the versions of the oldest run up to `cut`. Returns the position of the key that comes next, which is the same key
    /// if it may have more such versions.
    fn prune_key(
        &mut self,
        at: usize,
        cut: Revision,
        step: &mut Prune<'_>,
        totals: &mut Totals,
    ) -> usize {
        let key = self.keys.key(at);
        if let Some(runs) = self.sealed.get_mut(key)
            && let Some(mut oldest) = runs.pop_front()
        {
            let removed = step.take(oldest.run(), cut);
            totals.version_bytes -= oldest.bytes();
            if oldest.newest.revision() > cut {
                oldest.older = oldest.run().older_after(cut).into();
                totals.version_bytes += oldest.bytes();
                runs.push_front(oldest);
            }
            // Shrinking moves all runs, so it happens only after half of them have gone.
            if runs.is_empty() {
                self.sealed.remove(key);
            } else if runs.len() * 4 < runs.capacity() {
                runs.shrink_to(runs.len() * 2);
            }
            self.count_removed(at, removed);
            return at;
        }
        let open = Run {
            newest: self.latest[at],
            older: self.older.key(at),
        };
        let removed = step.take(open, cut);
        totals.version_bytes -= open.older.len() as u64;
        if open.newest.revision() <= cut {
            totals.keys -= 1;
            totals.key_bytes -= key.len() as u64;
            self.keys.remove(at);
            self.latest.remove(at);
            self.older.remove(at);
            return at;
        }
        let kept_bytes = open.older_after(cut).len();
        totals.version_bytes += kept_bytes as u64;
        self.older.truncate(at, kept_bytes);
        self.count_removed(at, removed);
        at + 1
    }
}
