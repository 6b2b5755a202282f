//! Volumes that grow, because the spec says so or because they are nearly full.

use super::{assert_becomes_ready, assert_ready, assert_steps};
use crate::simulated::PATCHED;
use crate::simulated::driver::running_cluster;
use crate::simulated::world::World;

#[test]
fn volumes_grow_in_place() {
    let mut world = running_cluster(3);
    world.spec.storage.size = "16Gi".to_owned();
    assert_steps(
        &mut world,
        &[
            "record 0 1 2",
            "grow volume 0",
            "grow volume 1",
            "grow volume 2",
            "record 0 1 2",
            "recreate the StatefulSet",
            "apply the StatefulSet",
        ],
    );
    assert_ready(&world);
    assert!(
        world
            .volumes
            .values()
            .all(|volume| volume.request == 16 << 30)
    );
    assert_eq!(world.workload.clone().unwrap().storage_request, 16 << 30);
}

/// cloudnative-pg/cloudnative-pg#9301: a disk that was full could not be made larger, because its member was down.
#[test]
fn full_volumes_are_enlarged_while_their_members_are_down() {
    for full_volumes in [1, 3] {
        let mut world = running_cluster(3);
        for ordinal in 0..full_volumes {
            let volume = world.volumes.get_mut(&ordinal).unwrap();
            volume.used_bytes = volume.request;
        }
        world.tick();
        world.settle();
        assert_eq!(world.has_quorum(), full_volumes == 1);
        assert_eq!(world.condition("Degraded"), "True VolumeFull");
        world.spec.storage.size = "16Gi".to_owned();
        assert_becomes_ready(&mut world);
    }
}

/// The API server refuses to enlarge the volumes until a person allows it in the storage class.
#[test]
fn full_volumes_are_enlarged_after_a_refusal() {
    for full_volumes in [1, 3] {
        let mut world = running_cluster(3);
        world.no_expansion = true;
        for ordinal in 0..full_volumes {
            let volume = world.volumes.get_mut(&ordinal).unwrap();
            volume.used_bytes = volume.request;
        }
        world.tick();
        world.spec.storage.size = "16Gi".to_owned();
        world.run_for(600);
        let message = world.message("Degraded");
        assert!(message.contains("refuses growth"), "{message}");
        world.no_expansion = false;
        assert_becomes_ready(&mut world);
    }
}

/// A running cluster whose volumes are filled to `parts / total`.
fn with_used_space(parts: u64, total: u64, max_size: Option<&str>) -> World {
    let mut world = running_cluster(3);
    world.spec.storage.max_size = max_size.map(str::to_owned);
    for volume in world.volumes.values_mut() {
        volume.used_bytes = volume.request / total * parts;
    }
    world
}

#[test]
fn volumes_are_enlarged_automatically_up_to_their_limit() {
    let grow_steps = ["grow volume 0", "grow volume 1", "grow volume 2"];
    let mut world = with_used_space(5, 6, Some("100Gi"));
    let steps = world.settle();
    assert_eq!(steps[1..4], grow_steps, "{steps:#?}");
    assert_ready(&world);
    // The volumes have doubled their size, and new members get the same size.
    let sizes = |world: &World| {
        world
            .volumes
            .values()
            .map(|volume| volume.request >> 30)
            .collect::<Vec<_>>()
    };
    assert_eq!(sizes(&world), [16, 16, 16]);
    world.spec.replicas = 4;
    world.settle();
    assert_eq!(sizes(&world), [16, 16, 16, 16]);
    // The spec can request a larger size.
    world.spec.storage.size = "20Gi".to_owned();
    world.settle();
    assert_eq!(sizes(&world), [20, 20, 20, 20]);
    // One volume becomes full, so its member exits. All volumes double their size again.
    let volume = world.volumes.get_mut(&1).unwrap();
    volume.used_bytes = volume.request;
    world.settle();
    assert_eq!(sizes(&world), [40, 40, 40, 40]);
    assert_ready(&world);
}

