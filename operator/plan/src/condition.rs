//! The conditions of a cluster. What the operator cannot check is `Unknown`, never `True`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use mainstay_operator_api::condition::{ConditionType, Reason};
use mainstay_operator_api::status::Phase;
use mainstay_operator_api::tls::TlsSource;

use crate::alarm;
use crate::auth;
use crate::certificate::{self, DAY};
use crate::colocation;
use crate::decision::{Activity, Decision};
use crate::external_certificates;
use crate::finding::Finding;
use crate::objects;
use crate::observed::{Leaf, MemberView};
use crate::progress;
use crate::quorum::Quorum;
use crate::restore;
use crate::rollout;
use crate::rotation;
use crate::standby;
use crate::status::{first_expiry, generation};
use crate::view::ClusterView;
use crate::volume;

struct ConditionState {
    status: &'static str,
    reason: Reason,
    message: String,
}

fn state(status: &'static str, reason: Reason, message: impl Into<String>) -> ConditionState {
    ConditionState {
        status,
        reason,
        message: message.into(),
    }
}

pub(crate) fn all(
    view: &ClusterView<'_>,
    decision: Option<&Decision>,
    findings: &[Finding],
    quorum: &Quorum,
) -> Vec<Condition> {
    let activity = decision.and_then(|decision| decision.activity.as_ref());
    let available = available(view, activity, quorum);
    let reconciling = reconciling(view, decision, findings);
    let stalled = stalled(activity, findings);
    let degraded = degraded(view, activity, findings, quorum);
    let tls = tls(view);
    let quorum_lost = quorum_lost(quorum);
    let ready = ready(view, decision, &[&available, &degraded, &tls]);
    let mut rows = vec![
        (ConditionType::Available, available),
        (ConditionType::Reconciling, reconciling),
        (ConditionType::Stalled, stalled),
        (ConditionType::Degraded, degraded),
        (ConditionType::TlsReady, tls),
        (ConditionType::QuorumLost, quorum_lost),
        (ConditionType::Ready, ready),
    ];
    let generation = generation(view, decision);
    let standby = standby::condition(view);
    rows.extend(
        standby.map(|(status, reason, message)| {
            (ConditionType::Standby, state(status, reason, message))
        }),
    );
    rows.extend(alarm::warning(view).map(|message| {
        (
            ConditionType::SpaceLow,
            state("True", Reason::QuotaNear, message),
        )
    }));
    rows.drain(..)
        .map(|(kind, state)| to_condition(view, kind, state, generation))
        .map(|condition| keep_old_condition_if_no_activity(view, decision, condition))
        .chain(colocated(view, generation))
        .collect()
}

/// While a member has no node, for example in a rollout, the condition keeps its last state.
fn colocated(view: &ClusterView<'_>, generation: Option<i64>) -> Option<Condition> {
    let kind = ConditionType::Colocated;
    let ordinals = view.member_records().into_keys();
    let pods = Vec::from_iter(ordinals.map(|ordinal| view.pod(ordinal)));
    // The first members of a new cluster say nothing about the whole.
    let is_complete = u32::try_from(pods.len()) == Ok(view.observed.spec.replicas);
    if let Some((reason, message)) = colocation::of(&pods).filter(|_| is_complete) {
        let status = match reason {
            Reason::Spread => "False",
            _ => "True",
        };
        let state = state(status, reason, message);
        return Some(to_condition(view, kind, state, generation));
    }
    if view.observed.spec.replicas < 2 || view.observed.spec.hibernated {
        return None;
    }
    let mut former = view.observed.status.as_ref()?.conditions.iter();
    let former = former.find(|condition| condition.type_ == kind.to_string())?;
    Some(Condition {
        observed_generation: generation,
        ..former.clone()
    })
}

