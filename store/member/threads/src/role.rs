//! Each thread knows its role, so that tests can check what runs on it.

use std::cell::Cell;

use crate::sync::thread_local;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Client,
    Consensus,
    Other,
}

thread_local! {
    static ROLE: Cell<Role> = const { Cell::new(Role::Other) };
}

impl Role {
    /// The role of the calling thread.
    pub fn current() -> Role {
        ROLE.with(Cell::get)
    }

    pub fn assign_to_this_thread(self) {
        ROLE.with(|role| role.set(self));
    }
}

/// Call this at the start of work whose duration depends on clients. On the consensus thread, such
/// work would delay heartbeats.
///
/// # Panics
/// On the consensus thread, in builds with debug assertions. All test suites use such builds.
#[track_caller]
pub fn assert_not_consensus_thread(work: &str) {
    debug_assert!(
        Role::current() != Role::Consensus,
        "{work} must not run on the consensus thread"
    );
}
