//! Replaces a CA without a restart, while all members always trust each other. First all members trust both CAs, then
//! they get new certificates, then they trust only the new CA. A phase ends when every member reports that it has loaded the
//! new files.
//!
//! The operator does not see which files clients have loaded, and many clients read them only at their start. So for the
//! client CA, each of the first two phases also has a minimum duration. The operator continues its other work during that
//! time.

use std::collections::BTreeSet;
use std::time::Duration;

use mainstay_operator_api::annotation;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;
use mainstay_operator_api::tls::{TlsSource, TlsSpec};

use crate::certificate::DAY;
use crate::decision::{Activity, Decision, activity, step_without_status};
use crate::maintenance_window;
use crate::observed::{Authority, Leaf, LoadedCertificate, Plane, Pod};
use crate::record::{Rotation, RotationPhase};
use crate::step::{Step, TlsStep};
use crate::view::{ClusterView, STALL_TIMEOUT};

/// A CA is replaced `3 * tls.renewBeforeDays` days before it expires. But a CA is used for at least two thirds of its
/// validity: otherwise a short-lived CA would be replaced all the time.
const CA_RENEWAL_FACTOR: u32 = 3;

pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    let record = view.record()?;
    if view.observed.spec.tls.source != TlsSource::Operator || !view.observed.tls.foreign.is_empty()
    {
        return None;
    }
    let decisions = record.rotation.iter().filter_map(|(plane, rotation)| {
        let authority = view.observed.tls.cas.get(plane)?;
        Some((*plane, resume(view, *plane, rotation, authority)?))
    });
    // A CA whose Secrets cannot be written comes last, so that it does not delay the other one.
    let most_urgent = decisions
        .min_by_key(|(plane, decision)| (!view.can_write_secrets(*plane), priority(decision)));
    let decision = most_urgent.map(|(_, decision)| decision);
    if decision.is_some() || !can_begin(view) {
        return decision;
    }
    if let Some(text) = request(view) {
        return match record.rotation.is_empty() {
            true => begin(view, &Plane::ALL, Some(text.clone())),
            false => stop_waiting_for_clients(view),
        };
    }
    let mut idle_planes = Plane::ALL
        .iter()
        .filter(|plane| !record.rotation.contains_key(plane));
    let due_plane =
        idle_planes.find(|plane| is_due(view, **plane) && !waits_for_window(view, **plane))?;
    begin(view, &[*due_plane], None)
}

/// The priority of a decision; the lowest number comes first. If the CAs of both planes are being replaced, the operator
/// changes the Secrets of both before it makes the members load them. So it waits for the members once in each phase, instead
/// of once for each CA.
fn priority(decision: &Decision) -> u8 {
    match decision.step {
        Some(Step::AnnotatePods { .. }) => 1,
        Some(_) => 0,
        None => 2,
    }
}

/// The value of the annotation that requests new CAs. `None` if the request is already handled. If the operator manages the
/// CAs, the request counts as handled as soon as the rotation begins.
pub(crate) fn request<'a>(view: &ClusterView<'a>) -> Option<&'a String> {
    let handled = view.record()?.handled.get(annotation::ROTATE_CA);
    let text = view.observed.cluster.annotations.get(annotation::ROTATE_CA);
    text.filter(|text| handled != Some(text))
}

/// Sets the flag `requested` of all running rotations, so that they no longer wait for clients. When they have ended, the
/// rotation that the annotation requests can begin.
fn stop_waiting_for_clients(view: &ClusterView<'_>) -> Option<Decision> {
    let mut rotations = view.record()?.rotation.values();
    let waits = rotations.any(|rotation| !rotation.requested);
    let step = waits.then(|| {
        view.update_record(|record| {
            let rotations = record.rotation.values_mut();
            rotations.for_each(|rotation| rotation.requested = true);
        })
    });
    step_without_status(step?)
}

/// The time that clients get to load new files: `tls.renewBeforeDays`, but at most a ninth of `tls.caDays`. A rotation has
/// two such waits. It becomes due so early that the old CA is still valid for the length of three waits.
pub(crate) fn time_for_clients(tls: &TlsSpec) -> Duration {
    DAY * tls
        .renew_before_days
        .min(tls.ca_days / (CA_RENEWAL_FACTOR * CA_RENEWAL_FACTOR))
}

