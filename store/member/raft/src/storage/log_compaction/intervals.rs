//! How often the log is checked. A log that does not grow needs few checks, and each one wakes other threads.

use std::time::Duration;

use tokio::time::Instant;

use crate::health::Room;

/// Several checks after the last entry remove what can be removed.
const REST_AFTER: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Intervals {
    /// Between two looks at the size of the log.
    pub size: Duration,
    /// Between two attempts to remove entries, unless the log is too large.
    pub removal: Duration,
}

/// A fast disk writes a segment between two looks at the size.
pub const BUSY: Intervals = Intervals {
    size: Duration::from_millis(100),
    removal: Duration::from_secs(1),
};
const AT_REST: Intervals = Intervals {
    size: Duration::from_millis(250),
    removal: Duration::from_secs(5),
};

pub struct Activity {
    applied: u64,
    changed_at: Instant,
}

impl Activity {
    pub fn new() -> Activity {
        Activity {
            applied: 0,
            changed_at: Instant::now(),
        }
    }

    pub fn intervals(&mut self, applied: u64, room: Room, is_flush_due: bool) -> Intervals {
        if std::mem::replace(&mut self.applied, applied) != applied {
            self.changed_at = Instant::now();
        }
        match self.changed_at.elapsed() >= REST_AFTER && room == Room::Plenty && !is_flush_due {
            true => AT_REST,
            false => BUSY,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_entry_a_full_volume_or_a_due_flush_ends_the_rest() {
        let mut activity = Activity::new();
        assert_eq!(activity.intervals(7, Room::Plenty, false), BUSY);
        tokio::time::advance(REST_AFTER).await;
        assert_eq!(activity.intervals(7, Room::Plenty, false), AT_REST);
        assert_eq!(activity.intervals(7, Room::OnlyReserve, false), BUSY);
        assert_eq!(activity.intervals(7, Room::Plenty, true), BUSY);
        assert_eq!(activity.intervals(8, Room::Plenty, false), BUSY);
    }
}
