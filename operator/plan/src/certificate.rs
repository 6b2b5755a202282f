//! Creates missing CAs, and issues certificates that are missing, about to expire, or signed by an old CA. This is
//! safe at any time: members load new files without a restart, and during a rotation they trust the new CA before it signs
//! certificates.

use std::time::Duration;

use mainstay_operator_api::annotation;
use mainstay_operator_api::tls::TlsSource;

use crate::decision::{Decision, step_without_status};
use crate::observed::{Certificate, Leaf, Plane};
use crate::record::RotationPhase;
use crate::rotation;
use crate::step::{Step, TlsStep};
use crate::view::ClusterView;

pub(crate) const DAY: Duration = Duration::from_secs(24 * 3600);

pub(crate) fn next(view: &ClusterView<'_>) -> Option<Decision> {
    if view.observed.spec.tls.source != TlsSource::Operator {
        return None;
    }
    let tls = &view.observed.tls;
    let is_new = view.record().is_none() && tls.cas.is_empty() && tls.leaves.is_empty();
    if is_new && tls.foreign.is_empty() {
        return step_without_status(Step::CreateCertificates);
    }
    let planes = Plane::ALL
        .iter()
        .filter(|plane| view.can_write_secrets(**plane));
    let missing = planes
        .into_iter()
        .find(|plane| !tls.cas.contains_key(plane));
    if let Some(plane) = missing {
        return step_without_status(Step::ChangeTls(TlsStep::CreateCa(*plane)));
    }
    // If `tls.source` has changed, the certificates in use are still those that the previous CA signed. That CA stays trusted
    // until the rule `rotation::next` has replaced these certificates.
    let mut leaves = tls
        .leaves
        .iter()
        .filter(|(leaf, _)| view.can_write_secrets(leaf.plane()));
    let untrusted_leaf = leaves.find(|(leaf, certificate)| {
        let authority = &tls.cas[&leaf.plane()];
        let issuer = &certificate.issuer;
        !issuer.is_empty() && !authority.bundle.contains(issuer)
    });
    if let Some((leaf, _)) = untrusted_leaf {
        return step_without_status(Step::ChangeTls(TlsStep::TrustCasInUse(leaf.plane())));
    }
    Leaf::ALL
        .iter()
        .filter(|leaf| view.can_write_secrets(leaf.plane()))
        .find_map(|leaf| renewal(view, *leaf))
        .and_then(|step| step_without_status(Step::ChangeTls(step)))
}

/// What must be done for a certificate, if anything.
fn renewal(view: &ClusterView<'_>, leaf: Leaf) -> Option<TlsStep> {
    let authority = view.observed.tls.cas.get(&leaf.plane())?;
    let Some(certificate) = view.observed.tls.leaves.get(&leaf) else {
        return Some(TlsStep::IssueLeaf(leaf));
    };
    let has_other_ca = certificate.issuer != authority.signing.fingerprint;
    let is_needed = match has_other_ca && !can_replace(view, leaf, certificate) {
        // Wait if possible: members that do not trust the current CA yet would refuse a new certificate. The CA rotation
        // replaces the old certificate when all members trust the current CA.
        true => cannot_wait(view, certificate),
        false => has_other_ca || expires_soon(view, certificate) || certificate.missing_names,
    };
    if is_needed {
        return Some(TlsStep::IssueLeaf(leaf));
    }
    (certificate.bundle != authority.bundle).then_some(TlsStep::Distribute(leaf))
}

/// Whether a certificate that the current CA has not signed can be replaced now: all members trust the current CA, or nobody
/// trusts the old certificate.
fn can_replace(view: &ClusterView<'_>, leaf: Leaf, certificate: &Certificate) -> bool {
    let old_certificate_is_untrusted = !certificate.bundle.contains(&certificate.issuer);
    let rotation = view
        .record()
        .and_then(|record| record.rotation.get(&leaf.plane()));
    let current_ca_is_trusted =
        rotation.is_some_and(|rotation| rotation.phase != RotationPhase::Trusting);
    old_certificate_is_untrusted || current_ca_is_trusted
}

/// Whether a certificate of another CA must be replaced although some members do not trust the current CA yet. True if the
/// certificate expires within a day. Also true if a required host name is missing from it and the operator cannot confirm that
/// the cluster has a quorum: the missing name may be the reason why connections fail.
fn cannot_wait(view: &ClusterView<'_>, certificate: &Certificate) -> bool {
    let is_unreachable = certificate.missing_names && view.confirmed_members().is_none();
    is_unreachable || view.time_until(certificate.not_after) <= DAY
}

