//! Adoption of the volumes of a deleted cluster, and of running members whose record was deleted.

use mainstay_ids::{ClusterId, MemberId};
use mainstay_operator_api::annotation;
use mainstay_operator_api::storage::Retention;

use super::{assert_becomes_ready, assert_ready, assert_steps};
use crate::simulated::driver::running_cluster;
use crate::simulated::world::{Data, SimVolume, World};

fn cluster_id(world: &World) -> ClusterId {
    world.raft.as_ref().unwrap().cluster
}

/// The number of applied entries of each member.
fn applied_entries(world: &World) -> Vec<u64> {
    let volumes = world.volumes.values();
    let data = volumes.filter_map(|volume| volume.data.as_ref());
    data.map(|data| data.applied).collect()
}

/// cloudnative-pg/cloudnative-pg#4192 and #5912: volumes that were kept, or restored by Velero, could not be
/// used by a new cluster.
#[test]
fn retained_volumes_are_adopted_with_their_data() {
    let mut world = running_cluster(3);
    // Replace one member, so that the members have different incarnations.
    world.lose_volume(1);
    world.settle();
    let (former_id, applied) = (cluster_id(&world), applied_entries(&world));
    world.create_again();
    let steps = world.settle();
    assert_ready(&world);
    assert_eq!((cluster_id(&world), world.clusters_formed), (former_id, 1));
    assert!(applied_entries(&world).iter().min() >= applied.iter().min());
    let adds_member = steps.iter().any(|step| step.starts_with("add learner"));
    assert!(!adds_member, "a member was added again: {steps:#?}");
    // The operator forces the kubelet to update the intent files immediately. Otherwise the members would wait for the
    // kubelet's next periodic update.
    let refresh = "refresh pods [0, 1, 2]".to_owned();
    assert!(steps.contains(&refresh), "{steps:#?}");
}

#[test]
fn volumes_are_only_adopted_if_the_spec_says_so() {
    let mut world = running_cluster(3);
    world.create_again();
    world.spec.bootstrap = None;
    world.settle();
    assert_eq!(world.condition("Reconciling"), "False VolumesFound");
    assert!(
        world
            .message("Degraded")
            .contains("spec.bootstrap.adoptVolumes")
    );
    assert_eq!(world.volumes.len(), 3);
}

#[test]
fn a_member_without_volume_gets_its_data_from_the_others() {
    for ordinal in 0..3 {
        let mut world = running_cluster(3);
        let former_id = cluster_id(&world);
        world.create_again();
        world.volumes.remove(&ordinal);
        assert_becomes_ready(&mut world);
        assert_eq!(
            (cluster_id(&world), world.clusters_formed),
            (former_id, 1),
            "without volume {ordinal}"
        );
        assert_eq!(world.raft.as_ref().unwrap().list.len(), 3);
    }
}

/// A cluster that cannot adopt its volumes, because two of the three are missing.
pub(super) fn cluster_with_incomplete_adoption() -> World {
    let mut world = running_cluster(3);
    world.create_again();
    world.volumes.remove(&0);
    world.volumes.remove(&2);
    world.settle();
    assert_eq!(world.condition("QuorumLost"), "True VolumesLost");
    world
}

#[test]
fn with_a_minority_of_volumes_a_person_must_decide() {
    let mut world = cluster_with_incomplete_adoption();
    assert!(world.message("QuorumLost").contains("1 of 3 voters"));
    world.annotate(annotation::RECOVER_QUORUM, "0");
    assert_becomes_ready(&mut world);
    assert_eq!(world.clusters_formed, 1);
}

#[test]
fn volumes_of_removed_members_are_not_adopted() {
    let mut world = running_cluster(5);
    world.spec.storage.when_scaled = Retention::Retain;
    world.spec.replicas = 3;
    world.settle();
    assert_eq!(world.volumes.len(), 5);
    world.create_again();
    assert_becomes_ready(&mut world);
    assert_eq!(world.raft.as_ref().unwrap().list.len(), 3);
    assert_eq!((world.volumes.len(), world.pods.len()), (5, 3));
    // The ordinals of the removed members can be used again: the data on their volumes has an old incarnation.
    world.spec.replicas = 5;
    assert_becomes_ready(&mut world);
}

