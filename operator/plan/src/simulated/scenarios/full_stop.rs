//! Upgrades from releases whose members cannot work beside those of the new release.

use mainstay_intent::reason::OLDER_MEMBER;
use mainstay_operator_api::annotation;
use mainstay_operator_api::recovery::Repair;

use super::way_back::{assert_runs, assert_stays, cluster_of, pods_of};
use crate::simulated::world::World;
use crate::simulated::{BEFORE_PREVIOUS, PREVIOUS, THIS};

/// The tag of an image that does not show that its server is too old.
const TOO_OLD: &str = PREVIOUS;

fn old_cluster(version: &str, replicas: u32) -> World {
    let mut world = cluster_of(version, replicas);
    world.too_old_versions.insert(version.to_owned());
    world
}

fn stuck_rollout(replicas: u32) -> World {
    let mut world = old_cluster(TOO_OLD, replicas);
    world.spec.version = THIS.to_owned();
    world.settle();
    assert_eq!(pods_of(&world, THIS), 1);
    assert_eq!(world.condition("Stalled"), "True OlderMember");
    world
}

fn hibernate(world: &mut World) {
    world.spec.hibernated = true;
    world.settle();
    assert_eq!(world.condition("Ready"), "True Hibernated");
    assert!(world.pods.is_empty());
}

fn wake(world: &mut World) {
    world.spec.hibernated = false;
    world.settle();
}

/// The first members still have their data.
fn assert_same_cluster_runs(world: &World, version: &str) {
    assert_runs(world, version);
    assert_eq!(world.clusters_formed, 1);
    let record = world.record().unwrap();
    assert!(record.members.values().all(|it| it.incarnation == 1));
    assert_eq!(record.recoveries, 0);
}

#[test]
fn a_hibernated_cluster_moves_to_any_later_version() {
    let orders: [fn(&mut World, &str); 3] = [
        |world, version| {
            hibernate(world);
            world.spec.version = version.to_owned();
            world.settle();
            assert_eq!(world.condition("Ready"), "True Hibernated");
        },
        // The version changes in the edit that stops the cluster.
        |world, version| {
            world.spec.version = version.to_owned();
            hibernate(world);
        },
        // The version changes in the edit that wakes the cluster.
        |world, version| {
            hibernate(world);
            world.spec.version = version.to_owned();
        },
    ];
    for (old, new) in [("0.1.0", THIS), ("0.2.0", "1.2.0"), (TOO_OLD, THIS)] {
        for order in orders {
            let mut world = old_cluster(old, 3);
            order(&mut world, new);
            wake(&mut world);
            assert_same_cluster_runs(&world, new);
        }
    }
}

#[test]
fn a_running_cluster_skips_no_release() {
    for old in ["0.1.0", "0.2.0", BEFORE_PREVIOUS] {
        let mut world = old_cluster(old, 3);
        assert_stays(&mut world, THIS, "spec.hibernated");
        hibernate(&mut world);
        wake(&mut world);
        assert_same_cluster_runs(&world, THIS);
    }
}

#[test]
fn a_version_is_not_skipped_while_a_pod_may_still_run() {
    let mut world = old_cluster("0.1.0", 3);
    world.pods.get_mut(&2).unwrap().silent = true;
    (world.spec.hibernated, world.spec.version) = (true, THIS.to_owned());
    world.settle();
    assert_eq!(world.pods.len(), 1);
    assert!(world.template.starts_with("0.1.0/"));
    world.pods.get_mut(&2).unwrap().silent = false;
    hibernate(&mut world);
    assert!(world.template.starts_with(THIS));
}

#[test]
fn a_mistyped_version_can_be_corrected() {
    for (wakes, corrected) in [(false, THIS), (false, "0.1.0"), (true, "0.1.0")] {
        let mut world = old_cluster("0.1.0", 3);
        world.missing_images.insert("0.40.0".to_owned());
        world.spec.version = "0.40.0".to_owned();
        hibernate(&mut world);
        world.spec.hibernated = !wakes;
        world.settle();
        world.spec.version = corrected.to_owned();
        wake(&mut world);
        assert_same_cluster_runs(&world, corrected);
    }
}

/// The record has the new version only when all members have served with it.
#[test]
fn a_cluster_does_not_go_back_after_a_full_stop() {
    for absent in [None, Some(2)] {
        let mut world = old_cluster("0.1.0", 3);
        world.spec.version = THIS.to_owned();
        hibernate(&mut world);
        world.unschedulable.extend(absent);
        wake(&mut world);
        assert_stays(&mut world, "0.1.0", &format!("cannot follow {THIS}"));
    }
}

#[test]
fn a_rollout_stops_at_the_first_member_that_meets_an_older_one() {
    for replicas in [2, 3, 5] {
        let mut world = stuck_rollout(replicas);
        world.spec.recovery.quorum_loss = Repair::Automatic;
        world.spec.recovery.failed_member = Repair::Automatic;
        world.spec.replicas += 2;
        world.annotate(annotation::REPLACE_MEMBER, &format!("{}:1", replicas - 1));
        assert_eq!(world.run_for(4000), Vec::<String>::new());
        assert_eq!(world.has_quorum(), replicas > 2);
        assert_eq!(world.condition("Stalled"), "True OlderMember");
        let message = world.message("Stalled");
        let said = format!("db-{} says: {OLDER_MEMBER}", replicas - 1);
        assert!(message.starts_with(&said), "{message}");
        assert!(message.contains("spec.hibernated"), "{message}");
    }
    assert_eq!(stuck_rollout(3).condition("Degraded"), "True OlderMember");
}

#[test]
fn a_stuck_rollout_is_finished_by_a_hibernation_or_cancelled() {
    for replicas in [2, 3, 5] {
        let mut finished = stuck_rollout(replicas);
        let mut cancelled = finished.clone();
        hibernate(&mut finished);
        wake(&mut finished);
        assert_same_cluster_runs(&finished, THIS);
        cancelled.spec.version = TOO_OLD.to_owned();
        cancelled.settle();
        assert_same_cluster_runs(&cancelled, TOO_OLD);
    }
}

/// The pod of the learner is the first one with the new version.
#[test]
fn a_learner_that_meets_an_older_member_does_not_prevent_the_hibernation() {
    let mut world = old_cluster(TOO_OLD, 3);
    world.spec.replicas = 4;
    while !world.pods.contains_key(&3) {
        world.reconcile();
        world.tick();
    }
    world.spec.version = THIS.to_owned();
    while !world.template.starts_with(THIS) {
        world.reconcile();
    }
    world.pods.remove(&3);
    world.settle();
    assert_eq!(world.condition("Stalled"), "True OlderMember");
    hibernate(&mut world);
    wake(&mut world);
    assert_same_cluster_runs(&world, THIS);
}

#[test]
fn the_only_member_needs_no_hibernation_for_the_next_version() {
    let mut world = old_cluster(TOO_OLD, 1);
    world.spec.version = THIS.to_owned();
    world.settle();
    assert_same_cluster_runs(&world, THIS);
}
