//! Keeps the unsent responses of a stream within the memory budget.

use std::sync::Arc;

use mainstay_admission::memory::{Grant, Loan, SHORT_BYTES};

use super::{
    Stream,
    grants::{Grants, Parked},
};
use crate::{
    error::Error,
    event::{Collected, Revision},
    group::{CollectSummary, Group},
    history::Read,
    outgoing::Outgoing,
    stats::add,
};

/// The memory that the group needs for this revision.
fn list_bytes(group: &Group, revision: &Revision) -> usize {
    if !group.is_concerned_by(revision) {
        return 0;
    }
    let is_counted = revision.counted.lock().strong_count() > 0;
    let bytes = if is_counted { 0 } else { revision.bytes };
    bytes + group.matches(revision) * size_of::<Collected>()
}

/// If memory is short, keeps only the revisions for which `lists` can grow. Fails with the memory that the first one needs.
/// `held` is the part of `lists` that earlier responses need.
pub(super) fn fit(
    revisions: &mut Vec<Arc<Revision>>,
    group: &Group,
    (lists, held): (&mut Grant, usize),
) -> Result<(), usize> {
    let (mut count, mut needed) = (0, 0);
    for revision in revisions.iter() {
        let bytes = needed + list_bytes(group, revision);
        if count > 0 && bytes > SHORT_BYTES {
            break;
        }
        (count, needed) = (count + 1, bytes);
    }
    revisions.truncate(count);
    match needed <= SHORT_BYTES || lists.try_resize(held + needed) {
        true => Ok(()),
        false => Err(needed),
    }
}

impl Stream {
    /// Counts collected events until the client receives them. The ring and the cache can drop these revisions
    /// meanwhile, so their bytes count too.
    pub(super) fn count_pending(
        &mut self,
        collected: &CollectSummary,
        revisions: &[Arc<Revision>],
    ) {
        if collected.events == 0 {
            return;
        }
        self.count_events(collected.events as i64);
        let mut of_revisions = 0;
        for revision in revisions {
            if revision.bytes.min(collected.bytes) <= SHORT_BYTES {
                of_revisions += revision.bytes;
                continue;
            }
            let mut counted = revision.counted.lock();
            let count = || Arc::new(self.grants.lists.sibling(revision.bytes));
            let grant = counted.upgrade().unwrap_or_else(count);
            *counted = Arc::downgrade(&grant);
            self.grants.shared.push(grant);
        }
        self.list_bytes += collected.events * size_of::<Collected>()
            + collected.responses * size_of::<Outgoing>()
            + collected.bytes.min(of_revisions);
        let is_short = self.list_bytes <= SHORT_BYTES;
        self.grants
            .lists
            .overdraw(if is_short { 0 } else { self.list_bytes });
    }

    pub(super) fn count_events(&mut self, change: i64) {
        self.unsent_events += change;
        add(&self.hub.counters.pending_events, change);
    }

    /// Call this only while `out` is empty.
    pub(super) async fn wait_for_lists(&mut self, bytes: usize) -> Result<(), Error> {
        let keep = async |grant| Ok(Read::Done((), grant));
        if let Read::Done((), grant) = self.hub.history.with_grant(bytes, keep).await? {
            self.grants.lists = grant;
        }
        Ok(())
    }

    pub(super) fn release_if_sent(&mut self) {
        if self.out.is_empty() {
            (self.list_bytes, self.loan, self.grants.is_slow) = (0, None, false);
            self.out.shrink_to(super::IDLE_RESPONSES_MAX);
            if !self.grants.are_empty() {
                self.grants = Grants::new(&self.hub.history.events);
            }
        }
    }

    /// Nothing runs the stream while its client does not read. So it leaves its responses to the watchdog.
    pub(super) fn park(&mut self) {
        if self.grants.are_empty() {
            return;
        }
        let events = &self.hub.history.events;
        let grants = std::mem::replace(&mut self.grants, Grants::new(events));
        let parked = Parked {
            hub: self.hub.clone(),
            unsent: Some((std::mem::take(&mut self.out), grants)),
        };
        match &self.loan {
            Some(loan) => loan.put(parked),
            None => self.loan = Some(Loan::new(events, parked)),
        }
    }

    /// If the responses were dropped, the stream ends. Its client continues after the last revision that it has got.
    pub(super) fn take_back(&mut self) -> Result<(), Error> {
        if let Some(parked) = self.loan.as_ref().and_then(Loan::take) {
            self.failed |= parked.unsent.is_none();
            (self.out, self.grants) = parked.unsent.ok_or(Error::Stalled)?;
        }
        Ok(())
    }
}