/// Some steps have no `Activity` to show in the status (see `step_without_status`). During such a step, the new condition
/// could wrongly say that all work is done. Then this function keeps the old condition, so that the cluster does not become
/// ready between two steps.
///
/// Without an activity, the new condition can also wrongly say that the cluster has not been formed yet. This happens if
/// there is no quorum, for example during a recovery. The function keeps the old condition in that case too.
fn keep_old_condition_if_no_activity(
    view: &ClusterView<'_>,
    decision: Option<&Decision>,
    new: Condition,
) -> Condition {
    let has_no_activity = decision.is_some_and(|decision| decision.activity.is_none());
    let says_done = match new.type_.as_str() {
        "Ready" => new.status == "True",
        "Reconciling" | "Stalled" => new.status == "False",
        _ => false,
    };
    let says_not_formed =
        new.reason == Reason::Bootstrapping.to_string() && view.record().is_some();
    let old_status = view.observed.status.as_ref();
    let old_status = old_status.filter(|_| has_no_activity && (says_done || says_not_formed));
    let mut old_conditions = old_status.into_iter().flat_map(|status| &status.conditions);
    let old = old_conditions.find(|condition| condition.type_ == new.type_);
    old.cloned().unwrap_or(new)
}

/// `lastTransitionTime` only changes when the status of the condition changes.
fn to_condition(
    view: &ClusterView<'_>,
    kind: ConditionType,
    state: ConditionState,
    generation: Option<i64>,
) -> Condition {
    let former = view
        .observed
        .status
        .iter()
        .flat_map(|status| &status.conditions);
    let former = former
        .into_iter()
        .find(|condition| condition.type_ == kind.to_string());
    let same = former.filter(|condition| condition.status == state.status);
    let since = match (kind, same) {
        // For `QuorumLost`, the time also changes with the reason: the delay before an automatic recovery is counted from the
        // time at which the reason became `VolumesLost`.
        (ConditionType::QuorumLost, Some(condition))
            if condition.reason != state.reason.to_string() =>
        {
            None
        }
        (_, same) => same.map(|condition| condition.last_transition_time.clone()),
    };
    Condition {
        type_: kind.to_string(),
        status: state.status.to_owned(),
        reason: state.reason.to_string(),
        message: state.message,
        observed_generation: generation,
        last_transition_time: since.unwrap_or(Time(view.now())),
    }
}

fn available(
    view: &ClusterView<'_>,
    activity: Option<&Activity>,
    quorum: &Quorum,
) -> ConditionState {
    match quorum {
        Quorum::Present => state(
            "True",
            Reason::QuorumServes,
            // A member can answer before its pod is ready in Kubernetes. So the cluster can have a quorum although only a
            // minority of the voters is ready.
            format!(
                "the cluster has a quorum, {} of {} voters are ready",
                view.serving_count(),
                view.voters().len()
            ),
        ),
        Quorum::Unknown(why) => state("Unknown", Reason::StateUnknown, why.as_str()),
        Quorum::PodsDown(why) => state("False", Reason::PodsDown, why.as_str()),
        Quorum::VolumesLost(why) => state("False", Reason::VolumesLost, why.as_str()),
        Quorum::NotExpected => match activity {
            Some(activity) => state("False", activity.reason, activity.message.as_str()),
            None => state(
                "False",
                Reason::Bootstrapping,
                "the cluster has not been formed yet",
            ),
        },
    }
}

fn reconciling(
    view: &ClusterView<'_>,
    decision: Option<&Decision>,
    findings: &[Finding],
) -> ConditionState {
    let activity = decision.and_then(|decision| decision.activity.as_ref());
    match activity {
        Some(activity) if is_requested_pause(activity) => {
            state("False", activity.reason, activity.message.as_str())
        }
        Some(activity) => {
            let status = if activity.stalled { "False" } else { "True" };
            state(status, activity.reason, activity.message.as_str())
        }
        None => match volume::resizing_message(view) {
            Some(message) => state("True", Reason::Resizing, message),
            None => match objects::cluster_to_wait_for(view) {
                Some(other_cluster) => {
                    let message = format!(
                        "the new version of the operator requires new pods; the pods of {other_cluster} are replaced first"
                    );
                    state("False", Reason::Reconciled, message)
                }
                None => match rollout::why_postponed(view) {
                    Some(message) => state("False", Reason::WindowClosed, message),
                    None => {
                        let notice =
                            rotation::notice_for_clients(view).or_else(|| restore::notice(view));
                        let idle = match findings {
                            [] => "nothing to do",
                            _ => "waiting until the problem in the condition Degraded ends",
                        };
                        let message = notice.unwrap_or_else(|| idle.to_owned());
                        state("False", Reason::Reconciled, message)
                    }
                },
            },
        },
    }
}

