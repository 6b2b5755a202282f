//! Nodes are drained, and then rebooted or replaced. No person does anything for the members.

use super::{assert_becomes_ready, assert_ready, incarnations};
use crate::simulated::driver::cluster_on;
use crate::simulated::nodes::NodeName;
use crate::simulated::placement::Storage;
use crate::simulated::world::{TICK, World};

const OLD: [NodeName; 5] = ["a1", "b1", "c1", "a2", "b2"];
const NEW: [NodeName; 5] = ["a3", "b3", "c3", "a4", "b4"];
/// More than one replacement takes, and much less than `recovery.replaceAfterSeconds`.
const REPLACEMENT_SECONDS: i64 = 90;
const BOOT_SECONDS: i64 = 180;

/// Runs the operator, and measures how long the cluster cannot lose another member.
struct Upgrade {
    world: World,
    /// The present time with a bare quorum, and the longest one.
    bare_seconds: i64,
    longest: i64,
    total: i64,
}

impl Upgrade {
    fn new(replicas: u32, storage: Storage, nodes: &[NodeName]) -> Upgrade {
        let world = cluster_on(replicas, storage, nodes);
        Upgrade {
            world,
            bare_seconds: 0,
            longest: 0,
            total: 0,
        }
    }

    fn wait(&mut self, seconds: i64) {
        for _ in 0..seconds / TICK {
            self.world.run_for(TICK);
            assert!(self.world.has_quorum());
            let ready = self.world.pods.values().filter(|pod| pod.ready).count();
            let is_bare = ready <= self.world.spec.replicas as usize / 2 + 1;
            self.bare_seconds = if is_bare { self.bare_seconds + TICK } else { 0 };
            self.total += if is_bare { TICK } else { 0 };
            self.longest = self.longest.max(self.bare_seconds);
        }
    }

    fn drain(&mut self, node: NodeName) {
        self.world.drain_node(node);
        let end = self.world.later(900);
        while !self.world.is_drained(node) {
            assert!(self.world.now < end, "{}", self.world.message("Degraded"));
            self.wait(TICK);
        }
    }

    fn retire(&mut self, node: NodeName) {
        self.drain(node);
        self.world.wipe(node);
        self.world.delete_node(node);
    }

    fn finish(&mut self) {
        self.wait(300);
        assert_ready(&self.world);
        assert_eq!(self.world.retained_volumes(), []);
        assert_eq!(self.world.record().unwrap().replacements, []);
    }

    fn assert_on_separate_nodes(&self) {
        let nodes = self.world.pods.values().map(|pod| pod.node);
        assert_eq!(
            std::collections::BTreeSet::from_iter(nodes).len(),
            self.world.pods.len()
        );
    }
}

/// Returns the upgrade after each node was replaced. With `has_surge`, a new node joins before the old one is drained.
fn replace_all_nodes(replicas: u32, has_surge: bool) -> Upgrade {
    let old = &OLD[..replicas as usize];
    let mut upgrade = Upgrade::new(replicas, Storage::Local, old);
    for (old, new) in old.iter().zip(NEW) {
        if has_surge {
            upgrade.world.switch_on(new);
        }
        upgrade.retire(old);
        if !has_surge {
            upgrade.wait(BOOT_SECONDS);
            upgrade.world.switch_on(new);
        }
    }
    upgrade.finish();
    upgrade.assert_on_separate_nodes();
    assert!(incarnations(&upgrade.world).iter().all(|it| *it == 2));
    upgrade
}

#[test]
fn three_members_on_local_disks_follow_their_nodes() {
    assert!(replace_all_nodes(3, true).total <= 3 * REPLACEMENT_SECONDS);
    assert!(replace_all_nodes(3, false).total <= 3 * (BOOT_SECONDS + REPLACEMENT_SECONDS));
}

#[test]
fn five_members_on_local_disks_follow_their_nodes_with_a_spare_member() {
    for has_surge in [true, false] {
        assert_eq!(replace_all_nodes(5, has_surge).longest, 0);
    }
}

#[test]
fn nodes_that_get_a_new_image_keep_their_names() {
    let mut upgrade = Upgrade::new(5, Storage::Local, &OLD);
    for node in OLD {
        upgrade.drain(node);
        upgrade.world.wipe(node);
        upgrade.wait(BOOT_SECONDS);
        upgrade.world.switch_on(node);
        upgrade.world.uncordon(node);
    }
    upgrade.finish();
    upgrade.assert_on_separate_nodes();
    assert_eq!(upgrade.longest, 0);
}

#[test]
fn members_keep_their_data_through_drains_with_reboots() {
    for storage in [Storage::Local, Storage::Zonal] {
        for (replicas, nodes) in [(3, &OLD[..3]), (3, &OLD[..4]), (5, &OLD[..])] {
            let mut upgrade = Upgrade::new(replicas, storage, nodes);
            for node in nodes {
                upgrade.drain(node);
                upgrade.world.switch_off(node);
                upgrade.wait(400);
                upgrade.world.switch_on(node);
                upgrade.world.uncordon(node);
            }
            upgrade.finish();
            assert!(incarnations(&upgrade.world).iter().all(|it| *it == 1));
        }
    }
}

#[test]
fn a_zonal_volume_moves_to_another_node_of_its_zone() {
    let mut upgrade = Upgrade::new(3, Storage::Zonal, &OLD[..4]);
    upgrade.retire("a1");
    upgrade.finish();
    assert_eq!(upgrade.world.node_of(0), "a2");
    assert_eq!(incarnations(&upgrade.world), [1, 1, 1]);
    assert!(upgrade.total <= REPLACEMENT_SECONDS);
}

#[test]
fn a_zonal_volume_waits_for_the_next_node_of_its_zone() {
    let mut upgrade = Upgrade::new(3, Storage::Zonal, &["a1", "b1", "c1", "c2"]);
    upgrade.retire("a1");
    upgrade.wait(BOOT_SECONDS);
    let message = upgrade.world.message("Degraded");
    assert!(message.contains("zone a, where no node"), "{message}");
    upgrade.world.switch_on("a2");
    upgrade.finish();
    assert_eq!(incarnations(&upgrade.world), [1, 1, 1]);
}

#[test]
fn a_member_leaves_a_node_that_stays_cordoned_only_for_a_free_node() {
    let mut world = cluster_on(3, Storage::Local, &OLD[..3]);
    world.drain_node("a1");
    world.run_for(1500);
    assert_eq!(incarnations(&world), [1, 1, 1]);
    let message = world.message("Degraded");
    assert!(
        message.contains("kubectl uncordon a1") && message.contains("add a node"),
        "{message}"
    );
    world.switch_on("a2");
    assert_becomes_ready(&mut world);
    assert_eq!(world.node_of(0), "a2");
}

#[test]
fn the_drain_of_a_node_with_two_of_three_members_ends() {
    let mut upgrade = Upgrade::new(3, Storage::Local, &OLD[..2]);
    upgrade.retire("a1");
    upgrade.world.switch_on("a2");
    upgrade.finish();
}

#[test]
fn the_drain_of_a_node_with_two_of_five_members_soon_regains_a_spare_member() {
    let mut upgrade = Upgrade::new(5, Storage::Local, &OLD[..3]);
    upgrade.retire("a1");
    upgrade.world.switch_on("a2");
    // The second member finds no free node, so it waits for the full time.
    upgrade.wait(600);
    upgrade.finish();
    assert!(upgrade.longest <= REPLACEMENT_SECONDS);
}
