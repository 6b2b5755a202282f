//! The two-part revision of a record.

/// Main revision of a mutation, and the position of one write in it. Sorts in the order in which
/// records are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(crate) struct Revision {
    pub main: i64,
    pub sub: u32,
}

/// Revision of an empty store. The first write gets the revision 2, as in etcd.
pub(crate) const EMPTY_STORE: i64 = 1;

/// Compact revision of a store that was never compacted, as in etcd.
pub(crate) const NEVER_COMPACTED: i64 = -1;

impl Revision {
    pub fn new(main: i64, sub: u32) -> Revision {
        Revision { main, sub }
    }

    pub fn next(self) -> Revision {
        let sub = self.sub.checked_add(1);
        sub.map_or(Revision::new(self.main + 1, 0), |sub| {
            Revision::new(self.main, sub)
        })
    }

    /// The highest possible `Revision` with this main revision.
    pub fn last_of(main: i64) -> Revision {
        Revision {
            main,
            sub: u32::MAX,
        }
    }
}
