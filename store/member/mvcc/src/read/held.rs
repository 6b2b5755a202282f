//! Reads what a txn has seen between two of its writes, after the commit and on another thread.

use mainstay_proto::etcdserverpb::RangeRequest;

use crate::{
    error::Error,
    format::revision::Revision,
    read::{
        listing::{ListFormat, Listing},
        range::{self, RangeResult},
        reader::Reader,
    },
    store::Store,
    work::ReadMemory,
};

/// A point in the history of a store. It can lie within a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(pub(crate) Revision);

impl Position {
    pub fn after(revision: i64) -> Position {
        Position(Revision::last_of(revision))
    }

    /// The last revision that is complete at this position.
    pub(super) fn complete_revision(self) -> i64 {
        self.0.main - i64::from(self != Position::after(self.0.main))
    }
}

/// While this exists, a position and all later ones stay readable. Compactions take effect for other reads, but their records
/// are removed later. So drop it soon.
pub struct Hold {
    store: Store,
    revision: i64,
}

impl Store {
    /// `oldest` must not be compacted yet. Any thread but that of the writer must check this afterwards.
    pub fn hold(&self, oldest: Position) -> Hold {
        let revision = oldest.complete_revision();
        self.inner().compactor.hold(revision);
        Hold {
            store: self.clone(),
            revision,
        }
    }
}

impl Hold {
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Like [`Store::range`], at a committed position instead of the revision of the request.
    pub fn range(
        &self,
        request: &RangeRequest,
        at: Position,
        memory: &dyn ReadMemory,
    ) -> Result<RangeResult, Error> {
        range::range(&self.reader(at, memory), request)
    }

    /// Like [`Hold::range`]. The result has its own hold if it needs one.
    pub fn list(
        &self,
        request: &RangeRequest,
        at: Position,
        format: ListFormat,
        memory: &dyn ReadMemory,
    ) -> Result<Listing, Error> {
        self.store
            .list_with(&self.reader(at, memory), request, format)
    }

    pub(super) fn reader<'a>(&'a self, at: Position, memory: &'a dyn ReadMemory) -> Reader<'a> {
        Reader {
            held: Some(at.0),
            memory,
            ..self.store.reader()
        }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.store.inner().compactor.release(self.revision);
    }
}
