//! Certificates and CAs.

use crate::Step;
use crate::fault::{Fault, PLANTED};
use crate::observed::{Leaf, MemberView, Plane};
use crate::step::TlsStep;
use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_api::annotation;
use mainstay_operator_api::tls::TlsSource;

use super::{assert_becomes_ready, assert_ready, assert_steps};
use crate::simulated::driver::running_cluster;
use crate::simulated::world::World;

const DAY: i64 = 24 * 3600;

#[test]
fn certificates_are_renewed_before_they_expire() {
    let mut world = running_cluster(3);
    world.now = world.later(59 * DAY);
    assert_steps(&mut world, &[]);
    world.now = world.later(DAY);
    assert_steps(
        &mut world,
        &[
            "IssueLeaf(Server)",
            "IssueLeaf(Peer)",
            "IssueLeaf(Client)",
            "IssueLeaf(Operator)",
        ],
    );
    assert_ready(&world);
}

#[test]
fn a_paused_cluster_warns_before_its_certificates_expire() {
    let mut world = running_cluster(3);
    world.spec.paused = true;
    world.now = world.later(59 * DAY);
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("TLSReady"), "True CertificatesValid");
    world.now = world.later(DAY);
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("TLSReady"), "True CertificatesExpiring");
    let message = world.message("TLSReady");
    assert!(message.contains("set paused to false"), "{message}");
    world.now = world.later(30 * DAY);
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Ready"), "False CertificatesExpired");
    world.spec.paused = false;
    assert_becomes_ready(&mut world);
}

#[test]
fn a_certificate_that_lacks_names_is_reissued() {
    let mut world = running_cluster(3);
    world
        .tls
        .leaves
        .get_mut(&Leaf::Server)
        .unwrap()
        .missing_names = true;
    assert_steps(&mut world, &["IssueLeaf(Server)"]);
}

#[test]
fn members_trust_each_other_while_a_ca_is_replaced() {
    let mut world = running_cluster(3);
    let old = world.tls.cas[&Plane::Peer].signing.fingerprint.clone();
    world.expire_ca(Plane::Peer);
    assert_steps(
        &mut world,
        &[
            "record 0 1 2 Peer CA Trusting",
            "StageCa(Peer)",
            "Distribute(Peer)",
            "refresh pods [0, 1, 2]",
            "record 0 1 2 Peer CA Reissuing",
            "SwitchCa(Peer)",
            "IssueLeaf(Peer)",
            "refresh pods [0, 1, 2]",
            "record 0 1 2 Peer CA Dropping",
            "DropCa(Peer)",
            "Distribute(Peer)",
            "refresh pods [0, 1, 2]",
            "record 0 1 2",
        ],
    );
    assert_ready(&world);
    let ca = &world.tls.cas[&Plane::Peer];
    assert!(ca.signing.fingerprint != old && ca.bundle.len() == 1);
}

#[test]
fn a_rotation_waits_for_members_that_have_not_loaded_the_new_ca() {
    let mut world = running_cluster(3);
    world.expire_ca(Plane::Client);
    let stage = Some(Step::ChangeTls(TlsStep::StageCa(Plane::Client)));
    while world.reconcile().step != stage {}
    // A member fails before it has reported that it trusts both CAs.
    let pod = world.pods.get_mut(&1).unwrap();
    (pod.crashing, pod.running, pod.ready) = (true, false, false);
    world.elect();
    let before = world.tls.cas[&Plane::Client].signing.fingerprint.clone();
    world.settle();
    assert_eq!(world.tls.cas[&Plane::Client].signing.fingerprint, before);
    world.pods.get_mut(&1).unwrap().crashing = false;
    assert_becomes_ready(&mut world);
    assert_ne!(world.tls.cas[&Plane::Client].signing.fingerprint, before);
}

#[test]
fn both_cas_are_replaced_once_on_request() {
    let mut world = running_cluster(3);
    let before = world.tls.clone();
    world.annotate(annotation::ROTATE_CA, "today");
    let steps = world.settle();
    // The members load new files once in each of the three phases.
    let refreshes = steps.iter().filter(|step| step.starts_with("refresh pods"));
    assert_eq!(refreshes.count(), 3, "{steps:#?}");
    for plane in Plane::ALL {
        assert_ne!(world.tls.cas[&plane].signing, before.cas[&plane].signing);
    }
    assert_ready(&world);
    assert_steps(&mut world, &[]);
}

