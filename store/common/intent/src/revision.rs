//! The revision at which a restored cluster starts.
//!
//! Clients remember revisions of the lost cluster, and of clusters that were restored from the same
//! backup before. Nobody knows the highest of them. But no cluster makes a million revisions a second.
//! So a cluster that starts at the number of microseconds since a fixed day stays below that number,
//! and a later restore starts above all that it has issued.

use std::time::{Duration, SystemTime};

/// 2026-01-01. A late day keeps revisions exact in JavaScript for centuries.
const FIRST_DAY: Duration = Duration::from_secs(1_767_225_600);
/// Applies if the clock is wrong.
const RAISE_MIN: i64 = 1_000_000_000;

/// The revision that stands for this time. 0 before 2026.
pub fn revision_of_clock(now: SystemTime) -> i64 {
    let since = now.duration_since(SystemTime::UNIX_EPOCH + FIRST_DAY);
    i64::try_from(since.unwrap_or_default().as_micros()).unwrap_or(i64::MAX)
}

/// `highest` is the highest revision that is known to have been issued.
pub fn revision_after_restore(highest: i64, now: SystemTime) -> i64 {
    let clock = revision_of_clock(now);
    if highest < clock {
        clock
    } else {
        highest.saturating_add(clock.max(RAISE_MIN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + FIRST_DAY + Duration::from_secs(30_000_000 + seconds)
    }

    #[test]
    fn a_second_restore_of_one_backup_starts_above_the_writes_of_the_first() {
        for backup in [1, 5_000_000_000, 1 << 60] {
            let first = revision_after_restore(backup, at(0));
            let issued = first + 60 * 500_000;
            assert!(first > backup);
            assert!(revision_after_restore(backup, at(60)) > issued, "{backup}");
        }
    }

    #[test]
    fn an_old_backup_starts_above_a_cluster_that_was_restored_twice() {
        let first = revision_after_restore(100, at(0));
        let second = revision_after_restore(first + 1000, at(60));
        assert!(revision_after_restore(100, at(120)) > second + 1000);
    }

    #[test]
    fn a_clock_in_the_past_still_raises_the_revision() {
        assert_eq!(
            revision_after_restore(7, SystemTime::UNIX_EPOCH),
            1_000_000_007
        );
    }
}
