//! The revisions that a stream still has to check for its live watches.

use std::{collections::VecDeque, sync::Arc};

use crate::{
    event::Revision,
    history::WINDOW_REVISIONS,
    mailbox::{MATCHES_MAX, Matches},
    ring::Ring,
};

/// Matches fetched from the mailbox. Only revisions up to `fetched_to` are checked, because the hub may
/// still be publishing later ones.
#[derive(Debug, Default)]
pub(crate) struct PendingRevisions {
    matched: VecDeque<i64>,
    /// Every revision in `all_from..=fetched_to` may match. This range comes after all revisions in
    /// `matched`.
    all_from: Option<i64>,
    /// All matches up to this revision, inclusive, were fetched.
    pub fetched_to: i64,
}

impl PendingRevisions {
    pub(crate) fn new(fetched_to: i64) -> PendingRevisions {
        PendingRevisions {
            fetched_to,
            ..PendingRevisions::default()
        }
    }

    /// Whether to fetch more matches: true if there is space for them, or if no revision can be checked now.
    pub(crate) fn wants_matches(&self) -> bool {
        self.first().is_none() || (self.all_from.is_none() && self.matched.len() < MATCHES_MAX)
    }

    /// Adds fetched matches. Revision `fetched_to` was already published when they were taken from the
    /// mailbox, so no match up to that revision is missing.
    pub(crate) fn add(&mut self, matches: Matches, fetched_to: i64) {
        self.matched.extend(matches.revisions);
        // If an installed snapshot has no new revisions, `all_from` is greater than `fetched_to`, and there is
        // nothing to check yet. `all_from` is not needed later either: nothing was being published when the
        // matches were taken, so the mailbox will get the matches of all later revisions.
        self.all_from = matches.all_from.filter(|from| *from <= fetched_to);
        self.fetched_to = fetched_to;
    }

    /// The next revision to check.
    pub(crate) fn first(&self) -> Option<i64> {
        let first = self.matched.front().copied().or(self.all_from);
        first.filter(|first| *first <= self.fetched_to)
    }

    /// Reads the next revisions to check from the ring, until they exceed `bytes_max`.
    pub(crate) fn revisions(&self, ring: &Ring, bytes_max: usize) -> Vec<Arc<Revision>> {
        if self.matched.is_empty() {
            let Some(from) = self.all_from else {
                return Vec::new();
            };
            let to = self
                .fetched_to
                .min(from.saturating_add(WINDOW_REVISIONS as i64 - 1));
            return ring.slice(from..=to, bytes_max);
        }
        let mut bytes = 0;
        let mut revisions = Vec::new();
        for main in self
            .matched
            .iter()
            .take_while(|main| **main <= self.fetched_to)
        {
            let Some(revision) = ring.get(*main) else {
                break;
            };
            if bytes > bytes_max {
                break;
            }
            bytes += revision.bytes;
            revisions.push(revision.clone());
        }
        revisions
    }

    /// Marks all revisions up to `main` as checked.
    pub(crate) fn mark_checked(&mut self, main: i64) {
        while self.matched.front().is_some_and(|first| *first <= main) {
            self.matched.pop_front();
        }
        if let Some(from) = self.all_from {
            let from = from.max(main.saturating_add(1));
            self.all_from = (from <= self.fetched_to).then_some(from);
        }
    }

    /// Marks all revisions up to `fetched_to` as checked.
    pub(crate) fn mark_all_checked(&mut self) {
        self.mark_checked(self.fetched_to);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matched_revisions_come_first_and_unpublished_ones_wait() {
        let mut pending_revisions = PendingRevisions::new(10);
        let matches = |matched: &[i64], all_from| {
            let mut matches = Matches::default();
            matches.revisions.extend_from_slice(matched);
            matches.all_from = all_from;
            matches
        };
        pending_revisions.add(matches(&[11, 13, 15], None), 14);
        assert_eq!(pending_revisions.first(), Some(11));
        pending_revisions.mark_checked(13);
        assert_eq!(pending_revisions.first(), None, "15 is not published yet");
        pending_revisions.add(matches(&[], Some(17)), 20);
        assert_eq!(pending_revisions.first(), Some(15));
        pending_revisions.mark_checked(15);
        assert_eq!(pending_revisions.first(), Some(17));
        pending_revisions.mark_checked(18);
        assert_eq!(pending_revisions.first(), Some(19));
        pending_revisions.mark_all_checked();
        assert_eq!(pending_revisions.first(), None);
        assert!(pending_revisions.wants_matches());
        pending_revisions.add(matches(&[], Some(21)), 20);
        assert!(
            pending_revisions.first().is_none() && pending_revisions.wants_matches(),
            "there is nothing to check yet"
        );
        let many: Vec<i64> = (21..21 + MATCHES_MAX as i64).collect();
        pending_revisions.add(matches(&many, None), 20);
        assert!(
            pending_revisions.wants_matches(),
            "a full queue must still fetch, to learn when its revisions are published"
        );
        pending_revisions.add(matches(&[], None), 21);
        assert!(!pending_revisions.wants_matches());
    }
}
