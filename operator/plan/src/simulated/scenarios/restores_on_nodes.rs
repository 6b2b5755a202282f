//! Restores of a backup whose volume only some nodes can mount.

use super::assert_becomes_ready;
use crate::simulated::driver::{cluster_on, world_on};
use crate::simulated::nodes::NodeName;
use crate::simulated::placement::Storage;

const NODES: [NodeName; 4] = ["a1", "a2", "b1", "c1"];

#[test]
fn data_is_replaced_wherever_the_backups_are() {
    for storage in [Storage::Local, Storage::Zonal] {
        for (node, has_archiver) in NODES.into_iter().flat_map(|it| [(it, false), (it, true)]) {
            let mut world = cluster_on(3, storage, &NODES);
            world.keep_backups_on(storage, node, has_archiver);
            world.replace_data("nightly");
            assert_becomes_ready(&mut world);
            assert_eq!(world.clusters_formed, 2, "{storage:?} on {node}");
        }
    }
}

#[test]
fn a_new_cluster_restores_beside_the_archiver_of_another() {
    for node in NODES {
        let mut world = world_on(3, Storage::Zonal, &NODES);
        world.keep_backups_on(Storage::Zonal, node, true);
        world.restore_from("nightly");
        assert_becomes_ready(&mut world);
        assert_eq!(world.node_of(0).get(..1), node.get(..1));
    }
}

#[test]
fn the_empty_first_volume_follows_a_corrected_backup_into_another_zone() {
    let mut world = world_on(3, Storage::Zonal, &NODES);
    world.missing_backups.insert("first".to_owned());
    world.keep_backups_on(Storage::Zonal, "b1", false);
    world.restore_from("first");
    world.run_for(60);
    assert_eq!(world.node_of(0), "b1");
    world.keep_backups_on(Storage::Zonal, "c1", false);
    world.restore_from("second");
    world.run_for(300);
    assert_becomes_ready(&mut world);
    assert_eq!(world.node_of(0), "c1");
}

#[test]
fn members_keep_serving_while_one_of_them_cannot_be_stopped() {
    let mut world = cluster_on(3, Storage::Zonal, &NODES);
    let node = world.node_of(2);
    world.switch_off(node);
    world.run_for(60);
    world.replace_data("nightly");
    world.run_for(120);
    assert_eq!(world.condition("Available"), "True QuorumServes");
    let message = world.message("Degraded");
    assert!(message.contains(node), "{message}");
    world.switch_on(node);
    assert_becomes_ready(&mut world);
    assert_eq!(world.clusters_formed, 2);
}
