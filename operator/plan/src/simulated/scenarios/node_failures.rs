//! Nodes and zones fail, and their members are stranded.

use mainstay_operator_api::annotation;
use mainstay_operator_api::recovery::Repair;
use mainstay_operator_api::storage::Retention;

use super::{assert_becomes_ready, assert_ready, incarnations};
use crate::simulated::driver::cluster_on;
use crate::simulated::nodes::{GRACE_SECONDS, NodeName, Rights};
use crate::simulated::placement::Storage;
use crate::simulated::world::{TICK, World};

const NODES: [NodeName; 6] = ["a1", "b1", "c1", "a2", "b2", "c2"];
/// Just less than `recovery.replaceAfterSeconds`.
const GRACE: i64 = 590;

fn assert_says(world: &World, text: &str) {
    let message = world.message("Degraded");
    assert!(message.contains(text), "{message}");
    assert_ne!(world.message("Reconciling"), "nothing to do");
}

fn reimage(world: &mut World, node: NodeName) {
    world.wipe(node);
    world.switch_on(node);
}

/// A cluster in which the successor of `db-0` does not catch up.
fn with_old_volume() -> World {
    let mut world = cluster_on(3, Storage::Local, &NODES[..4]);
    world.slow_learners = true;
    world.switch_off("a1");
    world.run_for(1500);
    assert_eq!(
        (incarnations(&world), world.site.released.len()),
        (vec![2, 1, 1], 1)
    );
    world
}

#[test]
fn a_node_returns_under_its_name_with_an_empty_disk() {
    let mut world = cluster_on(3, Storage::Local, &NODES[..3]);
    reimage(&mut world, "a1");
    assert_eq!(world.run_for(GRACE), Vec::<String>::new());
    assert_says(&world, "db-0: node a1 does not mount its volume");
    assert_says(&world, "600 s, the operator replaces");
    let steps = world.run_for(120);
    assert_eq!(steps[..2], ["retain a volume", "record 0:Replacing 1 2"]);
    assert_eq!(steps.last().unwrap(), "release a volume");
    assert_ready(&world);
    assert!(world.budget_allows(1));
}

#[test]
fn a_member_on_a_dead_node_is_replaced_without_a_person() {
    for (storage, is_cut) in [
        (Storage::Local, false),
        (Storage::Zonal, false),
        (Storage::Zonal, true),
    ] {
        let mut world = cluster_on(3, storage, &NODES);
        if is_cut {
            world.cut_zone("a")
        } else {
            world.switch_off("a1")
        }
        world.run_for(GRACE_SECONDS + GRACE);
        assert_eq!(incarnations(&world), [1, 1, 1]);
        assert_says(&world, "node a1 does not answer");
        world.run_for(120);
        assert_ready(&world);
        assert_eq!(world.retained_volumes(), []);
    }
}

#[test]
fn the_zone_of_the_leader_is_cut_off_and_returns() {
    // The second cut outlasts the toleration of the pod.
    for seconds in [100, 500] {
        let mut world = cluster_on(3, Storage::Zonal, &NODES[..4]);
        let leader = |world: &World| world.status.clone().unwrap().leader.unwrap();
        assert_eq!(leader(&world), "db-0");
        world.cut_zone("a");
        world.run_for(2 * TICK);
        assert_ne!(leader(&world), "db-0");
        assert_eq!(world.condition("Ready"), "False MemberUnavailable");
        world.run_for(seconds);
        assert_says(&world, "node a1 does not answer");
        world.heal_zone("a");
        assert_becomes_ready(&mut world);
        assert_eq!(incarnations(&world), [1, 1, 1]);
    }
}

#[test]
fn five_members_outlive_a_zone_whose_nodes_are_deleted() {
    let mut world = cluster_on(5, Storage::Zonal, &NODES);
    for node in ["a1", "a2"] {
        world.switch_off(node);
        world.delete_node(node);
    }
    world.run_for(GRACE);
    assert_says(&world, "zone a, where no node takes pods");
    world.run_for(300);
    assert_ready(&world);
}

#[test]
fn a_volume_that_is_attached_to_a_dead_node_is_given_up() {
    let mut world = cluster_on(3, Storage::Zonal, &NODES);
    world.switch_off("a1");
    world.run_for(GRACE_SECONDS + TICK);
    world.pods.remove(&0);
    world.run_for(GRACE);
    assert_says(&world, "attached to another node");
    assert_becomes_ready(&mut world);
}

