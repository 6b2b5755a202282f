//! The compactions of a store, or of all stores of a database, whose records are not removed yet.

use parking_lot::Mutex;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RemovalBacklog {
    pub compactions: u64,
    /// The logical bytes that these compactions have freed.
    pub bytes: u64,
}

#[derive(Default)]
pub(crate) struct SharedBacklog(Mutex<RemovalBacklog>);

impl SharedBacklog {
    pub fn get(&self) -> RemovalBacklog {
        *self.0.lock()
    }

    pub fn add(&self, compactions: u64, bytes: u64) {
        let mut backlog = self.0.lock();
        backlog.compactions += compactions;
        backlog.bytes += bytes;
    }

    pub fn remove_compaction(&self, bytes: u64) {
        let mut backlog = self.0.lock();
        backlog.compactions -= 1;
        backlog.bytes -= bytes;
    }
}