/// The minimum duration of the current phase.
fn min_duration(
    view: &ClusterView<'_>,
    plane: Plane,
    rotation: &Rotation,
    authority: &Authority,
) -> Duration {
    let left = view.time_until(authority.signing.not_after);
    let waits_for_clients = plane == Plane::Client && rotation.phase != RotationPhase::Dropping;
    if !waits_for_clients || rotation.requested || left <= DAY {
        return Duration::ZERO;
    }
    // If the CA expires soon, the phase takes at most half of the time between its beginning and the expiry.
    let half = (left + view.time_since(rotation.since)) / 2;
    time_for_clients(&view.observed.spec.tls).min(half)
}

/// While the CA for clients is being replaced: the time by which clients must load their new files.
pub(crate) fn deadline_for_clients(view: &ClusterView<'_>) -> Option<jiff::Timestamp> {
    let record = view.record()?;
    let until = match view.observed.spec.tls.source {
        TlsSource::Operator => {
            let rotation = record.rotation.get(&Plane::Client)?;
            let authority = view.observed.tls.cas.get(&Plane::Client)?;
            let duration = min_duration(view, Plane::Client, rotation, authority);
            rotation.since.checked_add(duration).ok()?
        }
        TlsSource::CertManager | TlsSource::Secrets => record.client_ca_change.as_ref()?.until,
    };
    (until > view.now()).then_some(until)
}

pub(crate) fn notice_for_clients(view: &ClusterView<'_>) -> Option<String> {
    deadline_for_clients(view).map(|until| {
        format!(
            "the CA for clients is being replaced: clients must load the new files of their Secrets before {}",
            until.strftime("%Y-%m-%d %H:%M UTC")
        )
    })
}

/// Whether a rotation can begin: all members are healthy, or the cluster is hibernated.
fn can_begin(view: &ClusterView<'_>) -> bool {
    let is_hibernated =
        view.record().is_some_and(|record| record.hibernated) && view.observed.pods.is_empty();
    is_hibernated || view.is_settled() && view.all_serve()
}

/// Whether the CA is about to expire, or the certificates in use were signed by another CA.
fn is_due(view: &ClusterView<'_>, plane: Plane) -> bool {
    let Some(authority) = view.observed.tls.cas.get(&plane) else {
        return false;
    };
    let tls = &view.observed.spec.tls;
    let renew_before =
        DAY * (tls.renew_before_days * CA_RENEWAL_FACTOR).min(tls.ca_days / CA_RENEWAL_FACTOR);
    let left = authority.signing.not_after.duration_since(view.now());
    let expires_soon = left <= jiff::SignedDuration::try_from(renew_before).unwrap_or_default();
    let leaves = leaves(plane);
    let mut leaves = leaves
        .iter()
        .filter_map(|leaf| view.observed.tls.leaves.get(leaf));
    expires_soon || leaves.any(|leaf| leaf.issuer != authority.signing.fingerprint)
}

/// Whether the rotation waits for the maintenance window. It does not wait if the CA expires within `tls.renewBeforeDays`,
/// or if another CA has signed the certificates in use.
fn waits_for_window(view: &ClusterView<'_>, plane: Plane) -> bool {
    let Some(authority) = view.observed.tls.cas.get(&plane) else {
        return false;
    };
    let signing = &authority.signing;
    let mut leaves = leaves(plane).into_iter();
    let is_signed_by_ca = leaves.all(|leaf| {
        let leaf = view.observed.tls.leaves.get(&leaf);
        leaf.is_none_or(|leaf| leaf.issuer == signing.fingerprint)
    });
    let renew_before = DAY * view.observed.spec.tls.renew_before_days;
    is_signed_by_ca
        && view.time_until(signing.not_after) > renew_before
        && maintenance_window::why_closed(view).is_some()
}

fn begin(view: &ClusterView<'_>, planes: &[Plane], request: Option<String>) -> Option<Decision> {
    let step = view.update_record(|record| {
        for plane in planes {
            let authority = view.observed.tls.cas.get(plane);
            let leaf = leaves(*plane)
                .into_iter()
                .find_map(|leaf| view.observed.tls.leaves.get(&leaf));
            // If somebody has deleted the old CA, there is already a new one. The certificates in use still say which CA has
            // signed them.
            let from = match (request.as_ref(), authority, leaf) {
                (None, Some(authority), Some(leaf))
                    if leaf.issuer != authority.signing.fingerprint =>
                {
                    leaf.issuer.clone()
                }
                (_, Some(authority), _) => authority.signing.fingerprint.clone(),
                (_, None, _) => String::new(),
            };
            let rotation = Rotation {
                phase: RotationPhase::Trusting,
                since: view.now(),
                from,
                requested: request.is_some(),
            };
            record.rotation.insert(*plane, rotation);
        }
        if let Some(text) = request {
            record
                .handled
                .insert(annotation::ROTATE_CA.to_owned(), text);
        }
    });
    rotating("beginning to replace the CA").with(step)
}

