//! The latest encoded revisions, shared by all streams.

use std::{collections::VecDeque, sync::Arc};

use crate::event::Revision;

/// Consecutive revisions up to the latest published one, with a limit in bytes.
#[derive(Debug)]
pub(crate) struct Ring {
    revisions: VecDeque<Arc<Revision>>,
    /// The first revision that the ring has, or will get next if it is empty.
    start: i64,
    pub bytes: usize,
    pub bytes_max: usize,
    /// See [`crate::Options::ring_extra_bytes`].
    pub extra_bytes: usize,
}

impl Ring {
    /// Creates an empty ring. `start` is the next revision to be published.
    pub(crate) fn new(start: i64, bytes_max: usize) -> Ring {
        Ring {
            revisions: VecDeque::new(),
            start,
            bytes: 0,
            bytes_max,
            extra_bytes: 0,
        }
    }

    /// Removes everything. `start` is the next revision to be published.
    pub(crate) fn restart(&mut self, start: i64) {
        self.revisions = VecDeque::new();
        self.start = start;
        self.bytes = 0;
    }

    pub(crate) fn push(&mut self, revision: Arc<Revision>) {
        // A restore can raise the revision and leave a gap. The ring must not have gaps, so it
        // starts again.
        if self
            .revisions
            .back()
            .is_some_and(|last| last.main + 1 != revision.main)
        {
            self.restart(revision.main);
        }
        if self.revisions.is_empty() {
            self.start = revision.main;
        }
        self.bytes += revision.bytes;
        self.revisions.push_back(revision);
        self.trim();
    }

    pub(crate) fn trim(&mut self) {
        while let Some(oldest) = self
            .revisions
            .pop_front_if(|oldest| self.bytes - oldest.bytes.min(self.extra_bytes) > self.bytes_max)
        {
            self.bytes -= oldest.bytes;
            self.start = oldest.main + 1;
        }
    }

    /// Whether the ring has revision `from` and all later ones.
    pub(crate) fn serves(&self, from: i64) -> bool {
        from >= self.start
    }

    /// `None` also for a revision that is left out.
    pub(crate) fn get(&self, main: i64) -> Option<&Arc<Revision>> {
        let at = usize::try_from(main.checked_sub(self.start)?).ok()?;
        self.revisions
            .get(at)
            .filter(|revision| !revision.is_left_out)
    }

    /// These revisions, in order. Stops early at one that the ring lacks, and when their total size exceeds `bytes_max`.
    pub(crate) fn slice(
        &self,
        mains: impl Iterator<Item = i64>,
        bytes_max: usize,
    ) -> Vec<Arc<Revision>> {
        let mut bytes = 0;
        let mut slice = Vec::new();
        for main in mains {
            let Some(revision) = self.get(main) else {
                break;
            };
            if bytes > bytes_max {
                break;
            }
            bytes += revision.bytes;
            slice.push(revision.clone());
        }
        slice
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn revision(main: i64) -> Arc<Revision> {
        Arc::new(Revision {
            main,
            events: Vec::new(),
            bytes: 10,
            counted: Default::default(),
            is_left_out: false,
        })
    }

    #[test]
    fn the_ring_keeps_the_latest_revisions_within_its_limit() {
        let mut ring = Ring::new(5, 30);
        assert!(ring.serves(5) && !ring.serves(4));
        for main in 5..=9 {
            ring.push(revision(main));
        }
        assert!(ring.serves(7) && !ring.serves(6));
        let mains = |slice: Vec<Arc<Revision>>| slice.iter().map(|r| r.main).collect::<Vec<_>>();
        assert_eq!(mains(ring.slice(7..=100, 1000)), [7, 8, 9]);
        assert_eq!(mains(ring.slice(7..=8, 1000)), [7, 8]);
        assert_eq!(mains(ring.slice(7..=9, 5)), [7]);
        assert!(ring.get(6).is_none() && ring.get(10).is_none());
        assert!(ring.get(i64::MIN).is_none());
    }

    #[test]
    fn a_gap_restarts_the_ring() {
        let mut ring = Ring::new(2, 1000);
        ring.push(revision(2));
        ring.push(revision(50));
        assert!(ring.serves(50) && !ring.serves(3));
        assert_eq!(ring.get(50).map(|r| r.main), Some(50));
    }
}
