//! A change is in progress until its last pod is ready. Until then, a member that is only starting is no problem.

use std::time::Duration;

use mainstay_operator_api::condition::{ConditionType, Reason};
use mainstay_operator_api::status::Phase;

use crate::decision::{Activity, Decision, activity};
use crate::observed::Pod;
use crate::view::{ClusterView, STALL_TIMEOUT};
use crate::{catch_up, quorum, stranded};

/// The scheduler refuses a new pod for some seconds, until its volume is bound.
pub const SCHEDULING_TIME: Duration = Duration::from_secs(20);
/// For this time after a pod was created, an election or DNS can keep the other members from answering the operator.
const SETTLING_TIME: Duration = Duration::from_secs(60);

/// The changes that stop or start pods.
const CHANGES: &[(Reason, Phase)] = &[
    (Reason::Bootstrapping, Phase::Bootstrapping),
    (Reason::Restoring, Phase::Restoring),
    (Reason::ScalingUp, Phase::ScalingUp),
    (Reason::ScalingDown, Phase::ScalingDown),
    (Reason::RollingOut, Phase::Upgrading),
    (Reason::Rotating, Phase::Rotating),
    (Reason::Waking, Phase::Waking),
];

/// The reasons for which rules wait while members do not serve.
const WAITS: &[Reason] = &[
    Reason::PodsDown,
    Reason::StateUnknown,
    Reason::WaitingForMembers,
];

/// If the rules have nothing to do, or only wait for members that are starting, the status goes on showing the change.
pub(crate) fn continue_change(
    view: &ClusterView<'_>,
    decision: Option<Decision>,
) -> Option<Decision> {
    let only_waits = decision.as_ref().is_none_or(|decision| {
        let activity = decision.activity.as_ref();
        decision.step.is_none() && activity.is_some_and(|it| WAITS.contains(&it.reason))
    });
    match awaited_change(view) {
        Some(change) if only_waits => change.wait(),
        _ => decision,
    }
}

/// The change in the last status, if voters do not serve, and the only reason is that their pods are starting.
pub(crate) fn awaited_change(view: &ClusterView<'_>) -> Option<Activity> {
    view.record().filter(|record| !record.hibernated)?;
    let mut conditions = view.observed.status.as_ref()?.conditions.iter();
    let last = conditions.find(|it| it.type_ == ConditionType::Reconciling.to_string())?;
    let is_last = |reason: Reason| last.status == "True" && last.reason == reason.to_string();
    let (reason, phase) = CHANGES.iter().find(|(reason, _)| is_last(*reason))?;
    let mut absent = quorum::voters(view);
    absent.retain(|ordinal| !view.member_at(*ordinal).is_some_and(|it| view.serves(it)));
    if view.confirmed_members().is_none() && absent.is_empty() {
        absent = quorum::voters(view);
    }
    let name = view.observed.cluster.member(*absent.first()?);
    let all_start = absent.iter().all(|ordinal| is_starting(view, *ordinal));
    all_start.then(|| activity(*phase, *reason, format!("waiting for the pod of {name}")))
}

pub(crate) fn is_starting(view: &ClusterView<'_>, ordinal: u32) -> bool {
    if quorum::is_data_gone(view, ordinal) {
        return false;
    }
    let Some(pod) = view.pod(ordinal) else {
        return true;
    };
    let is_younger = |pod: &Pod, age| pod.created.is_some_and(|at| view.time_since(at) <= age);
    if pod.node_gone || pod.silent_node.is_some() || stranded::is_slow_to_mount(view, pod) {
        return false;
    }
    if pod.deleting {
        let since = pod.unready_since;
        return stranded::find(view, ordinal).is_none()
            && since.is_none_or(|since| view.time_since(since) <= STALL_TIMEOUT);
    }
    if pod.ready {
        let mut pods = view.observed.pods.values();
        return pods.any(|pod| pod.deleting || is_younger(pod, SETTLING_TIME));
    }
    match pod.waiting.as_deref() {
        _ if pod.restarts > 0 || pod.has_failed => false,
        None | Some("ContainerCreating" | "PodInitializing") => pod
            .created
            .is_some_and(|created| !catch_up::is_stalled(view, ordinal, created)),
        Some(_) => pod.is_unschedulable() && is_younger(pod, SCHEDULING_TIME),
    }
}
