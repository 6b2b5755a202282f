//! Certificates that cert-manager or users issue. Members never load them directly: the operator copies
//! them into the Secrets that members use, in an order in which all members always trust each other.
//!
//! 1. Every member first trusts the CAs of the old and the new certificates. The Secret with the certificate for clients also
//!    gets both CAs.
//! 2. Then the operator copies the new certificates. If the new server certificate has a new CA, Kubernetes first gets time to
//!    update the files in the pods of clients.
//! 3. When every member uses the new certificate, the old CA is removed. If it is a CA for clients, members trust it for some
//!    more time, so that clients can continue with their old certificates.
//!
//! So the CA of an issuer may change, and `tls.source` may change. If the CA stays the same, a new certificate is
//! copied immediately. Only the deadlines of steps 2 and 3 are in the record: everything else follows from the observed state.
//!
//! Step 2 does not wait until clients have restarted. Some clients get their own certificates from the same issuer and trust
//! only its new CA: they could not connect during such a wait.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use mainstay_operator_api::annotation;
use mainstay_operator_api::tls::TlsSource;

use crate::certificate::DAY;
use crate::decision::{Decision, step_without_status};
use crate::fault::{Fault, planted};
use crate::observed::{Certificate, Leaf, LoadedCertificate, Plane};
use crate::record::ClientCaChange;
use crate::rotation;
use crate::step::{Step, TlsStep};
use crate::view::ClusterView;

/// The time that Kubernetes gets to update the files in the pods of clients. Kubernetes needs up to 90 seconds.
const FILE_UPDATE: Duration = Duration::from_secs(120);

pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    if view.observed.spec.tls.source == TlsSource::Operator {
        return None;
    }
    // A change of `tls.source` cancels a rotation of the operator's own CA. If the source is changed back later, the old
    // rotation must not continue.
    if view
        .record()
        .is_some_and(|record| !record.rotation.is_empty())
    {
        return step_without_status(view.update_record(|record| record.rotation.clear()));
    }
    let mut planes = Plane::ALL
        .iter()
        .filter(|plane| view.can_write_secrets(**plane));
    let decision = planes.find_map(|plane| replace_certificates(view, *plane));
    decision.or_else(|| finish_request(view))
}

/// Marks a request for new CAs as done when all issued certificates are in use and only their CAs are trusted. While the request
/// is open, the operator does not wait for clients before it removes old CAs.
fn finish_request(view: &ClusterView<'_>) -> Option<Decision> {
    let text = rotation::request(view)?;
    let are_replaced = Plane::ALL.iter().all(|plane| are_replaced(view, *plane));
    let step = are_replaced.then(|| {
        view.update_record(|record| {
            record.client_ca_change = None;
            let key = annotation::ROTATE_CA.to_owned();
            record.handled.insert(key, text.clone());
        })
    });
    step_without_status(step?)
}

fn are_replaced(view: &ClusterView<'_>, plane: Plane) -> bool {
    let Some(issued) = issued(view, plane) else {
        return false;
    };
    let new_cas = cas_of(&issued);
    issued.iter().all(|(leaf, new)| {
        let current = view.observed.tls.leaves.get(leaf);
        current.is_some_and(|current| {
            current.fingerprint == new.fingerprint && current.bundle == new_cas
        })
    })
}

/// The certificates that cert-manager or the user must issue.
pub(crate) fn required(source: TlsSource) -> &'static [Leaf] {
    match source {
        TlsSource::Operator => &[],
        TlsSource::CertManager => &Leaf::ALL,
        TlsSource::Secrets => &[Leaf::Server, Leaf::Peer, Leaf::Operator],
    }
}

/// The issued certificates of a plane. `None` until all of them can be used.
fn issued<'a>(view: &ClusterView<'a>, plane: Plane) -> Option<Vec<(Leaf, &'a Certificate)>> {
    let required = required(view.observed.spec.tls.source).iter();
    let leaves = required.filter(|leaf| leaf.plane() == plane);
    leaves
        .map(|leaf| Some((*leaf, usable(view, *leaf)?)))
        .collect()
}

/// The CAs that come with these certificates.
fn cas_of(issued: &[(Leaf, &Certificate)]) -> BTreeSet<String> {
    let cas = issued.iter().flat_map(|(_, new)| &new.bundle);
    cas.cloned().collect()
}