/// A removed member never starts again. So the status must not say that a restart of the pods will restore the quorum.
#[test]
fn a_removed_member_does_not_count_for_the_quorum() {
    for (lost_volumes, expected) in [
        (&[1, 2][..], "the data of a removed member: db-0."),
        (&[1][..], "1 of 2 voters have their data"),
    ] {
        let mut world = running_cluster(3);
        let id = world.active_member(0).unwrap();
        let raft = world.raft.as_mut().unwrap();
        raft.list.retain(|member| member.id != id);
        world.create_again();
        world
            .volumes
            .retain(|ordinal, _| !lost_volumes.contains(ordinal));
        world.silent_members.insert(2);
        world.settle();
        assert_eq!(world.condition("QuorumLost"), "True VolumesLost");
        let message = world.message("QuorumLost");
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn volumes_of_two_clusters_are_not_mixed() {
    let mut world = running_cluster(3);
    world.create_again();
    let foreign_data = Data {
        id: MemberId(0x77),
        cluster: ClusterId(0x99),
        incarnation: 1,
        ..Data::default()
    };
    let volume = world.volumes.get_mut(&2).unwrap();
    let own_data = volume.data.replace(foreign_data);
    world.settle();
    assert_eq!(world.condition("Reconciling"), "False VolumesFound");
    let message = world.message("Degraded");
    assert!(message.contains("data-db-2 of cluster 99"), "{message}");
    world.volumes.get_mut(&2).unwrap().data = own_data;
    assert_becomes_ready(&mut world);
}

#[test]
fn volumes_that_were_not_adopted_stay_when_the_cluster_is_deleted() {
    let mut world = running_cluster(3);
    world.spec.storage.when_deleted = Retention::Delete;
    world.create_again();
    world
        .volumes
        .get_mut(&2)
        .unwrap()
        .data
        .as_mut()
        .unwrap()
        .cluster = ClusterId(0x99);
    world.settle();
    assert_eq!(world.condition("Reconciling"), "False VolumesFound");
    world.cluster.deleting = true;
    world.settle();
    assert!(world.is_deleted);
    assert_eq!(world.volumes.len(), 3);
    assert!(world.volumes.values().all(|volume| !volume.deleting));
}

#[test]
fn a_claim_with_an_impossible_ordinal_is_ignored() {
    let mut world = running_cluster(3);
    world.create_again();
    world.volumes.insert(4_000_000_000, SimVolume::default());
    assert_becomes_ready(&mut world);
    assert_eq!(world.pods.len(), 3);
}

#[test]
fn a_new_cluster_is_formed_on_empty_volumes() {
    let mut world = running_cluster(3);
    world.create_again();
    world.volumes.remove(&2);
    world.raft = None;
    world.clusters_formed = 0;
    for volume in world.volumes.values_mut() {
        volume.data = None;
    }
    assert_becomes_ready(&mut world);
    assert_eq!(world.clusters_formed, 1);
}

#[test]
fn volumes_of_a_cluster_from_another_namespace_are_refused() {
    let mut world = running_cluster(3);
    world.create_again();
    world.cluster.namespace = "elsewhere".to_owned();
    world.settle();
    assert_eq!(world.condition("Reconciling"), "False VolumesFound");
    assert!(
        world
            .message("Degraded")
            .contains("another name or namespace")
    );
}

#[test]
fn a_lost_record_is_rebuilt_from_the_members() {
    let mut world = running_cluster(3);
    world.lose_volume(1);
    world.settle();
    let before = world.stored_record.take().unwrap().record;
    assert_steps(&mut world, &["record 0 1 2", "record 0 1 2"]);
    assert_ready(&world);
    let after = world.stored_record.clone().unwrap().record;
    let incarnations = |record: &crate::Record| {
        let members = record.members.values();
        members
            .map(|member| (member.incarnation, member.member_id.clone()))
            .collect::<Vec<_>>()
    };
    assert_eq!(incarnations(&after), incarnations(&before));
    assert_eq!(after.cluster_id, before.cluster_id);
}

/// The annotation that requested an earlier recovery is still there. It must not start another recovery.
#[test]
fn a_rebuilt_record_keeps_the_number_of_recoveries() {
    let mut world = running_cluster(3);
    for request in ["0", "1"] {
        world.annotate(annotation::RECOVER_QUORUM, request);
        world.settle();
    }
    world.stored_record = None;
    world.reachable = false;
    world.settle();
    world.reachable = true;
    assert_becomes_ready(&mut world);
    assert_eq!(world.stored_record.unwrap().record.recoveries, 2);
}

#[test]
fn a_lost_record_is_rebuilt_while_a_member_is_down() {
    let mut world = running_cluster(3);
    world.stored_record = None;
    world.pods.remove(&2);
    assert_becomes_ready(&mut world);
    assert_eq!(world.clusters_formed, 1);
}