fn expires_soon(view: &ClusterView<'_>, certificate: &Certificate) -> bool {
    let renew_before = DAY * view.observed.spec.tls.renew_before_days;
    let time_left = certificate.not_after.duration_since(view.now());
    time_left <= jiff::SignedDuration::try_from(renew_before).unwrap_or_default()
}

/// The warning while clients must load new files, or while the operator replaces a CA whose key it does not have.
pub(crate) fn change_of_authority(view: &ClusterView<'_>) -> Option<String> {
    let lost = Plane::ALL
        .into_iter()
        .find_map(|plane| lost_ca(view, plane));
    match (lost, rotation::notice_for_clients(view)) {
        (Some(lost), Some(notice)) => Some(format!("{lost}; {notice}")),
        (lost, notice) => lost.or(notice),
    }
}

/// Says so if certificates in use are from a CA that cannot sign any more, for example because somebody has deleted its Secret.
fn lost_ca(view: &ClusterView<'_>, plane: Plane) -> Option<String> {
    let tls = &view.observed.tls;
    let signing = &tls.cas.get(&plane)?.signing.fingerprint;
    let mut leaves = tls.leaves.iter().filter(|(leaf, _)| leaf.plane() == plane);
    let waits = leaves.any(|(leaf, it)| it.issuer != *signing && !can_replace(view, *leaf, it));
    let suffix = match plane {
        Plane::Client => "ca",
        Plane::Peer => "peer-ca",
    };
    let cluster = &view.observed.cluster.name;
    waits.then(|| {
        format!("Secret {cluster}-{suffix} does not have the CA that has signed the certificates in use, so a new CA replaces it")
    })
}

/// `None` if the certificates that the operator issues have all names of `tls.extraSANs`.
pub(crate) fn why_names_are_missing(view: &ClusterView<'_>) -> Option<String> {
    if view.observed.spec.tls.source != TlsSource::Operator {
        return None;
    }
    let mut leaves = view.observed.tls.leaves.iter();
    let (leaf, _) = leaves.find(|(_, certificate)| certificate.missing_extra_names)?;
    let why = match lost_ca(view, leaf.plane()) {
        None => "it is being issued again".to_owned(),
        Some(lost) => {
            let deadline = rotation::deadline_for_clients(view);
            let when = deadline.map_or("soon".to_owned(), |time| {
                time.strftime("on %Y-%m-%d").to_string()
            });
            format!(
                "{lost}. The new CA issues the certificate {when}. To get it now, put the old Secret back, or set the \
                 annotation {}, after which all clients must load new files",
                annotation::ROTATE_CA
            )
        }
    };
    Some(format!(
        "a certificate of the members lacks a name of tls.extraSANs: {why}"
    ))
}

/// Issues all certificates again if the annotation `ROTATE_CERTIFICATES` requests it. The request is done when all certificates
/// have changed.
pub(crate) fn reissue_on_request(view: &ClusterView<'_>) -> Option<Decision> {
    let text = view
        .observed
        .cluster
        .annotations
        .get(annotation::ROTATE_CERTIFICATES)?;
    let record = view.record()?;
    let can_write = Plane::ALL
        .iter()
        .all(|plane| view.can_write_secrets(*plane));
    if view.observed.spec.tls.source != TlsSource::Operator
        || !can_write
        || record.handled.get(annotation::ROTATE_CERTIFICATES) == Some(text)
    {
        return None;
    }
    // First record the fingerprints of the old certificates. The timestamps in certificates are not precise enough to
    // distinguish old and new ones.
    let key = format!("{}@{text}", annotation::ROTATE_CERTIFICATES);
    let Some(old_fingerprints) = record.handled.get(&key) else {
        let leaves = view.observed.tls.leaves.values();
        let fingerprints = leaves.map(|certificate| certificate.fingerprint.as_str());
        let fingerprints = fingerprints.collect::<Vec<&str>>().join(",");
        return step_without_status(view.update_record(|record| {
            record.handled.insert(key, fingerprints);
        }));
    };
    let old_leaf = Leaf::ALL.iter().find(|leaf| {
        let certificate = view.observed.tls.leaves.get(leaf);
        certificate.is_some_and(|certificate| {
            old_fingerprints
                .split(',')
                .any(|old| old == certificate.fingerprint)
        })
    });
    if let Some(leaf) = old_leaf {
        return step_without_status(Step::ChangeTls(TlsStep::IssueLeaf(*leaf)));
    }
    let text = text.clone();
    step_without_status(view.update_record(|record| {
        record.handled.remove(&key);
        record
            .handled
            .insert(annotation::ROTATE_CERTIFICATES.to_owned(), text);
    }))
}
