//! Members that do not run because of their volume, or because their node does not respond. The operator either continues
//! to repair and change the cluster, or says in the status what it waits for.

use mainstay_operator_api::annotation;
use mainstay_operator_api::recovery::Repair;
use mainstay_operator_api::storage::Retention;

use super::{assert_becomes_ready, assert_ready, assert_steps};
use crate::simulated::driver::running_cluster;
use crate::simulated::world::{SimPod, World};

/// Replaces the last of five members, and lets `problem` stop the pod of the new learner.
fn with_broken_learner(world: World, problem: fn(&mut SimPod)) -> World {
    let mut world = world;
    world.lose_volume(4);
    let is_joining = |world: &World| {
        let raft = world.raft.as_ref().unwrap();
        raft.list.iter().any(|member| member.learner) && world.pods.contains_key(&4)
    };
    while !is_joining(&world) {
        world.reconcile();
        world.tick();
    }
    let pod = world.pods.get_mut(&4).unwrap();
    (pod.running, pod.ready) = (false, false);
    problem(pod);
    world.elect();
    world
}

fn assert_pod_is_ready(world: &World, ordinal: u32) {
    assert!(
        world.pods[&ordinal].ready,
        "{}",
        world.message("Reconciling")
    );
}

#[test]
fn a_crashing_learner_gets_a_new_volume() {
    let mut world = with_broken_learner(running_cluster(5), |pod| pod.crashing = true);
    let volume = world.volumes[&4].uid.clone();
    world.run_for(900);
    assert_ready(&world);
    assert_ne!(world.volumes[&4].uid, volume);
    world.lose_volume(3);
    world.run_for(300);
    assert_ready(&world);
}

#[test]
fn with_manual_repair_a_crashing_learner_is_replaced_on_request() {
    let mut world = running_cluster(5);
    world.spec.recovery.failed_member = Repair::Manual;
    let mut world = with_broken_learner(world, |pod| pod.crashing = true);
    world.run_for(1200);
    assert_eq!(world.condition("Reconciling"), "False MemberStalled");
    world.annotate(annotation::REPLACE_MEMBER, "4:2");
    assert_becomes_ready(&mut world);
}

#[test]
fn a_learner_on_a_silent_node_does_not_delay_the_replacement_of_failed_members() {
    // Otherwise the operator gives the learner a new volume and pod.
    let mut world = running_cluster(5);
    world.spec.recovery.failed_member = Repair::Manual;
    let mut world = with_broken_learner(world, |pod| pod.silent = true);
    world.run_for(700);
    assert_eq!(world.condition("Reconciling"), "False MemberUnavailable");
    let message = world.message("Reconciling");
    assert!(message.contains("kubectl delete node far"), "{message}");
    // To replace the members that fail now, the operator first removes the learner. It adds the learner again only after the
    // learner's old pod has stopped. That pod does not stop while its node is silent.
    for ordinal in [3, 2] {
        world.lose_volume(ordinal);
        world.run_for(300);
        assert_pod_is_ready(&world, ordinal);
    }
    assert_eq!(world.condition("Reconciling"), "False MemberUnavailable");
    let pod = world.pods.get_mut(&4).unwrap();
    (pod.silent, pod.node_gone) = (false, true);
    assert_becomes_ready(&mut world);
}

#[test]
fn a_removed_member_on_a_silent_node_does_not_delay_the_replacement_of_a_failed_one() {
    let mut world = running_cluster(5);
    let pod = world.pods.get_mut(&4).unwrap();
    (pod.silent, pod.running, pod.ready) = (true, false, false);
    world.elect();
    // The pod of a volume that stays is not deleted by force.
    world.spec.storage.when_scaled = Retention::Retain;
    world.spec.replicas = 4;
    world.settle();
    assert_eq!(world.condition("Reconciling"), "False MemberUnavailable");
    world.lose_volume(1);
    world.run_for(300);
    assert_pod_is_ready(&world, 1);
    world.pods.get_mut(&4).unwrap().silent = false;
    assert_becomes_ready(&mut world);
    assert_eq!(world.raft.clone().unwrap().list.len(), 4);
}

#[test]
fn a_cluster_with_a_learner_that_does_not_run_can_be_hibernated() {
    let mut world = running_cluster(3);
    world.unschedulable.insert(3);
    world.spec.replicas = 4;
    world.run_for(700);
    world.spec.hibernated = true;
    assert_steps(
        &mut world,
        &["record 0 1 2 3:Joining hibernated", "scale to 0 pods"],
    );
    assert_eq!(world.condition("Ready"), "True Hibernated");
    world.unschedulable.clear();
    world.spec.hibernated = false;
    assert_becomes_ready(&mut world);
}

#[test]
fn the_status_says_which_node_prevents_the_hibernation() {
    let mut world = running_cluster(3);
    let pod = world.pods.get_mut(&2).unwrap();
    (pod.silent, pod.running, pod.ready) = (true, false, false);
    world.elect();
    world.spec.hibernated = true;
    world.settle();
    assert_eq!(world.condition("Reconciling"), "False MemberUnavailable");
    let message = world.message("Reconciling");
    assert!(message.contains("kubectl delete node far"), "{message}");
    world.pods.get_mut(&2).unwrap().silent = false;
    world.settle();
    assert_eq!(world.condition("Ready"), "True Hibernated");
}

/// The pod on the silent node may still run. Its member would then run at the same time as the recovered cluster.
#[test]
fn a_recovery_waits_for_a_member_on_a_silent_node() {
    let mut world = running_cluster(3);
    let pod = world.pods.get_mut(&0).unwrap();
    (pod.silent, pod.running, pod.ready) = (true, false, false);
    world.lose_volume(1);
    assert_steps(&mut world, &[]);
    world.annotate(annotation::RECOVER_QUORUM, "0:2");
    world.settle();
    assert_eq!(world.condition("Reconciling"), "False MemberUnavailable");
    let message = world.message("Reconciling");
    assert!(message.contains("db-0 to stop"), "{message}");
    assert!(message.contains("kubectl delete node far"), "{message}");
    let pod = world.pods.get_mut(&0).unwrap();
    (pod.silent, pod.node_gone) = (false, true);
    assert_becomes_ready(&mut world);
    assert_eq!(world.stored_record.clone().unwrap().record.recoveries, 1);
}
