//! Objects that the operator cannot write: a policy refuses them, or another controller changes them back. The operator
//! continues with its other work.

use mainstay_operator_api::MainstayClusterSpec;

use crate::is_rolling_out;
use crate::observed::{Leaf, Plane};
use crate::step::{ObjectGroup, Part};

use super::{assert_becomes_ready, assert_ready};
use crate::simulated::driver::running_cluster;
use crate::simulated::world::World;

/// The spec changes the pods, but a policy refuses the new StatefulSet.
fn with_refused_template() -> World {
    let mut world = running_cluster(3);
    let template = ObjectGroup::Part(Part::Workload);
    world.interference.refused.insert(template);
    let annotations = &mut world.spec.pod_template.annotations;
    annotations.insert("team".to_owned(), "data".to_owned());
    world
}

/// Deletes the volume of a member, and expects that the operator replaces the member.
fn assert_member_is_replaced(world: &mut World) {
    world.lose_volume(1);
    let steps = world.run_for(900);
    assert!(world.pods[&1].ready, "{steps:#?}");
    assert_eq!(world.condition("Degraded"), "True ApplyFailed");
}

#[test]
fn members_are_replaced_while_the_template_is_refused() {
    let mut world = with_refused_template();
    assert_member_is_replaced(&mut world);
    assert_eq!(world.condition("Stalled"), "True ApplyFailed");
    assert!(world.message("Degraded").contains("the StatefulSet"));
    world.interference.refused.clear();
    let steps = world.settle();
    assert_eq!(steps[0], "apply the StatefulSet", "{steps:#?}");
    assert_ready(&world);
    let mut pods = world.pods.values();
    assert!(pods.all(|pod| pod.revision.contains("team")));
}

#[test]
fn a_corrected_template_is_applied_before_other_work() {
    let mut world = with_refused_template();
    world.run_for(60);
    world.interference.refused.clear();
    world.spec.replicas = 4;
    world.cluster.generation += 1;
    let steps = world.settle();
    assert_eq!(steps[0], "apply the StatefulSet", "{steps:#?}");
    assert_ready(&world);
}

#[test]
fn a_cluster_with_a_refused_template_can_be_hibernated() {
    let mut world = with_refused_template();
    world.spec.hibernated = true;
    world.run_for(120);
    assert!(world.pods.is_empty());
    world.spec.hibernated = false;
    world.run_for(120);
    assert!(world.has_quorum());
}

#[test]
fn volumes_grow_while_the_template_is_refused() {
    let mut world = with_refused_template();
    world.spec.storage.size = "16Gi".to_owned();
    world.run_for(120);
    let mut volumes = world.volumes.values();
    assert!(volumes.all(|volume| volume.request == 16 << 30));
    // The operator has kept the old StatefulSet. Without it, lost pods would not be created again.
    assert!(world.workload.is_some());
    world.interference.refused.clear();
    assert_becomes_ready(&mut world);
}

#[test]
fn members_are_replaced_while_certificates_are_refused() {
    let mut world = running_cluster(3);
    let secrets = ObjectGroup::Secrets(Plane::Client);
    world.interference.refused.insert(secrets);
    let soon = world.later(3600);
    for leaf in world.tls.leaves.values_mut() {
        leaf.not_after = soon;
    }
    assert_member_is_replaced(&mut world);
    // Only the Secrets of the plane `Client` are refused, so the certificate of the plane `Peer` is renewed.
    let expiry = |world: &World, leaf: Leaf| world.tls.leaves[&leaf].not_after;
    assert_eq!(expiry(&world, Leaf::Server), soon);
    assert!(expiry(&world, Leaf::Peer) > soon);
    world.interference.refused.clear();
    assert_becomes_ready(&mut world);
    assert!(expiry(&world, Leaf::Server) > soon);
}

#[test]
fn a_new_cluster_gets_the_certificates_that_were_refused_at_first() {
    let mut world = World::new(MainstayClusterSpec::default());
    let secrets = ObjectGroup::Secrets(Plane::Peer);
    world.interference.refused.insert(secrets);
    let steps = world.run_for(60);
    assert_eq!(steps[1], "create the certificates", "{steps:#?}");
    assert!(world.stored_record.is_none());
    world.interference.refused.clear();
    let steps = world.settle();
    assert_eq!(steps[..2], ["create the Peer CA", "IssueLeaf(Peer)"]);
    assert_ready(&world);
}

/// The spec requests a name that the certificate lacks. The operator issues new certificates, but the name is still missing.
#[test]
fn members_are_replaced_while_a_certificate_lacks_a_name() {
    let mut world = running_cluster(3);
    let server = world.tls.leaves.get_mut(&Leaf::Server).unwrap();
    server.missing_names = true;
    let secrets = ObjectGroup::Secrets(Plane::Client);
    world.interference.reverted.insert(secrets);
    assert_member_is_replaced(&mut world);
}

#[test]
fn members_are_replaced_while_another_controller_changes_an_object_back() {
    let mut world = running_cluster(3);
    world.parts.remove(&Part::ClientService);
    let service = ObjectGroup::Part(Part::ClientService);
    world.interference.reverted.insert(service);
    assert_member_is_replaced(&mut world);
    let message = world.message("Degraded");
    assert!(message.contains("change it back"), "{message}");
    world.interference.reverted.clear();
    assert_becomes_ready(&mut world);
}

/// After an upgrade of the operator, one cluster at a time replaces its pods. Here another controller keeps reverting the
/// template of one cluster. The other clusters must not wait for this cluster.
#[test]
fn a_template_that_another_controller_changes_back_does_not_count_as_a_rollout() {
    let mut world = running_cluster(3);
    let template = ObjectGroup::Part(Part::Workload);
    world.interference.reverted.insert(template);
    world.operator_version = 2;
    world.run_for(60);
    let mut observed = world.observe(&world);
    assert!(is_rolling_out(&observed));
    world.results.add_to(&mut observed);
    assert!(!is_rolling_out(&observed));
}
