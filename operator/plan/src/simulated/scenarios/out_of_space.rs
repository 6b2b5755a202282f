//! A member exits because a file does not fit on its volume, but it can start again.

use super::assert_ready;
use super::volumes::have_size;
use crate::simulated::driver::running_cluster;
use crate::simulated::world::World;

/// The first member exits on a full volume and starts again. The file that did not fit is gone, so the volume has much free
/// space afterwards.
fn restart_after_full_disk(world: &mut World) {
    let volume = world.volumes.get_mut(&0).unwrap();
    volume.used_bytes = volume.capacity;
    world.tick();
    world.volumes.get_mut(&0).unwrap().used_bytes /= 2;
    world.tick();
    world.tick();
    assert!(world.pods[&0].running);
}

/// A cluster with volumes of 8Gi, whose first member has just started again.
fn after_restart(replicas: u32, max_size: Option<&str>) -> World {
    let mut world = running_cluster(replicas);
    world.spec.storage.max_size = max_size.map(str::to_owned);
    restart_after_full_disk(&mut world);
    world
}

#[test]
fn the_volumes_are_enlarged_once() {
    for replicas in [1, 3] {
        let mut world = after_restart(replicas, Some("100Gi"));
        world.run_for(600);
        assert!(have_size(&world, 16));
        assert_ready(&world);
    }
}

#[test]
fn the_volumes_are_enlarged_once_if_the_clock_of_the_node_is_ahead() {
    let mut world = after_restart(3, Some("100Gi"));
    world.pods.get_mut(&0).unwrap().out_of_disk = Some(world.later(300));
    world.run_for(600);
    assert!(have_size(&world, 16));
}

/// Adopted claims, for example, can be larger than the spec says.
#[test]
fn claims_that_are_larger_than_the_spec_double_their_size() {
    let mut world = running_cluster(3);
    world.spec.storage.max_size = Some("100Gi".to_owned());
    for volume in world.volumes.values_mut() {
        (volume.request, volume.capacity) = (32 << 30, 32 << 30);
    }
    restart_after_full_disk(&mut world);
    world.run_for(600);
    assert!(have_size(&world, 64));
}

#[test]
fn the_exit_is_reported_for_an_hour() {
    let mut world = after_restart(1, None);
    world.run_for(3000);
    assert_eq!(world.condition("Degraded"), "True VolumeFull");
    world.run_for(700);
    assert_ready(&world);
}

#[test]
fn an_old_exit_does_not_count_when_the_member_fails_for_another_reason() {
    let mut world = after_restart(3, None);
    world.run_for(4000);
    world.spec.storage.max_size = Some("100Gi".to_owned());
    world.pods.get_mut(&0).unwrap().crashing = true;
    world.run_for(60);
    assert!(have_size(&world, 8));
}

#[test]
fn the_exit_is_not_reported_again_after_the_volume_has_grown() {
    let mut world = after_restart(3, None);
    world.run_for(60);
    assert_eq!(world.condition("Degraded"), "True VolumeFull");
    world.spec.storage.size = "16Gi".to_owned();
    world.run_for(600);
    assert_ready(&world);
    // The next enlargement does not complete while the pods run.
    world.grows_offline = true;
    world.spec.storage.size = "32Gi".to_owned();
    world.run_for(60);
    assert_ne!(world.condition("Degraded"), "True VolumeFull");
}

#[test]
fn the_status_does_not_claim_that_small_volumes_have_reached_their_limit() {
    let mut world = after_restart(3, Some("100Gi"));
    world.spec.paused = true;
    world.run_for(60);
    let message = world.message("Degraded");
    assert!(message.contains("the operator enlarges them"), "{message}");
}

#[test]
fn a_refused_enlargement_is_cancelled_when_the_limit_is_removed() {
    let mut world = after_restart(3, Some("100Gi"));
    world.no_expansion = true;
    world.run_for(600);
    assert_eq!(world.condition("Degraded"), "True GrowthRefused");
    world.spec.storage.max_size = None;
    world.run_for(600);
    assert_eq!(world.condition("Degraded"), "True VolumeFull");
    world.run_for(3000);
    assert!(have_size(&world, 8));
    assert_ready(&world);
}

#[test]
fn a_refused_enlargement_is_repeated_with_a_lower_limit() {
    let mut world = after_restart(3, Some("100Gi"));
    world.no_expansion = true;
    world.run_for(600);
    world.spec.storage.max_size = Some("12Gi".to_owned());
    world.no_expansion = false;
    world.run_for(600);
    assert!(have_size(&world, 12));
}

#[test]
fn the_exit_is_reported_while_the_volume_does_not_grow() {
    let mut world = after_restart(3, Some("100Gi"));
    world.grows_offline = true;
    world.run_for(600);
    let message = world.message("Degraded");
    assert!(message.contains("set hibernated to true"), "{message}");
}

#[test]
fn the_exit_is_not_the_reason_when_other_members_are_down() {
    let mut world = after_restart(3, None);
    for ordinal in [1, 2] {
        world.pods.get_mut(&ordinal).unwrap().crashing = true;
    }
    world.run_for(60);
    assert_eq!(world.condition("Degraded"), "True PodsDown");
}
