//! Of two sides that a forced start has separated, only one serves: the one that was forced last.
//!
//! Both sides have the same ids and marks, and either may have replaced all its members since. So each connection compares the
//! last [recovery](mainstay_apply::Recovery) in the two logs, and the member with the earlier one stops.

use std::io;
use std::path::Path;

use mainstay_apply::RemovedBy;
use mainstay_ids::MemberId;
use mainstay_proto::peer;

use super::{FirstData, State, marks_fit};
use crate::process::removal::Removal;
use crate::process::small_file;

/// Has the revision of the recovery that has stopped this member. A forced start must rise above it.
const FILE: &str = "superseded-by";

/// How the other side of a connection stands to this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// No recovery is known to separate the two.
    Equal,
    OtherIsSuperseded,
    OwnIsSuperseded,
}

#[derive(Debug, Default)]
pub struct Recoveries {
    own_id: MemberId,
    removal: Removal,
    pub superseded_by: Option<i64>,
}

impl Recoveries {
    pub fn load(dir: &Path) -> io::Result<Recoveries> {
        Ok(Recoveries {
            superseded_by: small_file::number(&dir.join(FILE))?.map(u64::cast_signed),
            ..Recoveries::default()
        })
    }

    pub fn open(&mut self, own_id: MemberId, removal: Removal) {
        (self.own_id, self.removal) = (own_id, removal);
    }
}

impl State {
    pub(super) fn last_recovery(&self) -> Option<i64> {
        self.applied
            .as_ref()?
            .last_recovery_before(self.recoveries.own_id)
    }
}

impl FirstData {
    /// The revision of the last recovery in the store, or 0.
    pub(crate) fn last_recovery(&self) -> i64 {
        self.0.lock().last_recovery().unwrap_or(0)
    }

    /// The revision of a later recovery that this member has learned of.
    pub(crate) fn superseded_by(&self) -> Option<i64> {
        let state = self.0.lock();
        let revision = state.recoveries.superseded_by;
        revision.filter(|_| revision > state.last_recovery())
    }

    /// Stops this member if the other side knows a later recovery.
    pub(super) fn compare_recoveries(
        &self,
        own: &peer::FirstData,
        other: &peer::FirstData,
    ) -> Standing {
        let standing = standing(own, other);
        let latest = other.recovery.max(other.superseded_by);
        let mut state = self.0.lock();
        if standing == Standing::OwnIsSuperseded
            && latest > own.recovery.max(state.recoveries.superseded_by)
        {
            state.recoveries.superseded_by = latest;
            let save = |dir: &Path| {
                small_file::set_number(&dir.join(FILE), latest.map(i64::cast_unsigned))
            };
            if let Some(Err(error)) = state.dir.as_deref().map(save) {
                tracing::warn!(%error, "cannot record the forced start of another member");
            }
            state.recoveries.removal.record(RemovedBy::Force);
        }
        standing
    }
}

/// A restored cluster, a copy and a second founding can have the same ids too, but no recovery concerns them.
fn standing(own: &peer::FirstData, other: &peer::FirstData) -> Standing {
    let shares_founding = own
        .founding_marks
        .iter()
        .any(|it| other.founding_marks.contains(it));
    if !shares_founding || !marks_fit(own.mark, other.mark) || own.recovery.is_none() {
        return Standing::Equal;
    }
    let latest = other
        .recovery
        .max(other.superseded_by)
        .max(own.superseded_by);
    if latest > own.recovery {
        Standing::OwnIsSuperseded
    } else if other.recovery.is_some() && other.recovery < own.recovery {
        Standing::OtherIsSuperseded
    } else {
        Standing::Equal
    }
}

#[cfg(test)]
mod tests {
    use super::Standing::*;
    use super::*;

    fn side(recovery: Option<i64>, superseded_by: Option<i64>) -> peer::FirstData {
        peer::FirstData {
            mark: Some(0),
            founding_marks: vec![7],
            recovery,
            superseded_by,
            ..Default::default()
        }
    }

    #[test]
    fn the_later_recovery_wins() {
        let (old, new) = (side(Some(0), None), side(Some(5), None));
        let (stopped, revived) = (side(Some(0), Some(5)), side(Some(9), Some(5)));
        let joiner = side(None, None);
        for (own, other, expected) in [
            (&old, &old, Equal),
            (&old, &new, OwnIsSuperseded),
            (&new, &old, OtherIsSuperseded),
            (&old, &stopped, OwnIsSuperseded),
            (&stopped, &old, OwnIsSuperseded),
            (&new, &stopped, OtherIsSuperseded),
            (&new, &revived, OwnIsSuperseded),
            (&revived, &new, OtherIsSuperseded),
            (&new, &joiner, Equal),
            (&joiner, &new, Equal),
        ] {
            assert_eq!(standing(own, other), expected, "{own:?} meets {other:?}");
        }
    }

    #[test]
    fn a_recovery_stops_no_other_history() {
        let new = side(Some(5), None);
        for (mark, founding_marks) in [(Some(0), vec![8]), (Some(0), vec![]), (Some(3), vec![7])] {
            let other = peer::FirstData {
                mark,
                founding_marks,
                ..side(Some(0), None)
            };
            assert_eq!(
                (standing(&other, &new), standing(&new, &other)),
                (Equal, Equal)
            );
        }
    }
}
