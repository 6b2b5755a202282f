//! Adoption of volumes that a backup tool has restored, or that a person has moved from another Kubernetes cluster.

use mainstay_operator_api::annotation;
use mainstay_operator_api::storage::Retention;

use super::{assert_becomes_ready, assert_ready};
use crate::simulated::driver::running_cluster;
use crate::simulated::world::World;

/// The id of the cluster, and how many clusters were formed.
fn identity(world: &World) -> (u64, u32) {
    (
        world.raft.as_ref().unwrap().cluster.0,
        world.clusters_formed,
    )
}

/// People create the claims by hand, without the labels of the operator.
#[test]
fn claims_without_labels_are_adopted() {
    let mut world = running_cluster(5);
    let before = identity(&world);
    world.create_again();
    let bootstrap = world.spec.bootstrap.take();
    for volume in world.volumes.values_mut() {
        volume.unlabelled = true;
    }
    world.settle();
    assert_eq!(world.condition("Reconciling"), "False ObjectForeign");
    let message = world.message("Degraded");
    let advice = "set spec.bootstrap.adoptVolumes to true";
    assert!(message.contains(advice), "{message}");
    assert!(world.volumes.values().all(|volume| volume.unlabelled));

    world.spec.bootstrap = bootstrap;
    // The former cluster had more members than the new spec requests.
    world.spec.replicas = 3;
    assert_becomes_ready(&mut world);
    assert_eq!(identity(&world), before);
}

/// The claim `data-db-1` may be left from an uninstalled Helm release, and may have the only copy of that release's data.
#[test]
fn claims_of_other_applications_are_not_adopted() {
    let mut world = running_cluster(3);
    world.create_again();
    let volume = world.volumes.remove(&1);
    world.foreign_volumes.insert(1);
    world.settle();
    assert_eq!(world.condition("Reconciling"), "False ObjectForeign");
    assert!(world.stored_record.is_none() && world.pods.is_empty());
    // A person sets the label that the message names.
    let message = world.message("Degraded");
    assert!(message.contains("kubectl label pvc data-db-1"), "{message}");
    world.foreign_volumes.clear();
    world.volumes.extend(volume.map(|volume| (1, volume)));
    assert_becomes_ready(&mut world);
}

/// A person has created claims, and a new cluster must adopt them. The volumes at `foreign_ordinals` have the data of another
/// application. In the simulation, such a volume has `data: None`.
fn with_other_data(foreign_ordinals: &[u32]) -> World {
    let mut world = running_cluster(3);
    world.spec.storage.when_deleted = Retention::Delete;
    world.create_again();
    for (ordinal, volume) in &mut world.volumes {
        volume.unlabelled = true;
        volume.data.take_if(|_| foreign_ordinals.contains(ordinal));
        // The members were stopped before their volumes were moved.
        volume.data.iter_mut().for_each(|data| data.applied = 1000);
    }
    world.settle();
    assert_eq!(world.condition("Reconciling"), "False VolumesFound");
    let message = world.message("Reconciling");
    assert!(message.contains("another application"), "{message}");
    assert_unused(&world, foreign_ordinals);
    world
}

fn assert_unused(world: &World, foreign_ordinals: &[u32]) {
    for ordinal in foreign_ordinals {
        let volume = &world.volumes[ordinal];
        assert!(
            volume.data.is_none() && !volume.deleting,
            "volume {ordinal} was used or deleted"
        );
    }
}

/// A person binds the foreign volumes to claims with other names, so that the cluster can create its own claims.
fn free_claim_names(world: &mut World, foreign_ordinals: &[u32]) {
    for ordinal in foreign_ordinals {
        world.lose_volume(*ordinal);
    }
    world.settle();
}

/// A deleted StatefulSet of etcd can leave a claim such as `data-etcd-0`, with no label that says which application it is for.
#[test]
fn no_cluster_is_formed_on_volumes_with_other_data() {
    let foreign_ordinals = [0, 1, 2];
    let mut world = with_other_data(&foreign_ordinals);
    assert_eq!(world.clusters_formed, 1, "no second cluster is formed");
    world.cluster.deleting = true;
    world.settle();
    assert!(world.is_deleted);
    assert_unused(&world, &foreign_ordinals);
}

/// People can create claims for special disks before they create the cluster.
#[test]
fn a_person_can_let_a_cluster_use_empty_volumes() {
    let mut world = with_other_data(&[0, 1, 2]);
    let message = world.message("Reconciling");
    let command = "kubectl label pvc data-db-0 mainstay.dev/adopted-";
    assert!(message.contains(command), "{message}");
    for volume in world.volumes.values_mut() {
        volume.labels.clear();
    }
    // The cluster that had these volumes no longer exists.
    world.raft = None;
    assert_becomes_ready(&mut world);
}

#[test]
fn a_member_does_not_use_a_volume_with_other_data() {
    let mut world = with_other_data(&[2]);
    assert!(world.has_quorum());
    let mut deleted = world.clone();
    deleted.cluster.deleting = true;
    deleted.settle();
    assert!(deleted.is_deleted);
    assert_eq!(deleted.volumes.len(), 1);
    assert_unused(&deleted, &[2]);

    free_claim_names(&mut world, &[2]);
    assert_ready(&world);
    assert_eq!(world.clusters_formed, 1);
}

#[test]
fn a_recovery_does_not_use_volumes_with_other_data() {
    let mut world = with_other_data(&[1, 2]);
    world.annotate(annotation::RECOVER_QUORUM, "0");
    world.settle();
    assert_eq!(world.condition("Reconciling"), "False VolumesFound");
    assert_unused(&world, &[1, 2]);
    free_claim_names(&mut world, &[1, 2]);
    assert_ready(&world);
    assert_eq!(world.clusters_formed, 1);
}

