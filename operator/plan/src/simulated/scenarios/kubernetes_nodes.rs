//! What the simulated Kubernetes does with nodes, zones and attachments. The other scenarios with nodes rely on this.

use super::{assert_becomes_ready, assert_ready};
use crate::simulated::driver::{cluster_on, world_on};
use crate::simulated::nodes::{GRACE_SECONDS, TOLERATION_SECONDS};
use crate::simulated::placement::Storage;
use crate::simulated::world::{TICK, World};

fn waiting(world: &World, ordinal: u32) -> Option<&str> {
    world.pods[&ordinal].waiting.as_deref()
}

#[test]
fn members_spread_over_nodes_and_zones() {
    let world = cluster_on(3, Storage::Local, &["a1", "a2", "b1", "c1"]);
    assert_eq!([0, 1, 2].map(|it| world.node_of(it)), ["a1", "b1", "c1"]);
}

#[test]
fn the_pod_of_a_dead_node_is_unready_later_and_never_stops() {
    let mut world = cluster_on(3, Storage::Zonal, &["a1", "a2", "b1", "c1"]);
    world.switch_off("a1");
    world.run_for(GRACE_SECONDS - TICK);
    assert!(world.pods[&0].ready && world.active_member(0).is_none());
    world.run_for(TOLERATION_SECONDS);
    assert!(!world.pods[&0].ready && world.pods[&0].stopping.is_none());
    world.run_for(100);
    assert!(world.pods[&0].stopping.is_some());
    world.node("a1").is_out_of_service = true;
    assert_becomes_ready(&mut world);
    assert_eq!(world.node_of(0), "a2");
}

#[test]
fn a_volume_stays_attached_until_its_node_is_known_to_be_off() {
    let mut world = cluster_on(3, Storage::Zonal, &["a1", "a2", "b1", "c1"]);
    world.switch_off("a1");
    world.run_for(GRACE_SECONDS + TICK);
    world.pods.remove(&0);
    world.run_for(120);
    assert_eq!(world.node_of(0), "a2");
    assert_eq!(waiting(&world, 0), Some("ContainerCreating"));
    world.delete_node("a1");
    assert_becomes_ready(&mut world);
}

#[test]
fn a_member_runs_without_its_kubelet() {
    let mut world = cluster_on(3, Storage::Local, &["a1", "b1", "c1"]);
    world.stop_kubelet("b1");
    world.run_for(GRACE_SECONDS + TOLERATION_SECONDS + 20);
    assert!(!world.pods[&1].ready && world.active_member(1).is_some());
    world.switch_on("b1");
    assert_becomes_ready(&mut world);
}

#[test]
fn a_local_volume_keeps_its_pod_from_other_nodes() {
    let mut world = cluster_on(3, Storage::Local, &["a1", "a2", "b1", "c1"]);
    world.drain_node("a1");
    world.run_for(60);
    assert!(world.is_drained("a1"));
    assert_eq!(waiting(&world, 0), Some("Unschedulable"));
    world.wipe("a1");
    world.switch_on("a1");
    world.uncordon("a1");
    world.run_for(60);
    assert_eq!(waiting(&world, 0), Some("ContainerCreating"));
}

#[test]
fn a_cut_zone_returns() {
    let mut world = cluster_on(3, Storage::Zonal, &["a1", "b1", "c1"]);
    world.cut_zone("a");
    world.run_for(120);
    assert!(world.has_quorum() && world.active_member(0).is_none());
    world.heal_zone("a");
    assert_becomes_ready(&mut world);
}

#[test]
fn a_restoring_pod_runs_where_it_can_mount_the_backups() {
    let mut world = world_on(3, Storage::Zonal, &["a1", "b1", "c1"]);
    world.keep_backups_on(Storage::Zonal, "c1", true);
    world.restore_from("nightly");
    world.settle();
    assert_ready(&world);
    assert_eq!(world.node_of(0), "c1");
}