fn resume(
    view: &ClusterView<'_>,
    plane: Plane,
    rotation: &Rotation,
    authority: &Authority,
) -> Option<Decision> {
    // Nobody trusts an expired CA. So if the CA has expired, the rotation does not wait for the members.
    let is_expired = authority.signing.not_after <= view.now();
    let (age, min_duration) = (
        view.time_since(rotation.since),
        min_duration(view, plane, rotation, authority),
    );
    let progress = match rotation.phase {
        RotationPhase::Trusting => trust(view, plane, rotation, authority),
        RotationPhase::Reissuing => reissue(view, plane, rotation, authority),
        RotationPhase::Dropping => drop_old_ca(view, plane, authority),
    };
    match progress {
        Progress::Step(step, text) => rotating(text).with(step),
        Progress::Refresh(ordinals, value) => rotating("making the members load the new files")
            .with(Step::AnnotatePods {
                ordinals,
                key: annotation::POD_REFRESH.to_owned(),
                value,
            }),
        Progress::Wait(_) if is_expired => begin_next_phase(view, plane, rotation),
        Progress::Wait(_) | Progress::Done if age < min_duration => None,
        Progress::Wait(text) => {
            let activity = rotating(text);
            let is_late = age > min_duration + STALL_TIMEOUT;
            if is_late {
                activity.stalled(Reason::MemberStalled).wait()
            } else {
                activity.wait()
            }
        }
        Progress::Done => begin_next_phase(view, plane, rotation),
    }
}

