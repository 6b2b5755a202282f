//! The life cycle of a cluster: bootstrap, pause, deletion.

use crate::observed::Observed;
use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_api::storage::Retention;

use super::{assert_ready, assert_steps};
use crate::simulated::driver::running_cluster;
use crate::simulated::world::World;

/// The steps of every new cluster before the operator writes the record.
const FIRST_STEPS: &[&str] = &[
    "add the finalizer",
    "create the certificates",
    "apply 4 objects",
];

fn first_steps_and(steps: &[&'static str]) -> Vec<&'static str> {
    FIRST_STEPS.iter().chain(steps).copied().collect()
}

#[test]
fn three_members_form_a_cluster_once() {
    let mut world = World::new(MainstayClusterSpec::default());
    assert_steps(
        &mut world,
        &first_steps_and(&[
            "record 0:Bootstrapping 1:Bootstrapping 2:Bootstrapping",
            "apply the StatefulSet",
            "record 0 1 2",
            // Records the version that all members run.
            "record 0 1 2",
        ]),
    );
    assert_ready(&world);
    assert_eq!(world.clusters_formed, 1);
    let status = world.status.clone().unwrap();
    assert_eq!(status.ready.as_deref(), Some("3/3"));
    assert_eq!(status.leader.as_deref(), Some("db-0"));
    assert_eq!(status.version.as_deref(), Some(env!("CARGO_PKG_VERSION")));
}

#[test]
fn a_new_cluster_waits_for_a_member_that_starts_late() {
    let mut world = World::new(MainstayClusterSpec::default());
    world.unschedulable.insert(2);
    world.settle();
    assert_eq!(world.condition("Available"), "False Bootstrapping");
    world.unschedulable.clear();
    assert_steps(&mut world, &["record 0 1 2", "record 0 1 2"]);
    assert_ready(&world);
}

#[test]
fn the_cluster_is_not_ready_before_a_new_template_is_processed() {
    let world = running_cluster(3);
    let mut observed = world.observe(&world);
    let ready_status = |observed: &Observed| {
        let mut conditions = crate::plan(observed).status.conditions.into_iter();
        conditions
            .find(|condition| condition.type_ == "Ready")
            .unwrap()
            .status
    };
    assert_eq!(ready_status(&observed), "True");
    observed.workload.as_mut().unwrap().update_revision.clear();
    assert_eq!(ready_status(&observed), "False");
}

#[test]
fn a_paused_cluster_gets_a_status_but_is_not_changed() {
    let mut world = running_cluster(3);
    world.spec.paused = true;
    world.spec.replicas = 5;
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Reconciling"), "False Paused");
    assert_eq!(world.condition("Available"), "True QuorumServes");
    world.spec.paused = false;
    // Six steps for each of the two new members.
    assert_eq!(world.settle().len(), 12);
    assert_ready(&world);
}

#[test]
fn a_deleted_cluster_keeps_its_volumes() {
    let mut world = running_cluster(3);
    world.cluster.deleting = true;
    assert_steps(
        &mut world,
        &[
            "stop all pods",
            "delete the StatefulSet",
            "remove the finalizer",
        ],
    );
    assert!(world.pods.values().all(|pod| pod.stopping.is_some()));
    assert_eq!(world.volumes.len(), 3);
}

/// If the status reports `RecordLost`, the manual advises to delete the cluster with `whenDeleted: Retain`. The volumes must
/// stay, although the operator cannot update the StatefulSet without a record.
#[test]
fn volumes_stay_if_retain_is_set_after_the_record_was_lost() {
    let mut world = running_cluster(3);
    world.spec.storage.when_deleted = Retention::Delete;
    world.settle();
    world.stored_record = None;
    world.reachable = false;
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Reconciling"), "False RecordLost");
    world.spec.storage.when_deleted = Retention::Retain;
    world.cluster.deleting = true;
    world.settle();
    assert!(world.is_deleted && world.pods.values().all(|pod| pod.stopping.is_some()));
    assert_eq!(world.volumes.len(), 3);
}

/// A silent node does not report to Kubernetes, so a pod on it never finishes stopping.
#[test]
fn a_silent_node_does_not_prevent_the_deletion() {
    let mut world = running_cluster(3);
    world.pods.get_mut(&1).unwrap().silent = true;
    world.cluster.deleting = true;
    world.settle();
    assert!(world.is_deleted && world.workload.is_none());
}

#[test]
fn a_deleted_cluster_deletes_its_volumes_if_the_spec_says_so() {
    let mut world = running_cluster(3);
    world.spec.storage.when_deleted = Retention::Delete;
    world.cluster.deleting = true;
    world.spec.paused = true;
    assert_steps(
        &mut world,
        &[
            "stop all pods",
            "delete the StatefulSet",
            "delete volume 0",
            "delete volume 1",
            "delete volume 2",
            "remove the finalizer",
        ],
    );
    assert!(world.volumes.is_empty() && world.pods.is_empty());
}
