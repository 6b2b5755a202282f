//! The encodings in the messages of the service `Archive`, which the member and the archiver share.

use crate::admin::{StoreCursor, Users};

impl StoreCursor {
    /// The state of a store before its first change.
    pub fn of_new_store(id: u64) -> StoreCursor {
        StoreCursor {
            id,
            revision: 1,
            users_version: Users::version(1, false),
            ..StoreCursor::default()
        }
    }
}

impl Users {
    /// The auth revision in a [version](Users::version).
    pub fn revision_of(version: u64) -> u64 {
        version >> 1
    }

    /// The auth revision alone would miss `auth enable`. Disabling raises it, so the version never falls.
    pub fn version(revision: u64, enabled: bool) -> u64 {
        revision.saturating_mul(2) | u64::from(enabled)
    }
}