#[test]
fn certificates_are_reissued_once_on_request() {
    let mut world = running_cluster(3);
    world.annotate(annotation::ROTATE_CERTIFICATES, "today");
    assert_steps(
        &mut world,
        &[
            "record 0 1 2",
            "IssueLeaf(Server)",
            "IssueLeaf(Peer)",
            "IssueLeaf(Client)",
            "IssueLeaf(Operator)",
            "record 0 1 2",
        ],
    );
    assert_steps(&mut world, &[]);
}

#[test]
fn members_trust_each_other_while_a_deleted_ca_is_replaced() {
    let mut world = running_cluster(3);
    world.tls.cas.remove(&Plane::Peer);
    let steps = world.settle();
    assert_eq!(
        steps[..3],
        [
            "create the Peer CA",
            "Distribute(Peer)",
            "record 0 1 2 Peer CA Trusting"
        ],
        "{steps:#?}"
    );
    assert_ready(&world);
    let ca = &world.tls.cas[&Plane::Peer];
    assert_eq!(world.tls.leaves[&Leaf::Peer].issuer, ca.signing.fingerprint);
    assert_eq!(ca.bundle.len(), 1);
}

#[test]
fn the_ca_of_a_hibernated_cluster_is_replaced() {
    let mut world = running_cluster(3);
    world.spec.hibernated = true;
    world.settle();
    world.expire_ca(Plane::Peer);
    let steps = world.settle();
    assert!(steps.contains(&"SwitchCa(Peer)".to_owned()), "{steps:#?}");
    world.spec.hibernated = false;
    assert_becomes_ready(&mut world);
}

/// A cluster that gets its certificates from cert-manager, signed by `ca`.
fn cluster_with_issuer(ca: &str) -> World {
    let mut spec = MainstayClusterSpec::default();
    spec.tls.source = TlsSource::CertManager;
    let mut world = World::new(spec);
    world.issue_by(ca);
    assert_becomes_ready(&mut world);
    world
}

/// Kubelets update files at different times, so members have different files for a while.
fn delay_file_updates(world: &mut World) {
    for (ordinal, pod) in &mut world.pods {
        let seconds = i64::from(*ordinal) * 20;
        pod.files_updated = pod
            .files_updated
            .checked_add(jiff::SignedDuration::from_secs(seconds))
            .unwrap();
    }
}

#[test]
fn members_trust_each_other_while_an_issuer_changes_its_ca() {
    let mut world = cluster_with_issuer("old");
    delay_file_updates(&mut world);
    world.issue_by("new");
    let mut steps = world.run_for(60);
    // Clients are given the new CA, but the members keep their old certificate: the files in the pods of clients might not
    // contain the new CA yet.
    let certificates = &world.tls.leaves;
    assert_eq!(certificates[&Leaf::Server].issuer, "old");
    assert!(certificates[&Leaf::Client].bundle.contains("new"));
    steps.extend(world.settle());
    assert_ready(&world);
    let peer_steps = steps.iter().filter(|step| step.contains("(Peer)"));
    let peer_steps: Vec<&String> = peer_steps.collect();
    assert_eq!(
        peer_steps,
        ["AddTrust(Peer)", "CopyLeaf(Peer)", "DropTrust(Peer)"]
    );
    // The members use the new certificate. They also trust the old CA, because clients may still use its certificates.
    let server = &world.tls.leaves[&Leaf::Server];
    assert!(server.issuer == "new" && server.bundle.contains("old"));
    world.now = world.later(30 * DAY);
    world.settle();
    assert_eq!(world.tls.leaves, world.tls.issued);
    // On request, the old CA is removed immediately.
    world.issue_by("newer");
    world.annotate(annotation::ROTATE_CA, "today");
    world.settle();
    assert_eq!(world.tls.leaves, world.tls.issued);
    assert_ready(&world);
}

/// The issuers change both CAs, for clients and for members. These changes wait for the crashing member, but they must not
/// prevent the replacement of that member.
#[test]
fn a_crashing_member_is_replaced_while_issuers_change_their_cas() {
    let mut world = cluster_with_issuer("old");
    world.pods.get_mut(&1).unwrap().crashing = true;
    world.tick();
    world.issue_by("new");
    world.run_for(1200);
    assert_ready(&world);
    assert_eq!(world.tls.leaves[&Leaf::Peer].issuer, "new");
}

