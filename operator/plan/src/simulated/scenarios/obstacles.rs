//! Objects that prevent the creation of a cluster, and changes that others make to a running cluster.

use crate::observed::{Member, Workload};
use crate::simulated::PATCHED;
use mainstay_ids::MemberId;
use mainstay_operator_api::MainstayClusterSpec;
use mainstay_operator_api::storage::Retention;

use super::{assert_becomes_ready, assert_ready, assert_steps};
use crate::simulated::driver::running_cluster;
use crate::simulated::world::{SimVolume, World};

/// Expects that the operator creates no pods, and gives this reason.
fn assert_blocked(world: &mut World, reason: &str, message_part: &str) {
    let steps = world.settle();
    assert!(
        world.workload.is_none() && !steps.iter().any(|step| step.starts_with("record")),
        "{steps:#?}"
    );
    assert_eq!(world.condition("Reconciling"), format!("False {reason}"));
    assert!(
        world.message("Degraded").contains(message_part),
        "{}",
        world.message("Degraded")
    );
}

#[test]
fn volumes_of_a_former_cluster_prevent_a_new_one() {
    let mut world = World::new(MainstayClusterSpec::default());
    world.volumes.insert(
        1,
        SimVolume {
            uid: "old".to_owned(),
            ..SimVolume::default()
        },
    );
    assert_blocked(&mut world, "VolumesFound", "data-db-N (N = 1)");
    world.volumes.clear();
    assert_becomes_ready(&mut world);
}

/// `helm uninstall etcd` leaves the claim `data-etcd-0`. A member of a new cluster `etcd` needs this name for its own claim.
#[test]
fn a_volume_of_others_prevents_a_new_cluster() {
    let mut world = World::new(MainstayClusterSpec::default());
    world.foreign_volumes.insert(2);
    assert_blocked(
        &mut world,
        "ObjectForeign",
        "PersistentVolumeClaim data-db-2",
    );
    world.foreign_volumes.clear();
    assert_becomes_ready(&mut world);
}

#[test]
fn a_new_member_does_not_use_a_volume_of_others() {
    let mut world = running_cluster(3);
    world.foreign_volumes.insert(3);
    world.spec.replicas = 5;
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Degraded"), "True ObjectForeign");
    world.foreign_volumes.clear();
    assert_becomes_ready(&mut world);
}

#[test]
fn objects_of_others_stay_when_the_cluster_is_deleted() {
    let mut spec = MainstayClusterSpec::default();
    spec.storage.when_deleted = Retention::Delete;
    let mut world = World::new(spec);
    world.workload = Some(Workload {
        uid: "theirs".to_owned(),
        foreign: true,
        ..Workload::default()
    });
    let theirs = SimVolume {
        uid: "theirs".to_owned(),
        ..SimVolume::default()
    };
    world.volumes.insert(0, theirs);
    world.settle();
    world.cluster.deleting = true;
    world.settle();
    assert!(world.is_deleted);
    assert!(!world.workload.unwrap().deleting);
    assert!(!world.volumes[&0].deleting);
}

#[test]
fn a_record_of_a_former_cluster_is_refused() {
    let former = running_cluster(3);
    let mut world = World::new(MainstayClusterSpec::default());
    world.cluster.uid = "cluster-2".to_owned();
    world.stored_record = former.stored_record;
    assert_blocked(&mut world, "RecordForeign", "former cluster");
    world.stored_record = None;
    assert_becomes_ready(&mut world);
}

#[test]
fn a_cluster_without_record_is_not_formed_again() {
    let mut world = running_cluster(3);
    let record = world.stored_record.take();
    world.reachable = false;
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Reconciling"), "False RecordLost");
    world.workload = None;
    world.volumes.clear();
    world.pods.clear();
    world.parts.clear();
    let steps = world.settle();
    assert!(
        !steps.iter().any(|step| step.starts_with("record")),
        "{steps:#?}"
    );
    world.stored_record = record;
    world.reachable = true;
    world.settle();
    // The cluster has no volumes now, and the status says so.
    assert_eq!(world.condition("QuorumLost"), "True VolumesLost");
}

#[test]
fn an_unknown_member_stops_all_changes_to_members() {
    let mut world = running_cluster(3);
    let raft = world.raft.as_mut().unwrap();
    raft.list.push(Member {
        id: MemberId(0x77),
        peer_urls: vec!["https://elsewhere:2380".to_owned()],
        learner: true,
        ..Member::default()
    });
    world.spec.replicas = 5;
    world.spec.version = PATCHED.to_owned();
    assert_steps(&mut world, &["record 0 1 2", "apply the StatefulSet"]);
    assert_eq!(world.condition("Degraded"), "True UnknownMember");
    assert!(world.message("Degraded").contains("https://elsewhere:2380"));
    world
        .raft
        .as_mut()
        .unwrap()
        .list
        .retain(|member| member.id != MemberId(0x77));
    assert_becomes_ready(&mut world);
}

#[test]
fn the_storage_class_can_be_corrected_until_the_cluster_has_formed() {
    let mut world = World::new(MainstayClusterSpec::default());
    world.absent_classes.insert("fsat".to_owned());
    world.spec.storage.storage_class_name = Some("fsat".to_owned());
    world.settle();
    assert_eq!(world.condition("Available"), "False Bootstrapping");
    world.spec.storage.storage_class_name = Some("fast".to_owned());
    assert_steps(
        &mut world,
        &[
            "recreate the StatefulSet",
            "delete volume 0",
            "delete volume 1",
            "delete volume 2",
            "apply the StatefulSet",
            "record 0 1 2",
            "record 0 1 2",
        ],
    );
    assert_ready(&world);
    let mut classes = world.volumes.values().map(|volume| volume.class.as_deref());
    assert!(classes.all(|class| class == Some("fast")));
}

#[test]
fn volumes_of_a_formed_cluster_keep_their_storage_class() {
    let mut world = running_cluster(3);
    // A real API server would refuse this change, because the status has a cluster id.
    world.spec.storage.storage_class_name = Some("fast".to_owned());
    assert_steps(&mut world, &[]);
}
