//! Broken rules, as the checkers report them.

use std::fmt;

/// One broken rule, with a message that names revision, client and time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub rule: Rule,
    pub message: String,
}

/// The rules that a history can break. The revision-guided checker refers to six of them by the
/// numbers 1 to 6, which are given below.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Rule {
    /// The history was not recorded correctly, or a search ended without a result.
    Malformed,
    /// 1: all members report the same events, without a gap, and each event follows from those
    /// before it.
    Timeline,
    /// 2: a successful write owns one revision, and its effects are the events of that revision.
    Ownership,
    /// 3: a read equals the model at its revision.
    Read,
    /// 4: revisions follow real time.
    RealTime,
    /// 5: a write of unknown outcome is applied at most once and not before its call.
    UnknownWrite,
    /// 6: every event comes from a request.
    Orphan,
    /// Reads of compacted revisions are refused. No other read is refused as compacted.
    Compaction,
    /// No order of the operations explains all responses.
    Linearizable,
    WatchFilter,
    WatchOrdered,
    WatchUnique,
    WatchAtomic,
    WatchBookmarkable,
    WatchResumable,
    WatchReliable,
    WatchPrevKv,
    WatchIsCreate,
    /// A lease lost its keys although it had been renewed in time.
    LeaseEarly,
    /// A response said that a lease does not exist although it had been renewed in time.
    LeaseDenied,
    /// A lease still had its keys after its TTL and the allowed delay had passed.
    LeaseLate,
    /// A key was attached to a lease that did not exist.
    KeyOnMissingLease,
}

impl Violation {
    pub fn new(rule: Rule, message: impl Into<String>) -> Violation {
        Violation {
            rule,
            message: message.into(),
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?}: {}", self.rule, self.message)
    }
}
