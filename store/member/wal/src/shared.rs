//! The state that callers and the writer thread share: the visible log and the queue of changes.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::index::Index;
use crate::record::RECORD_HEADER;
use crate::sync::{Condvar, Mutex};
use crate::visible_log::VisibleLog;
use crate::{Callback, Entry, EntryId, Error, Recovery};

/// One lock protects everything. It is held only for work in memory, never for a system call.
pub(crate) struct Shared {
    pub state: Mutex<LogState>,
    /// Signalled when a change is queued or the log is closed.
    pub work: Condvar,
}

#[derive(Default)]
pub(crate) struct LogState {
    pub visible: VisibleLog,
    pub index: Index,
    pub vote: Option<Bytes>,
    /// The committed hint: the last index known to be committed, as raft has encoded it.
    pub committed: Option<Bytes>,
    /// Whether the newest committed hint still waits for the writer.
    pub hint_pending: bool,
    /// Number of truncations that were queued so far; see [`QueuedChange::truncations`].
    pub truncations: u64,
    pub queue: VecDeque<QueuedChange>,
    pub closing: bool,
    pub poisoned: Option<Error>,
    pub recovered: Recovery,
}

/// A change that waits for the writer thread.
pub(crate) struct QueuedChange {
    pub op: Op,
    pub done: Option<Callback>,
    /// Length of its records in bytes.
    pub body_len: usize,
    /// Number of truncations that were queued up to and including this change. A later truncation may have
    /// replaced the entries of this change with new ones that are not on disk yet. So if a later truncation
    /// was queued, the writer must not mark the indices of this change as durable.
    pub truncations: u64,
}

pub(crate) enum Op {
    Append(Vec<Entry>),
    Vote(Bytes),
    Committed(Bytes),
    Truncate(Option<u64>),
    Purge(EntryId),
    /// Changes nothing. Its callback is called when all earlier changes are durable.
    Barrier,
}

impl Op {
    /// Length of its records in bytes.
    pub fn body_len(&self) -> usize {
        match self {
            Self::Append(entries) => entries
                .iter()
                .map(|entry| RECORD_HEADER + entry.payload.len())
                .sum(),
            Self::Vote(bytes) | Self::Committed(bytes) => RECORD_HEADER + bytes.len(),
            Self::Truncate(_) | Self::Purge(_) => RECORD_HEADER,
            Self::Barrier => 0,
        }
    }
}

impl LogState {
    /// Queues a change that is already visible to readers. The caller wakes the writer.
    pub fn push(&mut self, op: Op, done: Option<Callback>) {
        let body_len = op.body_len();
        self.queue.push_back(QueuedChange {
            op,
            done,
            body_len,
            truncations: self.truncations,
        });
    }

    /// Adds the newest committed hint to the end of the queue, after the entries that it refers to. Older hints
    /// that were not queued yet are never written.
    pub fn push_hint(&mut self) {
        if std::mem::take(&mut self.hint_pending)
            && let Some(hint) = self.committed.clone()
        {
            self.push(Op::Committed(hint), None);
        }
    }

    /// Fails with the error that stopped the log, if there is one.
    pub fn check_healthy(&self) -> Result<(), Error> {
        match &self.poisoned {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }
}
