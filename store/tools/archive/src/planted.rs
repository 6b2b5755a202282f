//! Faults that the model test must find, one for each rule in `docs/internals/formats.md#the-format-of-an-archive`. Only tests can plant them.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    TimelineGrowsWithoutProof,
    OlderStoreCountsAsExact,
    DeletedStoreStays,
    SegmentIsOverwritten,
    BaseIsNotReadBack,
    UnknownUsersAreUnchanged,
    PlaceIsNotProved,
    OverlapIsNotMarked,
}

#[cfg(test)]
thread_local! {
    pub static PLANTED: std::cell::Cell<Option<Fault>> = const { std::cell::Cell::new(None) };
}

impl Fault {
    pub fn is_planted(self) -> bool {
        #[cfg(test)]
        return PLANTED.get() == Some(self);
        #[cfg(not(test))]
        false
    }
}