#[test]
fn a_slow_image_and_a_lack_of_cpu_cost_no_volume() {
    let mut world = cluster_on(3, Storage::Local, &NODES);
    world.node("a1").pulls_slowly = true;
    world.pods.remove(&0);
    assert_eq!(world.run_for(1500), Vec::<String>::new());
    world.node("a1").pulls_slowly = false;
    world.unschedulable.insert(1);
    world.pods.remove(&1);
    assert_eq!(world.run_for(1500), Vec::<String>::new());
    assert_says(&world, "node b1, where its pod does not fit");
}

#[test]
fn the_old_volume_stays_until_the_successor_votes() {
    let mut world = with_old_volume();
    world.slow_learners = false;
    assert_becomes_ready(&mut world);
    assert_eq!(world.retained_volumes(), []);
}

#[test]
fn the_old_volume_does_not_leak() {
    let changes: [fn(&mut World); 3] = [
        |world| world.spec.replicas = 1,
        |world| world.stored_record = None,
        |world| {
            world.spec.storage.when_deleted = Retention::Delete;
            world.cluster.deleting = true;
        },
    ];
    for change in changes {
        let mut world = with_old_volume();
        change(&mut world);
        world.slow_learners = false;
        world.settle();
        assert_eq!(world.retained_volumes(), []);
    }
}

#[test]
fn the_old_volume_outlives_a_cluster_that_keeps_its_volumes() {
    let mut world = with_old_volume();
    world.cluster.deleting = true;
    world.settle();
    assert_eq!(world.retained_volumes().len(), 1);
}

#[test]
fn a_member_waits_for_its_node_while_a_successor_would_have_no_place() {
    for (nodes, has_no_spare_disk, advice) in [(3, false, "add a node"), (4, true, "no volume")] {
        for is_drained in [false, true] {
            let mut world = cluster_on(3, Storage::Local, &NODES[..nodes]);
            world.site.has_no_spare_disk = has_no_spare_disk;
            if is_drained {
                world.drain_node("a1");
                world.run_for(900);
            }
            world.switch_off("a1");
            world.run_for(1500);
            assert_says(&world, advice);
            world.switch_on("a1");
            world.uncordon("a1");
            assert_becomes_ready(&mut world);
            assert_eq!(incarnations(&world), [1, 1, 1]);
        }
    }
}

#[test]
fn a_successor_without_a_node_names_the_old_volume() {
    let mut world = cluster_on(3, Storage::Local, &NODES[..4]);
    world.switch_off("a1");
    world.unschedulable.insert(0);
    world.run_for(1500);
    assert_says(&world, "Its old PersistentVolume stays");
    world.unschedulable.clear();
    assert_becomes_ready(&mut world);
}

#[test]
fn a_drain_that_the_operator_has_missed_costs_no_wait() {
    let mut world = cluster_on(3, Storage::Local, &NODES[..4]);
    world.pods.remove(&0);
    world.wipe("a1");
    world.delete_node("a1");
    world.run_for(90);
    assert_ready(&world);
}

#[test]
fn a_deleted_node_has_time_to_register_again_if_no_disk_is_spare() {
    let mut world = cluster_on(3, Storage::Local, &NODES[..4]);
    world.site.has_no_spare_disk = true;
    world.switch_off("a1");
    world.delete_node("a1");
    world.run_for(GRACE);
    world.switch_on("a1");
    assert_becomes_ready(&mut world);
    assert_eq!(incarnations(&world), [1, 1, 1]);
}

#[test]
fn a_rollout_and_a_learner_get_past_a_dead_node() {
    let mut world = cluster_on(3, Storage::Local, &NODES);
    world.annotate(annotation::RESTART, "now");
    world.run_for(4 * TICK);
    world.switch_off("c1");
    world.run_for(900);
    assert_ready(&world);
    (world.spec.replicas, world.slow_learners) = (4, true);
    world.run_for(60);
    world.switch_off(world.node_of(3));
    world.slow_learners = false;
    world.run_for(900);
    assert_ready(&world);
}

