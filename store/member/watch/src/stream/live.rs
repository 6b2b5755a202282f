//! Events for live watches. A live watch gets each event as soon as it is published. The hub keeps the latest
//! revisions in a ring, and puts the numbers of matching revisions ("matches") into the mailbox of the stream.

use std::sync::Arc;

use mainstay_admission::memory::SHORT_BYTES;

use super::{Stream, memory};
use crate::{group::Group, held::Held, history::Read, stats::add, watcher::LIVE};

impl Stream {
    /// Collects one batch of events from the ring for the live watches. Returns true if there is
    /// more to do.
    pub(super) fn drain_live(&mut self) -> bool {
        let checks_mailbox = self.pending_revisions.wants_matches();
        if checks_mailbox {
            let (mut matches, fetched_to) = self.hub.take_matches(&self.mailbox);
            self.held.extend(matches.held.drain(..));
            self.pending_revisions.add(matches, fetched_to);
        }
        if self.live_group.watches.is_empty() {
            self.pending_revisions.mark_all_checked();
        }
        let Some(first) = self.pending_revisions.first() else {
            self.live_revision = self.pending_revisions.fetched_to;
            // If this call did not check the mailbox, return true, so that the next call checks it. Matches
            // that are still in the mailbox have already woken this stream and will not wake it again.
            return !checks_mailbox;
        };
        // Fetch the matches first, and then check whether the stream is paused. The pause may have begun
        // just before the matching revisions were published.
        if self.is_paused() || self.next_held().is_some() {
            return true;
        }
        let bytes_max = self.hub.collect_bytes_max();
        let mut revisions = self.hub.with_ring(|ring| match ring.serves(first) {
            true => self.pending_revisions.revisions(ring, bytes_max),
            false => Vec::new(),
        });
        let lists = (&mut self.grants.lists, self.list_bytes);
        if bytes_max <= SHORT_BYTES
            && let Err(needed) = memory::fit(&mut revisions, &self.live_group, lists)
        {
            self.needs_to_collect = Some(needed);
            return true;
        }
        let collected = self.live_group.collect(
            &mut self.watchers,
            &revisions,
            None,
            i64::MIN,
            &mut self.out,
        );
        self.count_pending(&collected, &revisions);
        let Some(last) = collected.last else {
            self.fall_behind(first);
            return true;
        };
        self.pass(last);
        true
    }

    fn pass(&mut self, last: i64) {
        self.pending_revisions.mark_checked(last);
        self.live_revision = if self.pending_revisions.first().is_none() {
            self.pending_revisions.fetched_to
        } else {
            last
        };
    }

    pub(super) fn next_held(&self) -> Option<Arc<Held>> {
        self.held
            .front()
            .filter(|held| Some(held.main) == self.pending_revisions.first())
            .cloned()
    }

    pub(super) async fn send_held(&mut self, held: Arc<Held>) {
        let main = held.main;
        let watches = self.wanted(Some(&self.live_group), main);
        let locate = move |grant| Ok(Read::Done(held.locate(&watches)?, grant));
        match self.hub.history.in_turn(0, locate).await {
            _ if self.is_paused() => {}
            Ok(Read::Needs(_)) => {}
            Ok(Read::Done(unread, _)) => {
                self.send_unread(unread);
                self.pass(main);
            }
            // The history has the events, or says why not.
            Err(_) => self.fall_behind(main),
        }
        self.held.retain(|held| held.main > self.live_revision);
    }

    /// Turns the live watches into slow ones, because the ring no longer has what they need, or they cannot get it together. They
    /// already have all events before revision `first`, and continue at that revision.
    fn fall_behind(&mut self, first: i64) {
        let mut group = std::mem::replace(&mut self.live_group, Group::new(LIVE));
        group.id = self.new_group_id();
        for watch_id in &group.watches {
            if let Some(watcher) = self.watchers.get_mut(watch_id) {
                watcher.group = group.id;
            }
        }
        add(&self.hub.counters.slow_watchers, group.watches.len() as i64);
        self.add_slow_group(first, group);
        self.pending_revisions.mark_all_checked();
        self.live_revision = self.pending_revisions.fetched_to;
    }

    pub(super) fn new_group_id(&mut self) -> u64 {
        let id = self.next_group_id;
        self.next_group_id += 1;
        id
    }
}
