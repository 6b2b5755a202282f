//! Clusters that the operator cannot reach, or that have lost their quorum.

use mainstay_operator_api::annotation;
use mainstay_operator_api::recovery::Repair;

use super::{assert_becomes_ready, assert_ready, assert_steps};
use crate::record::RecoveryPhase;
use crate::simulated::PATCHED;
use crate::simulated::driver::running_cluster;
use crate::simulated::world::World;

fn without_pods(mut world: World, ordinals: &[u32]) -> World {
    for ordinal in ordinals {
        world.unschedulable.insert(*ordinal);
        world.pods.remove(ordinal);
    }
    world.elect();
    world.update_readiness();
    world
}

#[test]
fn nothing_is_changed_while_a_majority_is_down() {
    let mut world = without_pods(running_cluster(3), &[0, 1]);
    world.spec.replicas = 5;
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("QuorumLost"), "True PodsDown");
    assert_eq!(world.condition("Available"), "False PodsDown");
    assert!(
        world
            .message("QuorumLost")
            .contains("comes back with its pods")
    );
    world.spec.replicas = 3;
    world.unschedulable.clear();
    assert_steps(&mut world, &[]);
    assert_ready(&world);
}

#[test]
fn conditions_of_an_unreachable_cluster_are_unknown() {
    let mut world = running_cluster(3);
    world.reachable = false;
    world.spec.replicas = 1;
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Available"), "Unknown StateUnknown");
    assert_eq!(world.condition("Ready"), "Unknown StateUnknown");
    assert!(
        world
            .message("Available")
            .contains("3 pods are ready, but no member answers")
    );
    world.reachable = true;
    assert_becomes_ready(&mut world);
}

#[test]
fn after_a_loss_of_volumes_a_person_requests_the_recovery() {
    let mut world = running_cluster(3);
    world.lose_volume(0);
    world.lose_volume(2);
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("QuorumLost"), "True VolumesLost");
    world.annotate(annotation::RECOVER_QUORUM, "7");
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Reconciling"), "False RecoveryRefused");
    world.annotate(annotation::RECOVER_QUORUM, "0");
    let steps = world.settle();
    let expected = [
        "record 0 1 2 recovery Fencing None",
        "refresh pods [0, 1, 2]",
        "record 0:Held 1:Bootstrapping 2:Held recovery Forming Some(1)",
        "refresh pods [1]",
        "record 0:Held 1 2:Held",
    ];
    assert_eq!(steps[..5], expected, "{steps:#?}");
    assert_ready(&world);
    let status = world.status.clone().unwrap();
    assert_eq!((status.recoveries, status.members.len()), (1, 3));
    // The annotation stays but has no further effect.
    assert_steps(&mut world, &[]);
}

#[test]
fn a_request_for_recovery_is_discarded_while_there_is_a_quorum() {
    let mut world = running_cluster(3);
    world.annotate(annotation::RECOVER_QUORUM, "0");
    assert_steps(&mut world, &["record 0 1 2"]);
    let mut world = without_pods(world, &[1, 2]);
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("QuorumLost"), "True PodsDown");
}

#[test]
fn a_person_can_name_the_survivor() {
    let mut world = running_cluster(3);
    world.lose_volume(0);
    world.unschedulable.insert(1);
    world.pods.remove(&1);
    world.elect();
    world.annotate(annotation::RECOVER_QUORUM, "0:2");
    world.settle();
    let record = world.stored_record.clone().unwrap().record;
    assert_eq!(record.members[&2].incarnation, 2);
    world.unschedulable.clear();
    assert_becomes_ready(&mut world);
}

/// The members do not report the end of their logs, so the operator cannot choose the member with the newest log.
#[test]
fn the_survivor_must_be_named_if_several_members_have_volumes() {
    let mut world = running_cluster(3);
    world.hides_logs = true;
    world.lose_volume(0);
    world.lose_volume(2);
    world.settle();
    world.annotate(annotation::RECOVER_QUORUM, "0");
    assert_becomes_ready(&mut world);

    let mut world = running_cluster(5);
    world.hides_logs = true;
    for ordinal in 0..3 {
        world.lose_volume(ordinal);
    }
    world.settle();
    world.annotate(annotation::RECOVER_QUORUM, "0");
    world.settle();
    assert_eq!(world.condition("Reconciling"), "False RecoveryRefused");
    assert!(world.message("Reconciling").contains("\"1:<ordinal>\""));
    world.annotate(annotation::RECOVER_QUORUM, "1:4");
    assert_becomes_ready(&mut world);
}

#[test]
fn a_member_without_data_cannot_be_the_survivor() {
    let mut world = running_cluster(3);
    world.lose_volume(1);
    world.lose_volume(2);
    world.settle();
    world.annotate(annotation::RECOVER_QUORUM, "0:1");
    world.settle();
    assert_eq!(world.condition("Reconciling"), "False RecoveryRefused");
    let message = world.message("Reconciling");
    assert!(message.contains("names db-1, whose volume"), "{message}");
    world.annotate(annotation::RECOVER_QUORUM, "0:0");
    assert_becomes_ready(&mut world);
}