/// Whether the cluster stays in this phase until the spec changes.
fn is_requested_pause(activity: &Activity) -> bool {
    matches!(activity.phase, Phase::Hibernated | Phase::Paused)
}

fn stalled(activity: Option<&Activity>, findings: &[Finding]) -> ConditionState {
    match activity.filter(|activity| activity.stalled) {
        Some(activity) => state("True", activity.reason, activity.message.as_str()),
        None if !findings.is_empty() => state(
            "False",
            Reason::Reconciled,
            "the operator continues, but the condition Degraded reports a problem",
        ),
        None => state(
            "False",
            Reason::Reconciled,
            "no action by a person is needed",
        ),
    }
}

fn degraded(
    view: &ClusterView<'_>,
    activity: Option<&Activity>,
    findings: &[Finding],
    quorum: &Quorum,
) -> ConditionState {
    let mut reasons: Vec<(Reason, &str)> = Vec::new();
    match quorum {
        Quorum::Unknown(why) => return state("Unknown", Reason::StateUnknown, why.as_str()),
        // As in the rollout of a single member.
        Quorum::PodsDown(_) if progress::awaited_change(view).is_some() => {}
        Quorum::PodsDown(why) => {
            // If a member is down because its volume is full, this cause comes first.
            let is_full = |finding: &&Finding| finding.reason == Reason::VolumeFull;
            let full = findings.iter().find(is_full);
            let full = full.filter(|_| volume::is_member_down_without_space(view));
            reasons.extend(full.map(|finding| (finding.reason, finding.message.as_str())));
            reasons.push((Reason::PodsDown, why.as_str()));
        }
        Quorum::VolumesLost(why) => reasons.push((Reason::VolumesLost, why.as_str())),
        Quorum::NotExpected | Quorum::Present => {}
    }
    let stalled = activity.filter(|activity| activity.stalled);
    let findings = findings.iter();
    reasons.extend(findings.map(|finding| (finding.reason, finding.message.as_str())));
    reasons.extend(stalled.map(|activity| (activity.reason, activity.message.as_str())));
    let Some((reason, _)) = reasons.first().copied() else {
        let message = match view.all_serve() {
            true => "all members are healthy",
            false => "no problem is known",
        };
        return state("False", Reason::Reconciled, message);
    };
    let mut messages: Vec<&str> = Vec::new();
    for (_, message) in reasons {
        if !messages.contains(&message) {
            messages.push(message);
        }
    }
    state("True", reason, messages.join("; "))
}

fn tls(view: &ClusterView<'_>) -> ConditionState {
    let leaves: &[Leaf] = match view.observed.spec.tls.source {
        TlsSource::Operator => &Leaf::ALL,
        source => external_certificates::required(source),
    };
    if let Some(missing) = &view.observed.tls.missing {
        return state("False", Reason::SecretMissing, missing.as_str());
    }
    if leaves
        .iter()
        .any(|leaf| !view.observed.tls.leaves.contains_key(leaf))
    {
        return state(
            "False",
            Reason::CertificatesPending,
            "certificates are being issued",
        );
    }
    let Some(expiry) = first_expiry(&view.observed.tls) else {
        return state(
            "False",
            Reason::CertificatesPending,
            "certificates are being issued",
        );
    };
    let date = expiry.strftime("%Y-%m-%d");
    if expiry <= view.now() {
        return state(
            "False",
            Reason::CertificatesExpired,
            format!("a certificate has expired on {date}"),
        );
    }
    if let Some(message) = certificate::why_names_are_missing(view) {
        return state("False", Reason::NamesMissing, message);
    }
    if let Some((days, advice)) = expiry_warning(view)
        && view.time_until(expiry) <= DAY * days
    {
        let message = format!("a certificate expires on {date}: {advice}");
        return state("True", Reason::CertificatesExpiring, message);
    }
    if let Some(message) = certificate::change_of_authority(view) {
        return state("True", Reason::AuthorityChanging, message);
    }
    state(
        "True",
        Reason::CertificatesValid,
        format!("valid until {date}"),
    )
}