#[test]
fn a_renewed_certificate_of_the_same_ca_is_used_immediately() {
    let mut world = cluster_with_issuer("ca");
    world.issue_by("ca");
    let expected = Leaf::ALL.map(|leaf| format!("CopyLeaf({leaf:?})"));
    let steps = world.settle();
    assert_eq!(steps.len(), 4, "{steps:#?}");
    assert!(
        expected.iter().all(|step| steps.contains(step)),
        "{steps:#?}"
    );
}

#[test]
fn members_trust_each_other_while_the_source_of_certificates_changes() {
    let mut world = running_cluster(3);
    for (source, ca) in [
        (TlsSource::CertManager, "issuer"),
        (TlsSource::Secrets, "user"),
        (TlsSource::Operator, ""),
        (TlsSource::CertManager, "issuer"),
        (TlsSource::Operator, ""),
    ] {
        delay_file_updates(&mut world);
        world.spec.tls.source = source;
        match source {
            TlsSource::Operator => {
                world.tls.issued.clear();
                // Certificates that the operator issues need more names than external certificates. So the external
                // certificates that are still in use now lack some names.
                let certificates = world.tls.leaves.values_mut();
                certificates.for_each(|certificate| certificate.missing_names = true);
            }
            _ => world.issue_by(ca),
        }
        assert_becomes_ready(&mut world);
        let certificate = &world.tls.leaves[&Leaf::Peer];
        match source {
            TlsSource::Operator => {
                let operator_ca = &world.tls.cas[&Plane::Peer];
                assert_eq!(certificate.issuer, operator_ca.signing.fingerprint);
            }
            _ => assert_eq!(certificate.issuer, ca),
        }
        assert_eq!(certificate.bundle.len(), 1, "{source:?}: {certificate:?}");
    }
}

#[test]
fn a_certificate_that_is_used_too_early_is_detected() {
    let mut world = cluster_with_issuer("old");
    delay_file_updates(&mut world);
    world.issue_by("new");
    PLANTED.set(Some(Fault::CopyUntrusted));
    let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| world.settle()));
    PLANTED.set(None);
    assert!(result.is_err() && !world.violations.is_empty());
}

#[test]
fn a_certificate_without_required_names_is_only_used_when_the_old_one_is_about_to_expire() {
    let mut world = cluster_with_issuer("ca");
    let before = world.tls.leaves[&Leaf::Server].clone();
    world.spec.tls.certificate_days = 365;
    world.issue_by("ca");
    let issued = world.tls.issued.get_mut(&Leaf::Server);
    issued.unwrap().missing_names = true;
    world.settle();
    assert_eq!(world.tls.leaves[&Leaf::Server], before);
    assert_eq!(world.tls.leaves[&Leaf::Peer], world.tls.issued[&Leaf::Peer]);
    world.now = world.later(89 * DAY + DAY / 2);
    world.settle();
    assert_eq!(
        world.tls.leaves[&Leaf::Server],
        world.tls.issued[&Leaf::Server]
    );
}

#[test]
fn the_status_of_a_new_cluster_says_why_the_operator_cannot_connect() {
    let world = running_cluster(3);
    let mut observed = world.observe(&world);
    observed.record.as_mut().unwrap().record.cluster_id = None;
    observed.members = MemberView::Unknown("db-0 has a certificate for another name".to_owned());
    let status = crate::plan(&observed).status;
    let mut conditions = status.conditions.iter();
    let reconciling = conditions.find(|condition| condition.type_ == "Reconciling");
    let message = &reconciling.unwrap().message;
    assert!(
        message.contains("cannot connect to the members: db-0"),
        "{message}"
    );
}

#[test]
fn a_short_lived_ca_is_not_replaced_too_early() {
    let mut spec = MainstayClusterSpec::default();
    spec.tls.ca_days = 60;
    let mut world = World::new(spec);
    assert_becomes_ready(&mut world);
    assert_steps(&mut world, &[]);
    world.expire_ca(Plane::Peer);
    let steps = world.settle();
    assert!(steps.contains(&"SwitchCa(Peer)".to_owned()), "{steps:#?}");
    assert_steps(&mut world, &[]);
}
