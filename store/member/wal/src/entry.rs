//! The types of the log's API: entries, their ids, and the state of the log.

use std::path::PathBuf;

use bytes::Bytes;

use crate::Error;

/// Identity of a raft entry. A term has one leader, so (term, index) never names two entries.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct EntryId {
    /// Term of the leader that proposed the entry.
    pub term: u64,
    /// Position in the log. The first entry of a fresh log may have any index; raft uses 0.
    pub index: u64,
}

/// One raft entry. The log does not interpret `kind` or `payload`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Stored in the header of the entry's record on disk.
    pub id: EntryId,
    /// Set by the raft crate: blank, normal or membership.
    pub kind: u8,
    /// The writer's queue and the entries in memory share these bytes without a copy. If the bytes are a
    /// slice of a large network buffer, that buffer stays in memory as long as the entry does.
    pub payload: Bytes,
}

/// The log as callers see it, with the changes that are still in the queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    /// The newest purged entry. It and all entries before it are removed.
    pub purged: Option<EntryId>,
    /// The last entry, or `purged` if the log has no entries.
    pub last: Option<EntryId>,
    /// The newest saved vote.
    pub vote: Option<Bytes>,
    /// The committed hint that was saved last. This hint names the last entry that was known to be committed.
    /// It never refers to an entry that the log does not have.
    pub committed: Option<Bytes>,
    /// What was found and repaired when the log was opened.
    pub recovered: Recovery,
}

/// What was found when the log was opened; the server logs it at start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// Number of segments.
    pub segments: usize,
    /// Number of entries that are neither purged nor truncated.
    pub entries: u64,
    /// The torn tail that was removed, if there was one. A torn tail is a batch that was being written
    /// when the power failed. Such a batch was never acknowledged.
    pub torn_tail: Option<TornTail>,
}

/// A torn tail that was overwritten with zeros.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// Segment file.
    pub file: PathBuf,
    /// Offset of the first byte that was removed.
    pub offset: u64,
    /// Size of the torn batch in bytes, as far as it is known.
    pub bytes: u64,
}

/// Called once, on the writer thread, when a change is durable or has failed. It must be fast and must
/// not call the log: the next batch waits until the callback returns.
pub type Callback = Box<dyn FnOnce(Result<(), Error>) + Send>;
