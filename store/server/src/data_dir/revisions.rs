//! The revisions at which a restored cluster continues.

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use mainstay_intent::{revision_after_restore, revision_of_clock};

use crate::progress;

/// A revision that is ahead of the clock by at most this time comes from another machine's clock.
const SKEW_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Revisions {
    Kept,
    /// Above all that the old cluster can have used, and at least `bump` above the backup. Everything earlier is compacted.
    Raised {
        bump: u64,
    },
}

impl Revisions {
    pub fn bump(self) -> u64 {
        match self {
            Revisions::Kept => 0,
            Revisions::Raised { bump } => bump,
        }
    }
}

/// A revision that is above `saved + bump`, and above that of any earlier restore of the same backup with the same bump.
///
/// A later restore of another backup knows only the clock. So this waits for a clock that is slightly behind, instead of
/// getting ahead of it.
pub fn unused_revision(saved: i64, bump: u64) -> Result<i64> {
    let (asked, clock) = (
        saved.saturating_add_unsigned(bump),
        revision_of_clock(SystemTime::now()),
    );
    ensure!(
        clock > 0,
        "the clock of this machine is before 2026, so it gives no unused revision; set the clock"
    );
    if let Ok(lead) = u64::try_from(asked - clock).map(Duration::from_micros)
        && lead <= SKEW_MAX
    {
        let _step = progress::step("waiting until the clock has passed the revision");
        std::thread::sleep(lead + Duration::from_micros(1));
    }
    let unused = revision_after_restore(saved, SystemTime::now());
    Ok(match unused > asked {
        true => unused,
        false => unused.saturating_add_unsigned(bump),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clock() -> i64 {
        revision_of_clock(SystemTime::now())
    }

    #[test]
    fn a_slightly_slow_clock_is_not_overtaken() {
        let ahead = clock() + 20_000;
        for (saved, bump) in [(ahead, 0), (2, ahead.unsigned_abs() + 20_000), (2, 0)] {
            let unused = unused_revision(saved, bump).unwrap();
            assert!(saved.saturating_add_unsigned(bump) < unused && unused <= clock());
        }
    }

    #[test]
    fn a_second_restore_with_the_same_bump_is_above_the_first() {
        for (saved, bump) in [
            (clock() - 1, 1_000_000_000),
            (2, 1 << 60),
            (1 << 60, 1 << 60),
        ] {
            let first = unused_revision(saved, bump).unwrap();
            let then = clock();
            while clock() == then {}
            assert!(first > saved.saturating_add_unsigned(bump));
            assert!(unused_revision(saved, bump).unwrap() > first);
        }
    }
}