/// What the current phase of a rotation needs next.
enum Progress {
    Step(Step, &'static str),
    /// These pods need the annotation that updates their files.
    Refresh(Vec<u32>, String),
    Wait(String),
    Done,
}

fn trust(
    view: &ClusterView<'_>,
    plane: Plane,
    rotation: &Rotation,
    authority: &Authority,
) -> Progress {
    let is_new = authority.signing.fingerprint != rotation.from;
    if authority.next.is_none() && !is_new {
        return Progress::Step(
            Step::ChangeTls(TlsStep::StageCa(plane)),
            "creating the next CA",
        );
    }
    wait_until_loaded(
        view,
        plane,
        |loaded| authority.bundle.is_subset(&loaded.bundle),
        "trust both CAs",
    )
}

fn reissue(
    view: &ClusterView<'_>,
    plane: Plane,
    rotation: &Rotation,
    authority: &Authority,
) -> Progress {
    if authority.next.is_some() && authority.signing.fingerprint == rotation.from {
        return Progress::Step(
            Step::ChangeTls(TlsStep::SwitchCa(plane)),
            "using the next CA to sign certificates",
        );
    }
    if authority.signing.fingerprint == rotation.from {
        // The next CA is missing, or the Secret was read from an old cache. The old CA still signs, so it must not be dropped:
        // go back to the phase `Trusting`.
        let step = view.update_record(|record| {
            if let Some(rotation) = record.rotation.get_mut(&plane) {
                rotation.phase = RotationPhase::Trusting;
                rotation.since = view.now();
            }
        });
        return Progress::Step(step, "the next CA is missing; beginning again");
    }
    let all_new = leaves(plane).iter().all(|leaf| {
        let leaf = view.observed.tls.leaves.get(leaf);
        leaf.is_some_and(|leaf| leaf.issuer == authority.signing.fingerprint)
    });
    if !all_new {
        // The rule `certificate::next` issues the new certificates.
        return Progress::Wait("new certificates are being issued".to_owned());
    }
    let member_leaf = leaves(plane)
        .into_iter()
        .find(|leaf| leaf.is_loaded_by_members());
    let new_fingerprint = member_leaf
        .and_then(|leaf| view.observed.tls.leaves.get(&leaf))
        .map(|leaf| leaf.fingerprint.clone());
    wait_until_loaded(
        view,
        plane,
        |loaded| Some(&loaded.fingerprint) == new_fingerprint.as_ref(),
        "use the new certificate",
    )
}

fn drop_old_ca(view: &ClusterView<'_>, plane: Plane, authority: &Authority) -> Progress {
    let new_ca = BTreeSet::from([authority.signing.fingerprint.clone()]);
    if authority.bundle != new_ca || authority.next.is_some() {
        return Progress::Step(
            Step::ChangeTls(TlsStep::DropCa(plane)),
            "removing the old CA",
        );
    }
    wait_until_loaded(
        view,
        plane,
        |loaded| loaded.bundle == new_ca,
        "trust only the new CA",
    )
}

/// Waits until every member has loaded the current content of the Secrets.
fn wait_until_loaded(
    view: &ClusterView<'_>,
    plane: Plane,
    is_done: impl Fn(&LoadedCertificate) -> bool,
    text: &str,
) -> Progress {
    let pending_members = not_loaded(view, plane, is_done);
    if pending_members.is_empty() {
        return Progress::Done;
    }
    let value = refresh_value(view);
    let ordinals = without_refresh(view, &pending_members, &value);
    if !ordinals.is_empty() {
        return Progress::Refresh(ordinals, value);
    }
    let names: Vec<String> = pending_members
        .iter()
        .map(|ordinal| view.observed.cluster.member(*ordinal))
        .collect();
    Progress::Wait(format!("waiting for {} to {text}", names.join(", ")))
}

/// The members that have not yet reported certificates for which `is_done` is true.
pub(crate) fn not_loaded(
    view: &ClusterView<'_>,
    plane: Plane,
    is_done: impl Fn(&LoadedCertificate) -> bool,
) -> Vec<u32> {
    let members = view.member_records();
    let with_pods = members
        .iter()
        .filter(|(_, member)| member.has_pod())
        .map(|(ordinal, _)| *ordinal);
    let mut ordinals: BTreeSet<u32> = view.observed.pods.keys().copied().collect();
    if !view.record().is_some_and(|record| record.hibernated) {
        ordinals.extend(with_pods);
    }
    // An unschedulable pod gets the current files when it starts.
    ordinals.retain(|ordinal| !view.pod(*ordinal).is_some_and(Pod::is_unschedulable));
    let loaded = |ordinal: &u32| view.observed.tls.loaded.get(ordinal)?.get(&plane);
    // A learner that has been down for a long time also gets the current files when it starts. But if its node does not
    // answer, the learner could still be running with the old files.
    let stuck = view.stuck_learner().map(|(ordinal, _)| ordinal);
    let stuck = stuck.filter(|ordinal| {
        let is_silent = view
            .pod(*ordinal)
            .is_some_and(|pod| pod.silent_node.is_some());
        loaded(ordinal).is_none() && !is_silent
    });
    ordinals.retain(|ordinal| stuck != Some(*ordinal) && !loaded(ordinal).is_some_and(&is_done));
    ordinals.into_iter().collect()
}

/// The ordinals of the pods whose refresh annotation differs from `value`. A new value makes the kubelet update the files.
pub(crate) fn without_refresh(
    view: &ClusterView<'_>,
    ordinals: &[u32],
    value: &String,
) -> Vec<u32> {
    let outdated = ordinals.iter().filter(|ordinal| {
        let pod = view.pod(**ordinal).filter(|pod| !pod.deleting);
        pod.is_some_and(|pod| pod.annotations.get(annotation::POD_REFRESH) != Some(value))
    });
    outdated.copied().collect()
}

/// The value of the annotation that makes the kubelet update the files. It is different for every phase of every rotation, and
/// the same for both planes, because a pod has only one such annotation.
fn refresh_value(view: &ClusterView<'_>) -> String {
    let rotations = view.record().into_iter();
    let rotations = rotations.flat_map(|record| &record.rotation);
    let phases = rotations.map(|(plane, rotation)| {
        let since = rotation.since.as_second();
        format!("{plane:?}-{:?}-{since}", rotation.phase).to_lowercase()
    });
    phases.collect::<Vec<String>>().join("-")
}

fn begin_next_phase(view: &ClusterView<'_>, plane: Plane, rotation: &Rotation) -> Option<Decision> {
    let next_phase = match rotation.phase {
        RotationPhase::Trusting => Some(RotationPhase::Reissuing),
        RotationPhase::Reissuing => Some(RotationPhase::Dropping),
        RotationPhase::Dropping => None,
    };
    step_without_status(view.update_record(|record| match next_phase {
        Some(phase) => {
            let next = Rotation {
                phase,
                since: view.now(),
                ..rotation.clone()
            };
            record.rotation.insert(plane, next);
        }
        None => {
            record.rotation.remove(&plane);
        }
    }))
}

fn leaves(plane: Plane) -> Vec<Leaf> {
    let leaves = Leaf::ALL.into_iter();
    leaves.filter(|leaf| leaf.plane() == plane).collect()
}

fn rotating(message: impl Into<String>) -> Activity {
    activity(Phase::Rotating, Reason::Rotating, message)
}
