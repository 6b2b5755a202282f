//! The mailbox of a stream: the hub adds the numbers of matching revisions, never the events.

use std::sync::Arc;

use crate::held::Held;
use crate::sync::{
    Notify,
    atomic::{AtomicBool, AtomicI64, Ordering},
    parking_lot::Mutex,
};

/// Maximum number of revisions (8 bytes each) stored for a stream that does not fetch them. If more
/// revisions match, the first one that does not fit is stored in `all_from`, and later ones are not
/// stored. The stream must then check every revision from `all_from` on.
pub(crate) const MATCHES_MAX: usize = 1024;

/// A stream that is further behind reads the history.
const HELD_MAX: usize = 16;

/// Shared by a stream and the hub.
#[derive(Debug)]
pub(crate) struct Mailbox {
    /// The number of the stream.
    pub stream: u64,
    matches: Mutex<Matches>,
    /// The latest revision that was added. Only the publisher writes it. With this value the
    /// publisher avoids the lock for further events of the same revision.
    latest_added: AtomicI64,
    pub wake: Notify,
    closed: AtomicBool,
}

/// Revisions with an event for some watch of the stream.
#[derive(Debug, Default)]
pub(crate) struct Matches {
    /// In ascending order.
    pub revisions: Vec<i64>,
    /// This revision and all later ones are not listed in `revisions`. Any of them may match.
    pub all_from: Option<i64>,
    /// Those that the ring leaves out, in ascending order.
    pub held: Vec<Arc<Held>>,
}

impl Mailbox {
    pub(crate) fn new(stream: u64) -> Mailbox {
        Mailbox {
            stream,
            matches: Mutex::default(),
            latest_added: AtomicI64::new(0),
            wake: Notify::new(),
            closed: AtomicBool::new(false),
        }
    }

    /// Adds a revision that is being published. Revisions must be added in ascending order. Returns
    /// true for the first added revision that is greater than `published`. The caller must then wake the
    /// stream after the publication. The wake-up of an earlier publication is not enough, because the
    /// stream may have checked its mailbox before this revision was published.
    pub(crate) fn add_match(&self, revision: i64, published: i64) -> bool {
        let latest = self.latest_added.load(Ordering::Relaxed);
        if latest == revision {
            return false;
        }
        self.latest_added.store(revision, Ordering::Relaxed);
        let mut matches = self.matches.lock();
        if matches.all_from.is_none() {
            if matches.revisions.len() < MATCHES_MAX {
                matches.revisions.push(revision);
            } else {
                matches.all_from = Some(revision);
            }
        }
        latest <= published
    }

    /// Call it right after the matches of this revision were added.
    pub(crate) fn hold_if_matched(&self, held: &Arc<Held>) {
        if self.latest_added.load(Ordering::Relaxed) == held.main {
            let mut matches = self.matches.lock();
            if matches.held.len() < HELD_MAX {
                matches.held.push(held.clone());
            }
        }
    }

    /// Tells the stream that it must check `revision` and all later revisions itself, because the hub has
    /// restarted its ring of revisions.
    pub(crate) fn add_all_from(&self, revision: i64) {
        self.matches.lock().all_from.get_or_insert(revision);
    }

    /// Takes the matches, unless `all_from` is set. In that case the caller must lock the hub's
    /// registry and call [`Mailbox::take`]. Without the lock, revisions that are being added would be
    /// lost.
    pub(crate) fn take_listed(&self) -> Option<Matches> {
        let mut matches = self.matches.lock();
        matches
            .all_from
            .is_none()
            .then(|| std::mem::take(&mut *matches))
    }

    pub(crate) fn take(&self) -> Matches {
        std::mem::take(&mut *self.matches.lock())
    }

    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }
}

/// Wakes streams. Call this after a publication has released its locks.
pub(crate) fn wake_all(mailboxes: &[Arc<Mailbox>]) {
    for mailbox in mailboxes {
        mailbox.wake.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_are_limited_and_each_publication_wakes_once() {
        // One thread schedule is enough, because there is only one thread.
        shuttle::check_random(limited_matches, 1);
    }

    fn limited_matches() {
        let mailbox = Mailbox::new(1);
        assert!(mailbox.add_match(5, 4));
        assert!(!mailbox.add_match(5, 4), "a revision is stored once");
        let last = 5 + MATCHES_MAX as i64 + 10;
        for revision in 6..last {
            assert!(!mailbox.add_match(revision, 4));
        }
        assert!(
            mailbox.add_match(last, last - 1),
            "the stream must be woken again although it has not fetched its matches yet"
        );
        assert!(mailbox.take_listed().is_none());
        let matches = mailbox.take();
        assert_eq!(matches.revisions.len(), MATCHES_MAX);
        assert_eq!(matches.all_from, Some(5 + MATCHES_MAX as i64));
        assert!(mailbox.add_match(9999, last));
        assert_eq!(
            mailbox.take_listed().map(|matches| matches.revisions),
            Some(vec![9999])
        );
    }
}