/// Returns a number of days, and advice for the user. The condition warns if a certificate expires within that many days.
/// `None` if the operator renews the certificates.
fn expiry_warning(view: &ClusterView<'_>) -> Option<(u32, &'static str)> {
    let spec = &view.observed.spec;
    match spec.tls.source {
        _ if spec.paused => Some((
            spec.tls.renew_before_days,
            "the cluster is paused; to renew the certificate, set paused to false",
        )),
        TlsSource::Operator => None,
        TlsSource::CertManager => Some((
            7,
            "cert-manager has not renewed it; see kubectl describe certificate",
        )),
        TlsSource::Secrets => Some((7, "renew it in its Secret")),
    }
}

fn quorum_lost(quorum: &Quorum) -> ConditionState {
    match quorum {
        Quorum::Present => state("False", Reason::QuorumServes, "the cluster has a quorum"),
        Quorum::NotExpected => state("False", Reason::Reconciled, "no quorum is needed now"),
        Quorum::Unknown(why) => state("Unknown", Reason::StateUnknown, why.as_str()),
        Quorum::PodsDown(why) => state("True", Reason::PodsDown, why.as_str()),
        Quorum::VolumesLost(why) => state("True", Reason::VolumesLost, why.as_str()),
    }
}

/// `True` if the cluster matches its spec and is not degraded. Also `True` for a hibernated or paused cluster, unless it is
/// degraded or a certificate has expired.
fn ready(
    view: &ClusterView<'_>,
    decision: Option<&Decision>,
    others: &[&ConditionState; 3],
) -> ConditionState {
    let [available, degraded, tls] = others;
    let activity = decision.and_then(|decision| decision.activity.as_ref());
    let pause = activity.filter(|activity| is_requested_pause(activity));
    let expired = Reason::CertificatesExpired;
    if let Some(pause) = pause
        && degraded.status == "False"
        && tls.reason != expired
        && !standby::is_standby(view)
    {
        return state("True", pause.reason, pause.message.as_str());
    }
    if matches!(view.observed.members, MemberView::Unknown(_)) && available.status == "Unknown" {
        return state("Unknown", available.reason, available.message.as_str());
    }
    if available.status != "True" {
        return state("False", available.reason, available.message.as_str());
    }
    if degraded.status != "False" {
        return state("False", degraded.reason, degraded.message.as_str());
    }
    if tls.status != "True" {
        return state("False", tls.reason, tls.message.as_str());
    }
    if let Some(message) = auth::pending(view) {
        if standby::is_standby(view) {
            let message = format!("{message}: spec.auth waits until the standby opens");
            return state("False", Reason::Standby, message);
        }
        return state("False", Reason::WaitingForMembers, message);
    }
    match activity {
        // A small task, such as a move of the leader, can come before the work on a new spec.
        Some(activity) if activity.phase != Phase::Running || !was_ready(view) => {
            state("False", activity.reason, activity.message.as_str())
        }
        _ => match volume::resizing_message(view) {
            Some(message) => state("False", Reason::Resizing, message),
            // GitOps must not yet move the clients, or prune the source.
            None if standby::is_standby(view) => state(
                "False",
                Reason::Standby,
                "the cluster refuses its clients until the switch",
            ),
            None => state("True", Reason::Reconciled, "the cluster matches its spec"),
        },
    }
}

/// Whether the last status has found the present spec applied.
fn was_ready(view: &ClusterView<'_>) -> bool {
    let mut conditions = view.observed.status.iter().flat_map(|it| &it.conditions);
    conditions.any(|it| {
        it.type_ == ConditionType::Ready.to_string()
            && it.status == "True"
            && it.observed_generation == Some(view.observed.cluster.generation)
    })
}
