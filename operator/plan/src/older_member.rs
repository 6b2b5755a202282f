//! A new member that cannot work with the others, because they run a release that is too old.
//!
//! Versions alone do not show this, because two builds can report the same version. The member itself is healthy, so the
//! operator neither replaces it nor changes other members. A person chooses between a hibernation and the former version.

use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;

use crate::decision::{Decision, activity};
use crate::view::ClusterView;

/// Whether the member in this pod reports that it has met a member that is too old.
pub(crate) fn is_reported_by(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let probe = view.observed.probes.get(&ordinal);
    let pod = view.pod(ordinal).filter(|pod| !pod.deleting);
    pod.zip(probe)
        .is_some_and(|(pod, probe)| pod.uid == probe.pod_uid && probe.has_met_older_member())
}

/// The message of the first member that reports it, and the next step.
pub(crate) fn message(view: &ClusterView<'_>) -> Option<String> {
    let mut probes = view.observed.probes.iter();
    let (ordinal, probe) = probes.find(|(ordinal, _)| is_reported_by(view, **ordinal))?;
    Some(format!(
        "{} says: {}. The operator replaces no other pod. To finish the upgrade, set spec.hibernated to true, wait for the \
         phase Hibernated, and set it to false. To cancel the upgrade, set spec.version and spec.image back",
        view.observed.cluster.member(*ordinal),
        probe.reason.as_deref()?
    ))
}

/// Waits for a person, so no rule with a lower priority runs.
pub(crate) fn stall(view: &ClusterView<'_>) -> Option<Decision> {
    activity(Phase::Upgrading, Reason::OlderMember, message(view)?)
        .stalled(Reason::OlderMember)
        .wait()
}