/// The next step to replace the certificates of a plane by the issued ones, in the order at the top of this file.
fn replace_certificates(view: &ClusterView<'_>, plane: Plane) -> Option<Decision> {
    let issued = issued(view, plane)?;
    let new_cas = cas_of(&issued);
    let mut leaves = Vec::new();
    for (leaf, new) in &issued {
        match view.observed.tls.leaves.get(leaf) {
            None => return step_without_status(Step::ChangeTls(TlsStep::CopyLeaf(*leaf))),
            Some(current) => leaves.push((*leaf, *new, current)),
        }
    }
    let without_new_cas = leaves
        .iter()
        .find(|(_, _, current)| !new_cas.is_subset(&current.bundle));
    if let Some((leaf, _, _)) = without_new_cas {
        return step_without_status(Step::ChangeTls(TlsStep::AddTrust(*leaf)));
    }
    // Replace the server certificate last, because its replacement may have to wait for clients. This certificate is the first
    // in `leaves`, so search from the end.
    let old = leaves
        .iter()
        .rfind(|(_, new, current)| new.fingerprint != current.fingerprint);
    if let Some((leaf, new, current)) = old {
        let copy = step_without_status(Step::ChangeTls(TlsStep::CopyLeaf(*leaf)));
        // If the old certificate is about to expire, do not wait for a member that does not answer.
        let expires_soon = view.time_until(current.not_after) <= DAY;
        if expires_soon || planted(Fault::CopyUntrusted) {
            return copy;
        }
        // Without a certificate for clients, there is no Secret from which clients could get the new CA.
        let has_clients = leaves.iter().any(|(leaf, _, _)| *leaf == Leaf::Client);
        let step = match *leaf == Leaf::Server && new.issuer != current.issuer && has_clients {
            true => after_client_update(view, new_cas.clone(), FILE_UPDATE, copy),
            false => copy,
        };
        let is_trusted = |loaded: &LoadedCertificate| new_cas.is_subset(&loaded.bundle);
        return after_members_load(view, plane, is_trusted, step);
    }
    let (leaf, _, _) = leaves
        .iter()
        .find(|(_, _, current)| current.bundle != new_cas)?;
    let expected = leaves
        .iter()
        .find(|(leaf, _, _)| leaf.is_loaded_by_members());
    let expected = expected.map(|(_, new, _)| new.fingerprint.clone())?;
    let all_cas = leaves.iter().flat_map(|(_, _, current)| &current.bundle);
    let old_cas = all_cas.filter(|ca| !new_cas.contains(*ca));
    let drop = drop_trust(view, *leaf, old_cas.cloned().collect());
    after_members_load(view, plane, |loaded| loaded.fingerprint == expected, drop)
}

/// Removes old CAs from the Secret of a leaf. In the plane `Client`, clients first get time to load their new certificates.
fn drop_trust(view: &ClusterView<'_>, leaf: Leaf, old_cas: BTreeSet<String>) -> Option<Decision> {
    let drop = step_without_status(Step::ChangeTls(TlsStep::DropTrust(leaf)));
    match leaf.plane() {
        Plane::Client => {
            let time = rotation::time_for_clients(&view.observed.spec.tls);
            after_client_update(view, old_cas, time, drop)
        }
        Plane::Peer => drop,
    }
}

/// Gives clients some time to load their new files, and then returns `step`. `cas` has the fingerprints of the CAs that change.
/// The deadline is in the record. If a person has requested new CAs, returns `step` immediately.
fn after_client_update(
    view: &ClusterView<'_>,
    cas: BTreeSet<String>,
    time: Duration,
    step: Option<Decision>,
) -> Option<Decision> {
    // Nobody uses a cluster that has not formed yet.
    let record = view.record().filter(|record| record.cluster_id.is_some());
    let is_requested = rotation::request(view).is_some();
    let Some(record) = record.filter(|_| !is_requested) else {
        return step;
    };
    let change = record.client_ca_change.as_ref();
    match change.filter(|change| change.fingerprints == cas) {
        Some(change) => step.filter(|_| change.until <= view.now()),
        None => {
            let change = ClientCaChange {
                fingerprints: cas,
                until: view.now().checked_add(time).unwrap_or(view.now()),
            };
            step_without_status(view.update_record(|record| record.client_ca_change = Some(change)))
        }
    }
}

/// The issued certificate, if it exists and can be used. If it lacks required names, the operator could not reach the members
/// with it. So such a certificate is used only if the current one also lacks names, or is about to expire.
fn usable<'a>(view: &ClusterView<'a>, leaf: Leaf) -> Option<&'a Certificate> {
    let tls = &view.observed.tls;
    let current = tls.leaves.get(&leaf);
    let may_replace =
        |old: &Certificate| old.missing_names || view.time_until(old.not_after) <= DAY;
    let issued = tls.issued.get(&leaf);
    issued.filter(|new| !new.missing_names || current.is_some_and(may_replace))
}

/// Returns `step` when `is_done` is true for every member. Until then, makes the remaining members load the new files. While
/// they do so, this function returns `None`, so that the planner continues with its other rules.
fn after_members_load(
    view: &ClusterView<'_>,
    plane: Plane,
    is_done: impl Fn(&LoadedCertificate) -> bool,
    step: Option<Decision>,
) -> Option<Decision> {
    let missing = rotation::not_loaded(view, plane, is_done);
    if missing.is_empty() {
        return step;
    }
    let value = refresh_value(view);
    let ordinals = rotation::without_refresh(view, &missing, &value);
    if ordinals.is_empty() {
        return None;
    }
    let key = annotation::POD_REFRESH.to_owned();
    step_without_status(Step::AnnotatePods {
        ordinals,
        key,
        value,
    })
}

/// The value of the annotation that makes the kubelet update the files. It changes with the files, and is the same for both
/// planes: a pod has only one such annotation, and the planes must not replace each other's value again and again.
fn refresh_value(view: &ClusterView<'_>) -> String {
    let mut hasher = DefaultHasher::new();
    for (leaf, used) in &view.observed.tls.leaves {
        if leaf.is_loaded_by_members() {
            (&used.fingerprint, &used.bundle).hash(&mut hasher);
        }
    }
    format!("files-{:x}", hasher.finish())
}
