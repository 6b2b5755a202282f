//! How many members must stay available while nodes are drained: a quorum, both for the current and for the planned number of
//! members.

use mainstay_operator_api::pod_template::DisruptionBudgetSpec;

use crate::record::{MemberPhase, Record};
use crate::view::quorum_size;

/// `minAvailable` of the PodDisruptionBudget. `None` if the spec disables the budget. Also `None` for a cluster with one member:
/// with a budget, the node of that member could never be drained.
pub fn min_available(spec: &DisruptionBudgetSpec, record: &Record) -> Option<u32> {
    if !spec.enabled {
        return None;
    }
    let voters = record.members.values().filter(|member| {
        matches!(
            member.phase,
            MemberPhase::Voter
                | MemberPhase::Bootstrapping
                | MemberPhase::Leaving
                | MemberPhase::Replacing
        )
    });
    let members = voters.count().max(record.target as usize);
    let quorum = u32::try_from(quorum_size(members)).ok()?;
    (members > 1).then_some(quorum)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{MemberRecord, Origin};

    fn record(voters: u32, target: u32) -> Record {
        let voter = MemberRecord {
            incarnation: 1,
            origin: Origin::Bootstrap,
            is_replacement: false,
            phase: MemberPhase::Voter,
            since: jiff::Timestamp::UNIX_EPOCH,
            former_pod: None,
            member_id: None,
            volume_uid: None,
        };
        Record {
            members: (0..voters)
                .map(|ordinal| (ordinal, voter.clone()))
                .collect(),
            target,
            ..Record::default()
        }
    }

    #[test]
    fn a_drain_leaves_a_quorum_of_current_and_planned_members() {
        let minimum = |voters, target| {
            let spec = DisruptionBudgetSpec { enabled: true };
            min_available(&spec, &record(voters, target))
        };
        assert_eq!(minimum(1, 1), None);
        assert_eq!(minimum(2, 2), Some(2));
        assert_eq!(minimum(3, 3), Some(2));
        assert_eq!(minimum(3, 5), Some(3));
        assert_eq!(minimum(5, 3), Some(3));
    }

    #[test]
    fn the_spec_can_disable_the_budget() {
        let spec = DisruptionBudgetSpec { enabled: false };
        assert_eq!(min_available(&spec, &record(3, 3)), None);
    }
}