/// Two of five members have their data. The first survivor loses its data before it has formed a cluster.
#[test]
fn a_person_can_name_another_survivor_during_a_recovery() {
    let mut world = running_cluster(5);
    (2..5).for_each(|ordinal| world.lose_volume(ordinal));
    world.settle();
    world.annotate(annotation::RECOVER_QUORUM, "0");
    let first_survivor = (0..300).find_map(|_| {
        world.tick();
        world.reconcile();
        let recovery = world.stored_record.as_ref()?.record.recovery.as_ref()?;
        let is_forming = recovery.phase == RecoveryPhase::Forming;
        recovery.survivor.filter(|_| is_forming)
    });
    let first_survivor = first_survivor.unwrap();
    world.volumes.get_mut(&first_survivor).unwrap().data = None;
    world.settle();
    assert_eq!(world.condition("Reconciling"), "True Recovering");
    let message = world.message("Reconciling");
    assert!(message.contains("\"1:<ordinal>\""), "{message}");
    world.annotate(annotation::RECOVER_QUORUM, &format!("1:{first_survivor}"));
    world.settle();
    assert_eq!(world.condition("Reconciling"), "True Recovering");
    world.annotate(
        annotation::RECOVER_QUORUM,
        &format!("1:{}", 1 - first_survivor),
    );
    assert_becomes_ready(&mut world);
    assert_eq!(world.status.unwrap().recoveries, 2);
}

/// The disk of db-1 has failed, so its server cannot confirm that it has stopped.
#[test]
fn a_recovery_can_continue_without_a_member_that_crashes() {
    let mut world = running_cluster(5);
    (2..5).for_each(|ordinal| world.lose_volume(ordinal));
    world.pods.get_mut(&1).unwrap().crashing = true;
    world.settle();
    world.annotate(annotation::RECOVER_QUORUM, "0");
    world.run_for(900);
    assert_eq!(world.condition("Reconciling"), "False MemberStalled");
    let message = world.message("Reconciling");
    assert!(message.contains("\"1:<ordinal>\""), "{message}");
    world.annotate(annotation::RECOVER_QUORUM, "1:0");
    world.run_for(900);
    assert_becomes_ready(&mut world);
}

/// A cluster that is being recovered from db-0, the only member that still has its volume.
fn recovering_cluster(mut world: World) -> World {
    world.lose_volume(1);
    world.lose_volume(2);
    world.settle();
    world.annotate(annotation::RECOVER_QUORUM, "0");
    world.reconcile();
    let record = &world.stored_record.as_ref().unwrap().record;
    assert!(record.recovery.is_some(), "{record:?}");
    world
}

/// The image registry was lost together with the nodes, so a person must change the image in the spec.
#[test]
fn a_corrected_spec_reaches_the_pods_during_a_recovery() {
    let mut world = running_cluster(3);
    world
        .missing_images
        .insert(env!("CARGO_PKG_VERSION").to_owned());
    world.pods.remove(&0);
    let mut world = recovering_cluster(world);
    world.settle();
    assert_eq!(world.condition("Degraded"), "True ImageUnavailable");
    world.spec.version = PATCHED.to_owned();
    assert_becomes_ready(&mut world);
}

#[test]
fn a_deleted_statefulset_is_created_again_during_a_recovery() {
    let mut world = recovering_cluster(running_cluster(3));
    world.workload = None;
    world.pods.clear();
    assert_becomes_ready(&mut world);
}

/// The disks are full. A person requests a recovery first, and raises the size of the volumes only later.
#[test]
fn volumes_grow_during_a_recovery() {
    let mut world = running_cluster(3);
    for volume in world.volumes.values_mut() {
        volume.used_bytes = volume.request;
    }
    world.tick();
    world.settle();
    world.annotate(annotation::RECOVER_QUORUM, "0");
    world.settle();
    assert_eq!(world.condition("Reconciling"), "True Recovering");
    world.spec.storage.size = "16Gi".to_owned();
    assert_becomes_ready(&mut world);
}

#[test]
fn a_recovery_can_be_automatic() {
    let mut world = running_cluster(3);
    world.spec.recovery.quorum_loss = Repair::Automatic;
    world.lose_volume(1);
    world.lose_volume(2);
    assert_steps(&mut world, &[]);
    let steps = world.run_for(900);
    assert_eq!(steps[0], "record 0 1 2 recovery Fencing None", "{steps:#?}");
    assert_becomes_ready(&mut world);
}

#[test]
fn there_is_no_automatic_recovery_while_the_volumes_exist() {
    let mut world = running_cluster(3);
    world.spec.recovery.quorum_loss = Repair::Automatic;
    let mut world = without_pods(world, &[1, 2]);
    assert_eq!(world.run_for(3600), Vec::<String>::new());
}