#[test]
fn a_person_decides_if_the_spec_or_the_permissions_say_so() {
    for (rights, repair) in [
        (Rights::All, Repair::Manual),
        (Rights::Reads, Repair::Automatic),
        (Rights::Namespace, Repair::Automatic),
    ] {
        let mut world = cluster_on(3, Storage::Local, &NODES);
        (world.site.rights, world.spec.recovery.failed_member) = (rights, repair);
        world.switch_off("a1");
        assert_eq!(world.run_for(1500), Vec::<String>::new());
        assert_says(&world, "node a1");
        assert_says(&world, "kubectl mainstay -n default member replace db db-0");
        world.annotate(annotation::REPLACE_MEMBER, "0:1");
        assert_becomes_ready(&mut world);
    }
}

#[test]
fn a_deleted_node_may_return_and_needs_no_permission_to_patch() {
    let mut world = cluster_on(3, Storage::Local, &NODES);
    world.site.rights = Rights::Reads;
    world.switch_off("a1");
    world.delete_node("a1");
    assert_eq!(world.run_for(GRACE), Vec::<String>::new());
    assert_says(&world, "node a1, which no longer exists");
    world.run_for(200);
    assert_ready(&world);
}

#[test]
fn a_leader_without_its_kubelet_hands_over_and_stays_a_member() {
    let mut world = cluster_on(3, Storage::Zonal, &NODES);
    world.stop_kubelet("a1");
    let steps = world.run_for(GRACE_SECONDS + TICK);
    assert_eq!(steps, ["move the leader from db-0 to db-1"]);
    assert_eq!(world.run_for(1500), Vec::<String>::new());
    assert_eq!(world.status.clone().unwrap().ready.unwrap(), "2/3");
    assert_says(&world, "the kubelet of node a1 does not report");
    world.annotate(annotation::REPLACE_MEMBER, "0:1");
    assert_becomes_ready(&mut world);
}

#[test]
fn the_status_counts_a_dead_member_before_kubernetes_does() {
    let mut world = cluster_on(3, Storage::Zonal, &NODES);
    world.switch_off("b1");
    world.run_for(TICK);
    assert_eq!(world.status.clone().unwrap().ready.unwrap(), "2/3");
    assert_eq!(world.condition("Ready"), "False MemberUnavailable");
}

/// cozystack/etcd-operator#368: the pods did not come back after all nodes were shut down.
#[test]
fn all_nodes_reboot_and_the_last_one_is_late() {
    for ends_pods in [false, true] {
        let mut world = cluster_on(3, Storage::Local, &NODES[..3]);
        NODES[..3].iter().for_each(|node| world.switch_off(node));
        world.pods.retain(|_, _| !ends_pods);
        world.run_for(1500);
        world.switch_on("a1");
        world.switch_on("b1");
        world.run_for(GRACE);
        world.switch_on("c1");
        assert_becomes_ready(&mut world);
        assert_eq!(incarnations(&world), [1, 1, 1]);
    }
}

#[test]
fn two_nodes_die_and_one_returns_after_the_recovery() {
    let mut world = cluster_on(3, Storage::Local, &NODES[..5]);
    for node in ["a1", "b1"] {
        world.switch_off(node);
    }
    assert_eq!(world.run_for(1500), Vec::<String>::new());
    assert_says(&world, "kubectl delete node b1");
    assert!(!world.message("Degraded").contains("member replace"));
    world.annotate(annotation::RECOVER_QUORUM, "0");
    world.run_for(60);
    assert_eq!(world.condition("Stalled"), "True MemberUnavailable");
    for node in ["a1", "b1"] {
        world.delete_node(node);
    }
    world.run_for(400);
    assert_ready(&world);
    world.switch_on("a1");
    assert_eq!(world.run_for(120), Vec::<String>::new());
}

#[test]
fn a_recovery_does_not_wait_for_volumes_that_cannot_be_mounted() {
    let mut world = cluster_on(3, Storage::Local, &NODES[..3]);
    for node in ["a1", "b1"] {
        reimage(&mut world, node);
    }
    assert_eq!(world.run_for(900), Vec::<String>::new());
    assert_says(&world, "kubectl mainstay -n default recover db");
    world.annotate(annotation::RECOVER_QUORUM, "0");
    world.run_for(1800);
    assert_ready(&world);
}

/// kubernetes/kubernetes#113139: a pending pod whose claim was deleted never got a new claim.
#[test]
fn the_claim_of_a_pending_pod_is_deleted() {
    let mut world = cluster_on(3, Storage::Local, &NODES[..3]);
    world.drain_node("b1");
    world.run_for(20);
    world.volumes.get_mut(&1).unwrap().deleting = true;
    world.run_for(120);
    assert_ready(&world);
}
