//! New clusters that restore a backup.

use crate::observed::{Observed, Probe, RestoreView};
use mainstay_operator_api::MainstayClusterSpec;

use super::{assert_becomes_ready, assert_ready, assert_steps};
use crate::simulated::world::World;
use crate::{Step, plan};

#[test]
fn a_restored_cluster_starts_with_one_member_and_grows() {
    let mut world = World::new(MainstayClusterSpec::default());
    world.restore = RestoreView::Missing("backup nightly is not complete".to_owned());
    world.settle();
    assert_eq!(world.condition("Reconciling"), "False BackupMissing");
    world.restore_from("nightly");
    assert_steps(
        &mut world,
        &[
            "record 0:Bootstrapping",
            "apply the StatefulSet",
            "record 0",
            "record 0",
            // The cluster has today's access rules.
            "record 0",
            // The restore is done. With the new template, pods do not need the backup to start, and are not allowed to read it.
            "apply the StatefulSet",
            "delete pod db-0",
            "record 0 1:Adding",
            "add learner db-1",
            "record 0 1:Joining",
            "scale to 2 pods",
            "promote db-1",
            "record 0 1",
            "record 0 1 2:Adding",
            "add learner db-2",
            "record 0 1 2:Joining",
            "scale to 3 pods",
            "promote db-2",
            "record 0 1 2",
        ],
    );
    assert_ready(&world);
    let record = world.stored_record.clone().unwrap().record;
    assert_eq!(
        (record.restoring(), record.last_incarnations[&0]),
        (None, 1)
    );
    // If the first member loses its volume now, it gets the data from the others. The backup is not used again.
    world.restore = RestoreView::Missing("there is no backup nightly".to_owned());
    world.lose_volume(0);
    assert_becomes_ready(&mut world);
    assert_eq!(world.clusters_formed, 1);
    assert_eq!(
        world
            .stored_record
            .clone()
            .unwrap()
            .record
            .last_incarnations[&0],
        2
    );
}

#[test]
fn a_damaged_snapshot_is_reported() {
    let mut world = World::new(MainstayClusterSpec::default());
    world.restore_from("nightly");
    world.unschedulable.insert(0);
    world.settle();
    let mut observed = world.observe(&world);
    let probe = Probe::of_readiness(Some(
        "snapshot /a.db cannot be restored: checksum\ncode: CannotRestore",
    ));
    observed.probes.insert(0, probe);
    let plan = plan(&observed);
    assert_eq!(plan.step, None);
    let mut conditions = plan.status.conditions.into_iter();
    let degraded = conditions
        .find(|condition| condition.type_ == "Degraded")
        .unwrap();
    assert_eq!(degraded.reason, "RestoreFailed");
    assert!(
        degraded.message.contains("delete the pod"),
        "{}",
        degraded.message
    );
    world.unschedulable.clear();
    assert_becomes_ready(&mut world);
}

/// A new cluster whose backup needs volumes of this size, in GiB.
fn restoring_cluster(gibibytes: u64) -> World {
    let mut world = World::new(MainstayClusterSpec::default());
    world.restore_from("nightly");
    world.restore_bytes = gibibytes << 30;
    world
}

#[test]
fn a_restore_starts_again_on_a_larger_volume() {
    for grows_offline in [false, true] {
        let mut world = restoring_cluster(12);
        world.grows_offline = grows_offline;
        world.settle();
        assert_eq!(world.condition("Degraded"), "True VolumeFull");
        let message = world.message("Degraded");
        assert!(message.contains("at least to 16Gi"), "{message}");
        world.spec.storage.size = "16Gi".to_owned();
        let steps = world.settle();
        let first = [
            "scale to 0 pods",
            "record 0:Bootstrapping",
            "grow volume 0",
            "scale to 1 pods",
        ];
        assert_eq!(steps[..4], first, "{steps:#?}");
        assert_ready(&world);
        // The volumes of the other members have this size from the start.
        assert!(!steps.contains(&"grow volume 1".to_owned()), "{steps:#?}");
        let mut volumes = world.volumes.values();
        assert!(volumes.all(|volume| volume.capacity == 16 << 30));
    }
}

#[test]
fn a_restore_starts_again_if_its_small_claim_was_deleted() {
    let mut world = restoring_cluster(12);
    world.settle();
    world.volumes.get_mut(&0).unwrap().deleting = true;
    assert_steps(&mut world, &["scale to 0 pods", "scale to 1 pods"]);
    assert_eq!(world.condition("Degraded"), "True VolumeFull");
    world.spec.storage.size = "16Gi".to_owned();
    assert_becomes_ready(&mut world);
}

#[test]
fn volumes_grow_automatically_until_the_backup_can_be_restored() {
    let mut world = restoring_cluster(20);
    world.spec.storage.max_size = Some("100Gi".to_owned());
    let steps = world.settle();
    assert_ready(&world);
    let stops = steps.iter().filter(|step| *step == "scale to 0 pods");
    assert_eq!(stops.count(), 2, "{steps:#?}");
    let mut volumes = world.volumes.values();
    assert!(volumes.all(|volume| volume.capacity == 32 << 30));
}

#[test]
fn a_refused_enlargement_for_a_restore_is_cancelled_when_the_limit_is_removed() {
    let mut world = restoring_cluster(12);
    world.spec.storage.max_size = Some("100Gi".to_owned());
    world.no_expansion = true;
    world.run_for(600);
    assert_eq!(world.condition("Degraded"), "True GrowthRefused");
    world.spec.storage.max_size = None;
    world.run_for(600);
    assert_eq!(world.condition("Degraded"), "True VolumeFull");
}

/// A person has enlarged the claim to the limit, and the backup still does not fit.
#[test]
fn a_claim_at_the_limit_that_is_too_small_for_the_backup_is_reported() {
    let mut world = restoring_cluster(60);
    world.settle();
    let volume = world.volumes.get_mut(&0).unwrap();
    (volume.request, volume.capacity) = (32 << 30, 32 << 30);
    world.spec.storage.max_size = Some("32Gi".to_owned());
    world.run_for(600);
    let message = world.message("Degraded");
    assert!(message.contains("at least to 64Gi"), "{message}");
}

#[test]
fn a_volume_that_is_too_small_for_the_snapshot_file_is_enlarged() {
    let mut world = restoring_cluster(12);
    world.settle();
    let mut observed = world.observe(&world);
    observed.probes.clear();
    observed.pods.get_mut(&0).unwrap().lacks_space_to_fetch = true;
    let reason = |observed: &Observed| {
        let mut conditions = plan(observed).status.conditions.into_iter();
        let degraded = conditions.find(|condition| condition.type_ == "Degraded");
        degraded.unwrap().reason
    };
    assert_eq!(reason(&observed), "VolumeFull");
    observed.spec.storage.size = "16Gi".to_owned();
    let stop = Step::ScaleWorkload { replicas: 0 };
    assert_eq!(plan(&observed).step, Some(stop));
}

#[test]
fn a_restore_continues_after_the_storage_class_allows_larger_volumes() {
    let mut world = restoring_cluster(12);
    world.settle();
    world.no_expansion = true;
    world.spec.storage.size = "16Gi".to_owned();
    world.run_for(600);
    let message = world.message("Degraded");
    assert!(message.contains("refuses growth"), "{message}");
    world.no_expansion = false;
    assert_becomes_ready(&mut world);
}
