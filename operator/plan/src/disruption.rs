//! The PodDisruptionBudget. It keeps a quorum available, both for the current and for the planned number of members.
//!
//! A drain can evict a pod between the operator's observation and its step. Only the API server sees both requests, so the
//! operator also evicts the pods that it replaces.

use mainstay_operator_api::pod_template::DisruptionBudgetSpec;

use crate::fault::{Fault, planted};
use crate::observed::{Observed, Pod};
use crate::record::{MemberPhase, Record};
use crate::step::Step;
use crate::view::{ClusterView, quorum_size};

/// `minAvailable` of the PodDisruptionBudget. `None` if the spec disables the budget. Also `None` for a cluster with one member:
/// with a budget, the node of that member could never be drained.
pub fn min_available(spec: &DisruptionBudgetSpec, record: &Record) -> Option<u32> {
    pods_to_keep(record).filter(|_| spec.enabled)
}

fn pods_to_keep(record: &Record) -> Option<u32> {
    use MemberPhase::{Bootstrapping, Leaving, Removed, Replacing, Voter};
    let count = |phases: &[MemberPhase]| {
        let members = record.members.values();
        members
            .filter(|member| phases.contains(&member.phase))
            .count()
    };
    let staying = count(&[Voter, Bootstrapping]);
    let members = (staying + count(&[Leaving, Replacing])).max(record.target as usize);
    // The pod of a member that is being removed can be ready, but the quorum must not depend on it.
    let without_leaving = quorum_size(staying) + count(&[Leaving, Replacing, Removed]);
    // A drained member may need a new volume. Without a spare member, the next drain would begin as soon as one replacement
    // ends, and a cluster of five would have a bare quorum during the whole upgrade of its nodes.
    let spare = usize::from(!record.drained.is_empty() && quorum_size(members) + 1 < members);
    let needed = u32::try_from((quorum_size(members) + spare).max(without_leaving)).ok()?;
    (members > 1).then_some(needed)
}

/// The step that stops the pod of a voter. If the budget has no room even while this pod runs, as in a cluster of two,
/// nobody can evict a pod. Then the operator deletes it.
pub(crate) fn stop_voter(view: &ClusterView<'_>, ordinal: u32, pod: &Pod) -> Step {
    let others = view.observed.pods.iter();
    let ready = others.filter(|(other, pod)| **other != ordinal && pod.ready && !pod.deleting);
    let needed = view.record().and_then(pods_to_keep);
    let has_room = needed.is_some_and(|needed| ready.count() >= needed as usize);
    let uid = pod.uid.clone();
    match has_room && !planted(Fault::IgnoreBudget) {
        true => Step::EvictPod { ordinal, uid },
        false => Step::DeletePod {
            ordinal,
            uid,
            force: false,
        },
    }
}

/// Whether a drain may evict pods that are not ready, although the cluster has no quorum. This is so if too many pods crash:
/// then the budget protects no service, and would block drains until a person has corrected the spec.
pub fn may_evict_unready(observed: &Observed) -> bool {
    let view = ClusterView::new(observed);
    let pods = &observed.pods;
    let working = pods
        .keys()
        .filter(|ordinal| !view.is_crashing(**ordinal))
        .count();
    // Kubernetes deletes such a claim with its data when the pod stops.
    let has_deleted_claim = observed.volumes.values().any(|volume| volume.deleting);
    let is_recovering = view
        .record()
        .is_some_and(|record| record.recovery.is_some());
    let crashes = working < pods.len() && working < quorum_size(pods.len());
    crashes && !pods.values().any(|pod| pod.ready) && !has_deleted_claim && !is_recovering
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
    fn the_pod_of_a_member_that_is_being_removed_does_not_count() {
        for phase in [
            MemberPhase::Leaving,
            MemberPhase::Replacing,
            MemberPhase::Removed,
        ] {
            for (voters, expected) in [(3, 3), (4, 3), (5, 4)] {
                let mut record = record(voters, 3);
                record.members.get_mut(&(voters - 1)).unwrap().phase = phase;
                assert_eq!(pods_to_keep(&record), Some(expected), "{phase:?} {voters}");
            }
        }
    }

    #[test]
    fn the_spec_can_disable_the_budget() {
        let spec = DisruptionBudgetSpec { enabled: false };
        assert_eq!(min_available(&spec, &record(3, 3)), None);
    }
}
