//! Decides what a member does, from the intent and the data that the member already has.

use std::cmp::Ordering::{Equal, Greater, Less};

use mainstay_ids::ClusterId;

use crate::reason::{self, Cause, Reason};
use crate::{Intent, Mode};

/// What the process must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Report this reason, and do not run.
    Wait(Reason),
    FormCluster,
    /// Restore the snapshot into the empty directory, then decide again.
    Restore,
    Join,
    /// Start with the existing data.
    Start,
    ForceNew,
    /// Move the old data to another directory, then join.
    StartOver,
}

/// Describes the data in the data directory.
#[derive(Clone, Copy, Debug)]
pub struct SavedData {
    pub cluster_id: ClusterId,
    pub incarnation: u64,
    /// Whether the member was removed from its cluster.
    pub removed: bool,
}

impl Intent {
    /// Decides what to do. `saved` is `None` if the directory is empty.
    pub fn decide(&self, saved: Option<SavedData>) -> Decision {
        match (self.mode, saved) {
            (Mode::Hold, _) => Decision::Wait(Cause::Held.with_text(reason::HELD)),
            (_, Some(saved)) => self.decide_with_data(saved),
            (Mode::Bootstrap, None) => Decision::FormCluster,
            (Mode::Restore, None) => Decision::Restore,
            (Mode::Join, None) => Decision::Join,
            (Mode::ForceNew, None) => Decision::Wait(
                "the mode of the intent is forceNew, but there is no data"
                    .to_owned()
                    .into(),
            ),
        }
    }

    /// Decides what to do with data of this incarnation that cannot be used. `reason` says why.
    pub fn decide_after_loss(&self, incarnation: u64, reason: Reason) -> Decision {
        match self.mode {
            Mode::Hold => Decision::Wait(Cause::Held.with_text(reason::HELD)),
            Mode::Join if self.incarnation > incarnation => Decision::StartOver,
            _ => Decision::Wait(reason),
        }
    }

    fn decide_with_data(&self, saved: SavedData) -> Decision {
        let (in_intent, in_data) = (self.incarnation, saved.incarnation);
        let mismatch = self.cluster_mismatch(saved.cluster_id);
        // The first row that matches decides.
        let reason = match (in_intent.cmp(&in_data), self.mode, mismatch) {
            (Less, _, _) => format!(
                "the intent has incarnation {in_intent}, but the data has incarnation {in_data}"
            ),
            (Greater, Mode::Join, _) => return Decision::StartOver,
            (_, _, Some(mismatch)) => mismatch,
            _ if saved.removed => return Decision::Wait(Cause::Removed.with_text(format!(
                "{}; to start over, write an intent with mode join and an incarnation above {in_data}",
                reason::REMOVED
            ))),
            (Equal, _, _) => return Decision::Start,
            (Greater, Mode::ForceNew, _) => return Decision::ForceNew,
            (Greater, _, _) => format!(
                "the intent is to form a new cluster, but there is data of incarnation {in_data}"
            ),
        };
        Decision::Wait(reason.into())
    }

    /// Returns an error message if the intent has a cluster id that differs from the given one.
    pub fn cluster_mismatch(&self, id: ClusterId) -> Option<String> {
        let intended_id = self.cluster_id?;
        (intended_id != id).then(|| {
            format!("the intent is for cluster {intended_id}, but the actual cluster is {id}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decide(mode: Mode, incarnation: u64, saved: Option<SavedData>) -> Decision {
        let intent = Intent {
            mode,
            cluster_id: Some(ClusterId(7)),
            incarnation,
            ..Intent::default()
        };
        intent.decide(saved)
    }

    fn saved(cluster_id: ClusterId, removed: bool) -> Option<SavedData> {
        Some(SavedData {
            cluster_id,
            incarnation: 2,
            removed,
        })
    }

    #[test]
    fn a_member_without_data_follows_the_intent() {
        let without_data = |mode| decide(mode, 1, None);
        assert_eq!(without_data(Mode::Bootstrap), Decision::FormCluster);
        assert_eq!(without_data(Mode::Restore), Decision::Restore);
        assert_eq!(without_data(Mode::Join), Decision::Join);
        assert!(matches!(without_data(Mode::ForceNew), Decision::Wait(_)));
    }

    #[test]
    fn a_held_member_does_not_start_with_or_without_data() {
        let held = Decision::Wait(Cause::Held.with_text(reason::HELD));
        assert_eq!(decide(Mode::Hold, 1, None), held);
        assert_eq!(decide(Mode::Hold, 2, saved(ClusterId(7), false)), held);
    }

    #[test]
    fn data_is_used_only_if_the_intent_matches_it() {
        let with_data = |mode, incarnation| decide(mode, incarnation, saved(ClusterId(7), false));
        assert_eq!(with_data(Mode::Join, 2), Decision::Start);
        assert_eq!(with_data(Mode::Bootstrap, 2), Decision::Start);
        // A member that was restored is not restored again.
        assert_eq!(with_data(Mode::Restore, 2), Decision::Start);
        assert_eq!(with_data(Mode::ForceNew, 2), Decision::Start);
        assert_eq!(with_data(Mode::ForceNew, 3), Decision::ForceNew);
        assert_eq!(with_data(Mode::Join, 3), Decision::StartOver);
        for (mode, incarnation) in [(Mode::Bootstrap, 3), (Mode::Restore, 3), (Mode::Join, 1)] {
            assert!(matches!(with_data(mode, incarnation), Decision::Wait(_)));
        }
        let foreign = decide(Mode::Join, 2, saved(ClusterId(8), false));
        let reason = "the intent is for cluster 7, but the actual cluster is 8";
        assert_eq!(foreign, Decision::Wait(reason.to_owned().into()));
    }

    #[test]
    fn a_removed_member_starts_over_with_the_next_incarnation() {
        let after_removal =
            |incarnation| decide(Mode::Join, incarnation, saved(ClusterId(7), true));
        assert!(matches!(after_removal(2), Decision::Wait(_)));
        assert_eq!(after_removal(3), Decision::StartOver);
    }
}
