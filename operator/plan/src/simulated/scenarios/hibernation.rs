//! Hibernated clusters: they have no pods, and keep their volumes.

use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_api::storage::Retention;

use super::{assert_becomes_ready, assert_ready, assert_steps};
use crate::simulated::driver::running_cluster;
use crate::simulated::world::World;

#[test]
fn a_hibernated_cluster_keeps_its_data() {
    let mut world = running_cluster(3);
    let id = world.raft.clone().unwrap().cluster;
    world.spec.hibernated = true;
    assert_steps(&mut world, &["record 0 1 2 hibernated", "scale to 0 pods"]);
    assert_eq!(world.condition("Available"), "False Hibernated");
    assert_eq!(world.condition("QuorumLost"), "False Reconciled");
    assert!(world.pods.is_empty() && world.volumes.len() == 3);
    world.spec.hibernated = false;
    assert_steps(&mut world, &["record 0 1 2", "scale to 3 pods"]);
    assert_ready(&world);
    assert_eq!(
        (world.raft.clone().unwrap().cluster, world.clusters_formed),
        (id, 1)
    );
}

#[test]
fn a_cluster_can_be_created_hibernated() {
    let spec = MainstayClusterSpec {
        hibernated: true,
        ..MainstayClusterSpec::default()
    };
    let mut world = World::new(spec);
    assert_steps(&mut world, &["add the finalizer"]);
    assert_eq!(world.condition("Available"), "False Hibernated");
    world.spec.hibernated = false;
    assert_becomes_ready(&mut world);
}

/// The operator has written the hibernation into its record, but has not stopped the pods yet.
#[test]
fn a_claim_that_is_deleted_just_before_the_pods_stop_loses_no_data() {
    let mut world = running_cluster(3);
    world.spec.hibernated = true;
    world.reconcile();
    assert!(world.stored_record.clone().unwrap().record.hibernated);
    world.volumes.get_mut(&1).unwrap().deleting = true;
    let steps = world.settle();
    let first_steps = ["record 0 1 2", "record 0 1:Replacing 2"];
    assert_eq!(steps[..2], first_steps, "{steps:#?}");
    assert_eq!(world.condition("Ready"), "True Hibernated");
    assert_eq!(world.volumes.len(), 3);
    world.spec.hibernated = false;
    assert_becomes_ready(&mut world);
}

#[test]
fn the_only_member_keeps_running_if_its_claim_is_deleted_just_before_hibernation() {
    let mut world = running_cluster(1);
    world.spec.hibernated = true;
    world.reconcile();
    world.volumes.get_mut(&0).unwrap().deleting = true;
    assert_steps(&mut world, &["record 0"]);
    assert_eq!(world.condition("Reconciling"), "False VolumeLost");
    assert!(world.has_quorum());
}

/// Makes the StatefulSet an owner of all claims, as Kubernetes does if an older operator has created the StatefulSet.
fn make_stateful_set_own_claims(world: &mut World) {
    let uid = world.workload.clone().unwrap().uid;
    for volume in world.volumes.values_mut() {
        volume.owners.insert(uid.clone());
    }
}

/// Somebody deletes the StatefulSet, and Kubernetes deletes everything that it owns.
fn delete_stateful_set(world: &mut World) {
    world.workload.as_mut().unwrap().deleting = true;
    world.tick();
}

#[test]
fn the_volumes_of_a_hibernated_cluster_are_not_deleted_with_its_statefulset() {
    let mut world = running_cluster(3);
    world.spec.hibernated = true;
    world.settle();
    make_stateful_set_own_claims(&mut world);
    let steps = ["recreate the StatefulSet", "apply the StatefulSet"];
    assert_steps(&mut world, &steps);
    assert_eq!(world.condition("Ready"), "True Hibernated");
    delete_stateful_set(&mut world);
    assert_steps(&mut world, &["apply the StatefulSet"]);
    assert_eq!(world.volumes.len(), 3);
    world.spec.hibernated = false;
    assert_becomes_ready(&mut world);
    assert_eq!(world.clusters_formed, 1);
}

#[test]
fn the_volumes_of_removed_members_are_not_deleted_with_the_statefulset() {
    let mut world = running_cluster(5);
    world.spec.storage.when_scaled = Retention::Retain;
    world.spec.replicas = 3;
    world.settle();
    make_stateful_set_own_claims(&mut world);
    let steps = ["recreate the StatefulSet", "apply the StatefulSet"];
    assert_steps(&mut world, &steps);
    delete_stateful_set(&mut world);
    assert_becomes_ready(&mut world);
    assert_eq!(world.volumes.len(), 5);
}
