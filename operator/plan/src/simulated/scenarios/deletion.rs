//! Foreground and orphan deletions. In a foreground deletion, which Argo CD uses, Kubernetes first deletes the objects of a
//! cluster, including the operator's record. In an orphan deletion, these objects stay.

use mainstay_operator_api::storage::Retention;

use super::adoption::cluster_with_incomplete_adoption;
use super::assert_steps;
use crate::observed::TlsView;
use crate::simulated::driver::running_cluster;
use crate::simulated::world::World;

/// Kubernetes begins to delete all objects of the cluster.
fn begin_foreground_deletion(world: &mut World) {
    (world.cluster.deleting, world.cluster.foreground) = (true, true);
    world.stored_record = None;
    world.tls = TlsView::default();
    world.parts.clear();
    world.workload.as_mut().unwrap().deleting = true;
}

fn delete_in_foreground(world: &mut World) {
    world.spec.storage.when_deleted = Retention::Delete;
    begin_foreground_deletion(world);
    // The operator does not reconcile before the pods have stopped: it is busy, or it is down.
    for _ in 0..60 {
        world.tick();
    }
    assert!(world.pods.is_empty() && world.workload.is_none());
    // Kubernetes removes its finalizer as soon as the objects of the cluster are gone.
    world.cluster.foreground = false;
    world.settle();
    assert!(world.is_deleted);
}

/// Usually the admission policy of the chart refuses the deletion, but the chart can be installed without that policy.
#[test]
fn a_protected_cluster_continues_with_its_volumes() {
    let mut world = running_cluster(3);
    world.spec.deletion_protection = true;
    let cluster_id = world.raft.as_ref().unwrap().cluster;
    begin_foreground_deletion(&mut world);
    // The operator creates nothing during the foreground deletion, because Kubernetes would delete new objects too.
    assert_steps(&mut world, &[]);
    assert!(world.pods.is_empty() && world.workload.is_none());
    assert_eq!(world.condition("Reconciling"), "True DeletionRefused");
    assert_eq!(world.condition("QuorumLost"), "True PodsDown");
    world.cluster.foreground = false;
    world.settle();
    assert_eq!(world.condition("Available"), "True QuorumServes");
    assert_eq!(world.condition("Degraded"), "True DeletionRefused");
    let raft = world.raft.as_ref().unwrap();
    assert_eq!((raft.cluster, raft.list.len()), (cluster_id, 3));
    assert_eq!(world.clusters_formed, 1);
}

#[test]
fn a_foreground_deletion_also_deletes_the_volumes() {
    let mut world = running_cluster(3);
    delete_in_foreground(&mut world);
    assert!(world.volumes.is_empty() && world.pods.is_empty());
}

#[test]
fn a_foreground_deletion_also_deletes_adopted_volumes() {
    let mut world = running_cluster(3);
    world.create_again();
    world.settle();
    delete_in_foreground(&mut world);
    assert!(world.volumes.is_empty());
}

#[test]
fn a_foreground_deletion_also_deletes_the_volumes_of_a_hibernated_cluster() {
    let mut world = running_cluster(3);
    world.spec.hibernated = true;
    world.settle();
    delete_in_foreground(&mut world);
    assert!(world.volumes.is_empty());
}

#[test]
fn volumes_that_were_not_adopted_stay_after_a_foreground_deletion() {
    let mut world = cluster_with_incomplete_adoption();
    delete_in_foreground(&mut world);
    assert!(world.volumes[&1].data.is_some());
}

/// The user has given up the adoption, and has removed `bootstrap` from the spec.
#[test]
fn volumes_of_an_abandoned_adoption_stay_after_a_foreground_deletion() {
    let mut world = cluster_with_incomplete_adoption();
    world.spec.bootstrap = Default::default();
    delete_in_foreground(&mut world);
    assert!(world.volumes[&1].data.is_some());
}

#[test]
fn volumes_stay_after_a_foreground_deletion_if_the_record_was_lost_earlier() {
    let mut world = running_cluster(3);
    (world.stored_record, world.reachable) = (None, false);
    world.settle();
    world.spec.storage.when_deleted = Retention::Delete;
    begin_foreground_deletion(&mut world);
    world.settle();
    assert!(world.is_deleted);
    assert_eq!(world.volumes.len(), 3);
}

/// The user has removed the owner of the StatefulSet, so that its pods keep running.
#[test]
fn volumes_stay_while_the_stateful_set_of_somebody_else_uses_them() {
    let mut world = running_cluster(3);
    world.spec.storage.when_deleted = Retention::Delete;
    begin_foreground_deletion(&mut world);
    let workload = world.workload.as_mut().unwrap();
    (workload.deleting, workload.foreign) = (false, true);
    world.run_for(60);
    assert_eq!(world.volumes.len(), 3);
    assert!(world.volumes.values().all(|volume| !volume.deleting));
}

/// The operator was down when the record was lost, and is back only after Kubernetes has orphaned the StatefulSet.
#[test]
fn orphaned_objects_stay_even_if_the_record_is_lost() {
    for adopts in [false, true] {
        let mut world = running_cluster(3);
        world.spec.storage.when_deleted = Retention::Delete;
        world.spec.hibernated = true;
        world.settle();
        (world.cluster.deleting, world.stored_record) = (true, None);
        let workload = world.workload.as_mut().unwrap();
        (workload.foreign, workload.restored) = (!adopts, adopts);
        world.settle();
        assert!(world.is_deleted && world.workload.is_some());
        assert_eq!(world.volumes.len(), 3);
    }
}

/// The operator may see the deletion before or after Kubernetes has removed the owner from the objects of the cluster.
#[test]
fn pods_and_volumes_stay_if_the_objects_are_orphaned() {
    for (is_owner_removed, adopts) in [(false, false), (true, false), (true, true)] {
        let mut world = running_cluster(3);
        if adopts {
            world.create_again();
        }
        world.spec.storage.when_deleted = Retention::Delete;
        world.settle();
        (world.cluster.deleting, world.cluster.orphaning) = (true, !is_owner_removed);
        if is_owner_removed {
            world.stored_record.as_mut().unwrap().orphaned = true;
            let workload = world.workload.as_mut().unwrap();
            (workload.foreign, workload.restored) = (!adopts, adopts);
        }
        world.settle();
        assert!(world.is_deleted);
        assert_eq!(world.workload.map(|workload| workload.replicas), Some(3));
        assert_eq!(world.volumes.len(), 3);
        assert!(world.volumes.values().all(|volume| !volume.deleting));
    }
}
