//! A new CA for clients. The operator does not see which files clients have loaded, so it gives clients time to load
//! the new ones.

use mainstay_operator_api::annotation;

use super::assert_ready;
use crate::observed::{Certificate, Leaf, Plane};
use crate::simulated::PATCHED;
use crate::simulated::driver::running_cluster;
use crate::simulated::world::World;

const DAY: i64 = 24 * 3600;

/// A cluster that replaces its CA for clients, 80 days before the old one expires. Also returns the fingerprint of the old CA.
fn with_new_ca() -> (World, String) {
    let mut world = running_cluster(3);
    let expires = world.later(80 * DAY);
    let authority = world.tls.cas.get_mut(&Plane::Client).unwrap();
    authority.signing.not_after = expires;
    let old_ca = authority.signing.fingerprint.clone();
    world.settle();
    (world, old_ca)
}

fn server_certificate(world: &World) -> &Certificate {
    &world.tls.leaves[&Leaf::Server]
}

#[test]
fn clients_have_time_to_load_new_files() {
    let (mut world, old_ca) = with_new_ca();
    // Clients do not trust the new CA yet, so the server keeps its certificate from the old CA.
    assert_eq!(server_certificate(&world).issuer, old_ca);
    assert_eq!(server_certificate(&world).bundle.len(), 2);
    let message = world.message("Reconciling");
    assert!(message.contains("clients must load"), "{message}");
    world.now = world.later(30 * DAY);
    world.settle();
    // The server now has a certificate from the new CA. It still trusts the old CA, because clients may have old certificates.
    assert_ne!(server_certificate(&world).issuer, old_ca);
    assert!(server_certificate(&world).bundle.contains(&old_ca));
    world.now = world.later(30 * DAY);
    world.settle();
    assert!(!server_certificate(&world).bundle.contains(&old_ca));
    assert_ready(&world);
    assert_eq!(world.message("Reconciling"), "nothing to do");
}

#[test]
fn other_work_does_not_wait_for_clients() {
    let (mut world, old_ca) = with_new_ca();
    assert_ready(&world);
    let old_peer_ca = world.tls.cas[&Plane::Peer].signing.fingerprint.clone();
    world.expire_ca(Plane::Peer);
    world.spec.replicas = 4;
    world.spec.version = PATCHED.to_owned();
    world.settle();
    assert_ready(&world);
    assert_eq!(world.pods.len(), 4);
    assert!(
        world
            .pods
            .values()
            .all(|pod| pod.revision.starts_with(PATCHED))
    );
    assert_ne!(world.tls.cas[&Plane::Peer].signing.fingerprint, old_peer_ca);
    assert_eq!(server_certificate(&world).issuer, old_ca);
}

/// A person requests a new CA, for example because somebody has stolen the key of the old one.
#[test]
fn a_requested_ca_does_not_wait_for_clients() {
    let (mut world, old_ca) = with_new_ca();
    world.annotate(annotation::ROTATE_CA, "today");
    world.settle();
    assert_ready(&world);
    let certificate = server_certificate(&world);
    assert!(
        certificate.issuer != old_ca && certificate.bundle.len() == 1,
        "{certificate:?}"
    );
    assert!(
        world
            .stored_record
            .clone()
            .unwrap()
            .record
            .rotation
            .is_empty()
    );
}

fn add_extra_name(world: &mut World) {
    let certificate = world.tls.leaves.get_mut(&Leaf::Server).unwrap();
    (certificate.missing_names, certificate.missing_extra_names) = (true, true);
}

#[test]
fn a_deleted_ca_warns_and_the_status_says_why_a_new_name_is_missing() {
    let mut world = running_cluster(3);
    world.tls.cas.remove(&Plane::Client);
    let mut warnings = Vec::new();
    for _ in 0..3 {
        warnings.extend(world.reconcile().events.into_iter().filter(|it| it.warning));
    }
    let warns = warnings.iter().any(|it| it.note.contains("Secret db-ca"));
    assert!(warns, "{warnings:?}");
    world.settle();
    assert_ready(&world);

    add_extra_name(&mut world);
    world.settle();
    assert_eq!(world.condition("Ready"), "False NamesMissing");
    assert!(world.message("Ready").contains(annotation::ROTATE_CA));
    world.annotate(annotation::ROTATE_CA, "now");
    world.settle();
    assert_ready(&world);
    assert_eq!(world.condition("TLSReady"), "True CertificatesValid");
}

#[test]
fn a_planned_replacement_warns_and_does_not_hold_a_new_name_back() {
    let (mut world, old_ca) = with_new_ca();
    add_extra_name(&mut world);
    world.settle();
    assert_ready(&world);
    assert_eq!(world.condition("TLSReady"), "True AuthorityChanging");
    assert!(!world.message("TLSReady").contains("Secret db-ca"));
    let certificate = server_certificate(&world);
    assert!(certificate.issuer == old_ca && !certificate.missing_names);
}