/// cloudnative-pg/cloudnative-pg#5912: Velero had restored a whole namespace, and the operator never took over the pods.
#[test]
fn a_restored_namespace_is_taken_over_while_its_members_run() {
    let mut world = running_cluster(3);
    world.lose_volume(1);
    world.settle();
    let before = identity(&world);
    world.restore_namespace();
    // The restored StatefulSet starts the members with the restored record.
    (0..10).for_each(|_| world.tick());
    assert!(world.has_quorum());
    let pod_uids = |world: &World| -> Vec<String> {
        let pods = world.pods.values();
        pods.map(|pod| pod.uid.clone()).collect()
    };
    let uids_before = pod_uids(&world);
    assert_becomes_ready(&mut world);
    assert_eq!(identity(&world), before);
    assert_eq!(pod_uids(&world), uids_before);
}

#[test]
fn restored_objects_are_only_taken_over_if_the_spec_says_so() {
    let mut world = running_cluster(3);
    let before = identity(&world);
    world.restore_namespace();
    let bootstrap = world.spec.bootstrap.take();
    world.settle();
    assert_eq!(world.condition("Reconciling"), "False RecordForeign");
    let message = world.message("Degraded");
    let advice = "set spec.bootstrap.adoptVolumes to true";
    assert!(message.contains(advice), "{message}");
    world.spec.bootstrap = bootstrap;
    assert_becomes_ready(&mut world);
    assert_eq!(identity(&world), before);
}

/// Velero copies the volumes one after the other while the members write. So db-0 and db-1 lack entries that they had confirmed.
/// As a majority, they could replace entries that db-2 has applied, and the data of db-2 would differ for ever.
#[test]
fn only_the_newest_of_several_copies_is_used() {
    let survivor = |applied_indexes: [u64; 3]| {
        let mut world = running_cluster(3);
        world.create_again();
        // This request for a recovery was meant for the former cluster, so it must not choose the survivor.
        world.annotate(annotation::RECOVER_QUORUM, "0:0");
        for (volume, applied) in world.volumes.values_mut().zip(applied_indexes) {
            volume.copied = true;
            volume.data.as_mut().unwrap().applied = applied;
        }
        let before = identity(&world);
        let steps = world.settle();
        assert_ready(&world);
        assert_eq!(identity(&world), before);
        let mut steps = steps.iter();
        let chosen = steps.find_map(|step| step.split_once("recovery Forming "));
        chosen.map(|(_, survivor)| survivor.to_owned())
    };
    assert_eq!(survivor([900, 900, 1000]).as_deref(), Some("Some(2)"));
    // The cluster was hibernated before the backup, so all members can continue with their data.
    assert_eq!(survivor([1000, 1000, 1000]), None);
}

/// Replaces the volume of a member by a copy with the same data, and starts the member on it.
fn replace_volume(world: &mut World, ordinal: u32) {
    let volume = world.volumes.get_mut(&ordinal).unwrap();
    volume.uid.push_str("-copy");
    volume.created = world.now;
    world.pods.remove(&ordinal);
}

fn incarnations(world: &World) -> Vec<u64> {
    let members = world
        .stored_record
        .as_ref()
        .unwrap()
        .record
        .members
        .values();
    members.map(|member| member.incarnation).collect()
}

/// A person has restored the volume from a snapshot. The member may lack entries that it had confirmed.
#[test]
fn a_member_that_continues_with_a_copy_of_its_volume_is_replaced() {
    let mut world = running_cluster(3);
    replace_volume(&mut world, 1);
    // The member answers again before the operator sees the new claim.
    (0..5).for_each(|_| world.tick());
    assert!(world.pods[&1].ready);
    let steps = world.settle();
    assert_eq!(steps[0], "record 0 1:Replacing 2", "{steps:#?}");
    assert_ready(&world);
    assert_eq!(incarnations(&world), [1, 2, 1]);
    // The only member of a cluster is not replaced: no other member has newer entries.
    let mut world = running_cluster(1);
    replace_volume(&mut world, 0);
    (0..5).for_each(|_| world.tick());
    assert_becomes_ready(&mut world);
    assert_eq!(incarnations(&world), [1]);
}

/// A person moves the data, for example to another storage class.
#[test]
fn the_data_of_a_hibernated_cluster_can_be_moved_to_other_volumes() {
    let mut world = running_cluster(3);
    world.spec.hibernated = true;
    world.settle();
    (0..3).for_each(|ordinal| replace_volume(&mut world, ordinal));
    world.spec.hibernated = false;
    assert_becomes_ready(&mut world);
    assert_eq!(incarnations(&world), [1, 1, 1]);
}

/// If the StatefulSet is restored too, the members run before the operator can compare their logs.
#[test]
fn copies_are_also_compared_if_their_members_run_already() {
    let mut world = running_cluster(3);
    world.restore_namespace();
    let copies = world.volumes.values_mut();
    copies.for_each(|volume| volume.copied = true);
    (0..10).for_each(|_| world.tick());
    assert!(world.has_quorum());
    let before = identity(&world);
    assert_becomes_ready(&mut world);
    assert_eq!(identity(&world), before);
    let recoveries = |world: &World| world.stored_record.as_ref().unwrap().record.recoveries;
    assert_eq!(recoveries(&world), 1);
    // Now the volumes have the same data. The next cluster continues with all of them.
    world.create_again();
    assert_becomes_ready(&mut world);
    assert_eq!(recoveries(&world), 0);
    // Velero also restores the label that marks a claim as checked. But the label has the old uid, so it does not count.
    world.restore_namespace();
    assert_becomes_ready(&mut world);
    assert_eq!(recoveries(&world), 1);
}
