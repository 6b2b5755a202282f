//! Members with much data need long to catch up, and their files can be much smaller than the quota.

use super::volumes::have_size;
use super::{assert_becomes_ready, assert_ready, incarnations};
use crate::record::Position;
use crate::simulated::driver::running_cluster;
use crate::simulated::world::World;

const GIB: u64 = 1 << 30;
const ENTRIES: u64 = 25_000_000;

fn large_cluster() -> World {
    let mut world = running_cluster(3);
    world.raft.as_mut().unwrap().applied = ENTRIES;
    world.run_for(120);
    world
}

/// Member 2 has lost its volume, and its successor joins.
fn joining() -> World {
    let mut world = large_cluster();
    world.lose_volume(2);
    world
}

/// Member 2 is at each position for a minute. Returns the conditions `Reconciling` at the ends of these minutes, without
/// repetitions.
fn pass(world: &mut World, positions: impl IntoIterator<Item = Position>) -> Vec<String> {
    let conditions = positions.into_iter().map(|position| {
        world.behind.insert(2, position);
        let steps = world.run_for(60);
        assert!(steps.len() <= 10, "{steps:#?}");
        world.condition("Reconciling")
    });
    let mut conditions = Vec::from_iter(conditions);
    conditions.dedup();
    conditions
}

/// A snapshot that takes this many minutes.
fn snapshot(minutes: u64) -> impl Iterator<Item = Position> {
    let remaining = (1..=minutes).rev();
    remaining.map(|minutes| Position::RemainingBytes(minutes * GIB))
}

fn stay(position: Position, minutes: usize) -> impl Iterator<Item = Position> {
    std::iter::repeat_n(position, minutes)
}

/// Lets member 2 catch up. The status must not report a problem until the cluster is ready.
fn assert_finishes(world: &mut World) {
    world.behind.clear();
    for _ in 0..100 {
        world.run_for(1);
        assert!(!world.condition("Reconciling").contains("Stalled"));
    }
    assert_ready(world);
    assert!(world.record().unwrap().catch_ups.is_empty());
}

#[test]
fn a_learner_is_not_stalled_while_its_snapshot_and_its_log_move() {
    let mut world = joining();
    assert_eq!(pass(&mut world, snapshot(60)), ["True Replacing"]);
    assert_eq!(
        world.message("Reconciling"),
        "db-2: receiving a snapshot, 1Gi remain"
    );
    // It verifies and opens the files.
    let opening = stay(Position::Applied(0), 8);
    let log = (1..60).map(|minute| Position::Applied(minute * 100_000));
    assert_eq!(pass(&mut world, opening.chain(log)), ["True Replacing"]);
    assert_finishes(&mut world);
    assert_eq!(incarnations(&world), [1, 1, 2]);
}

#[test]
fn a_learner_is_stalled_until_something_moves_again() {
    for stuck in [Position::RemainingBytes(GIB), Position::Applied(7)] {
        let mut world = joining();
        let conditions = pass(&mut world, snapshot(30).chain(stay(stuck, 13)));
        assert_eq!(conditions, ["True Replacing", "False MemberStalled"]);
        assert!(world.run_for(3600).is_empty());
        pass(&mut world, snapshot(3));
        assert_eq!(world.condition("Reconciling"), "True Replacing");
        assert_finishes(&mut world);
    }
}

#[test]
fn a_learner_that_has_never_moved_is_stalled_after_ten_minutes() {
    let mut world = joining();
    pass(&mut world, stay(Position::Applied(0), 11));
    assert_eq!(world.condition("Reconciling"), "False MemberStalled");
}

#[test]
fn snapshots_that_begin_again_and_again_are_no_progress() {
    let mut world = joining();
    let attempt = || snapshot(15).chain(stay(Position::Applied(0), 2));
    let attempts = |count| (0..count).flat_map(|_| attempt());
    assert_eq!(pass(&mut world, attempts(3)), ["True Replacing"]);
    pass(&mut world, attempts(1));
    assert_eq!(pass(&mut world, attempts(2)), ["False MemberStalled"]);
}

#[test]
fn a_rollout_waits_for_a_new_pod_that_gets_a_snapshot() {
    let mut world = large_cluster();
    world.spec.pod_template.annotations = [("a".to_owned(), "b".to_owned())].into();
    let old_pod = world.pods[&2].uid.clone();
    while world.pods.get(&2).is_some_and(|pod| pod.uid == old_pod) {
        world.run_for(1);
    }
    assert_eq!(pass(&mut world, snapshot(60)), ["True RollingOut"]);
    assert!(world.condition("Degraded").starts_with("False"));
    pass(&mut world, stay(Position::RemainingBytes(GIB), 12));
    assert_eq!(world.condition("Reconciling"), "False RolloutStalled");
    // A member that only follows the new writes is unready for another reason.
    pass(&mut world, stay(Position::Applied(u64::MAX), 12));
    assert_eq!(world.condition("Reconciling"), "False RolloutStalled");
    world.behind.clear();
    assert_becomes_ready(&mut world);
}

/// The volumes have 8Gi.
fn with_large_quota() -> World {
    let mut world = running_cluster(3);
    world.spec.quota = Some("100Gi".to_owned());
    assert_becomes_ready(&mut world);
    assert_eq!(world.workload.as_ref().unwrap().quota, Some(100 * GIB));
    world
}

/// Leaves only the reserve free, so that the members refuse writes and keep running.
fn fill_volumes(world: &mut World) {
    for volume in world.volumes.values_mut() {
        volume.used_bytes = volume.capacity - (416 << 20);
    }
    world.run_for(600);
}

#[test]
fn volumes_below_the_quota_grow_to_their_limit_and_are_then_reported() {
    let mut world = with_large_quota();
    world.spec.storage.max_size = Some("16Gi".to_owned());
    fill_volumes(&mut world);
    assert!(have_size(&world, 16));
    assert_ready(&world);
    fill_volumes(&mut world);
    assert_eq!(world.condition("Degraded"), "True VolumeFull");
    assert!(world.message("Degraded").contains("raise storage.maxSize"));
}

#[test]
fn a_quota_above_the_volumes_stays_if_the_statefulset_is_missing_while_they_grow() {
    let mut world = with_large_quota();
    world.no_expansion = true;
    world.spec.storage.size = "16Gi".to_owned();
    world.run_for(60);
    world.workload = None;
    world.run_for(60);
    assert_eq!(world.workload.as_ref().unwrap().quota, Some(100 * GIB));
}