/// The member stops because its disk is full, and does not start again.
fn stop_on_full_disk(world: &mut World, ordinal: u32) {
    world.tick();
    let now = world.now;
    let pod = world.pods.get_mut(&ordinal).unwrap();
    (pod.crashing, pod.out_of_disk) = (true, Some(now));
    world.tick();
}

pub(super) fn have_size(world: &World, gibibytes: u64) -> bool {
    let mut volumes = world.volumes.values();
    volumes.all(|volume| volume.request == gibibytes << 30)
}

/// The member stopped while Kubernetes enlarged its volume, and has not started again yet.
#[test]
fn volumes_are_not_enlarged_twice_for_a_member_that_has_not_started_again() {
    let mut world = with_used_space(5, 6, Some("100Gi"));
    while !have_size(&world, 16) {
        world.reconcile();
    }
    stop_on_full_disk(&mut world, 1);
    // Kubernetes has not finished enlarging another volume.
    world.volumes.get_mut(&2).unwrap().capacity = 8 << 30;
    world.run_for(60);
    assert!(have_size(&world, 16));
    world.volumes.get_mut(&2).unwrap().capacity = 16 << 30;
    world.settle();
    assert!(have_size(&world, 16));
}

/// The member stopped on a full disk. Then somebody raised the size in the spec. The member has not started again yet.
#[test]
fn volumes_that_the_spec_has_enlarged_are_not_enlarged_again() {
    let mut world = running_cluster(3);
    stop_on_full_disk(&mut world, 1);
    world.spec.storage.size = "16Gi".to_owned();
    world.spec.storage.max_size = Some("64Gi".to_owned());
    world.settle();
    assert!(have_size(&world, 16));
}

/// A volume may stay small for a long time: a cloud provider may refuse a second change on the same day, or the storage
/// driver may enlarge only volumes that no pod uses.
#[test]
fn a_full_volume_is_reported_while_it_is_not_enlarged() {
    let mut world = with_used_space(19, 20, Some("64Gi"));
    world.grows_offline = true;
    world.settle();
    assert_eq!(world.condition("Degraded"), "True VolumeFull");
    let message = world.message("Degraded");
    assert!(message.contains("set hibernated to true"), "{message}");
    for hibernated in [true, false] {
        world.spec.hibernated = hibernated;
        world.settle();
    }
    assert_ready(&world);
    let mut volumes = world.volumes.values();
    assert!(volumes.all(|volume| volume.capacity == 16 << 30));
}

#[test]
fn a_full_volume_at_its_limit_is_reported() {
    for (max_size, advice) in [
        (None, "set storage.maxSize"),
        (Some("8Gi"), "storage.maxSize: raise storage.maxSize"),
    ] {
        let mut world = with_used_space(19, 20, max_size);
        assert_steps(&mut world, &[]);
        assert_eq!(world.condition("Degraded"), "True VolumeFull");
        let message = world.message("Degraded");
        assert!(
            message.contains("db-0, db-1, db-2") && message.contains(advice),
            "{message}"
        );
        // With more free space, nothing is reported or enlarged.
        let mut world = with_used_space(1, 2, max_size);
        assert_steps(&mut world, &[]);
        assert_ready(&world);
    }
}

#[test]
fn a_storage_class_without_expansion_does_not_delay_an_upgrade_or_a_new_member() {
    let mut world = running_cluster(3);
    world.no_expansion = true;
    world.spec.storage.size = "16Gi".to_owned();
    world.spec.version = PATCHED.to_owned();
    world.spec.replicas = 4;
    world.run_for(1200);
    assert_eq!(world.condition("Degraded"), "True GrowthRefused");
    let status = world.status.clone().unwrap();
    assert_eq!(status.version.as_deref(), Some(PATCHED));
    assert_eq!(status.ready.as_deref(), Some("4/4"));
    world.no_expansion = false;
    assert_becomes_ready(&mut world);
    let volumes = world.volumes.values();
    assert!(volumes.into_iter().all(|volume| volume.request == 16 << 30));
}
