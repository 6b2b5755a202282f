//! Going back to an earlier minor version. Format 5 stands for a format that the previous release lacks.

use mainstay_operator_api::maintenance::MaintenanceWindow;
use mainstay_operator_api::{MainstayClusterSpec, annotation};

use super::{assert_ready, assert_steps};
use crate::simulated::world::World;
use crate::simulated::{BEFORE_PREVIOUS, PREVIOUS, THIS};

pub(super) fn cluster_of(version: &str, replicas: u32) -> World {
    let mut world = World::new(MainstayClusterSpec {
        replicas,
        ..MainstayClusterSpec::default()
    });
    assert_rolls(&mut world, version);
    world
}

pub(super) fn pods_of(world: &World, version: &str) -> usize {
    let prefix = format!("{version}/");
    let pods = world.pods.values();
    pods.filter(|pod| pod.revision.starts_with(&prefix)).count()
}

/// Sets the version, and reconciles until this number of pods has it and all pods are ready.
fn roll_partly(world: &mut World, version: &str, count: usize) {
    world.spec.version = version.to_owned();
    for _ in 0..200 {
        world.reconcile();
        world.tick();
        if pods_of(world, version) == count && world.pods.values().all(|pod| pod.ready) {
            return;
        }
    }
    panic!("{count} pods never ran {version}");
}

pub(super) fn assert_runs(world: &World, version: &str) {
    assert_ready(world);
    assert_eq!(pods_of(world, version), world.pods.len());
    let record = world.record().unwrap();
    assert_eq!(record.version.as_deref(), Some(version));
    assert_eq!(record.abandoned_release, None);
}

fn assert_rolls(world: &mut World, version: &str) {
    world.spec.version = version.to_owned();
    world.settle();
    assert_runs(world, version);
}

/// The operator takes no step towards this version, and says why.
pub(super) fn assert_stays(world: &mut World, version: &str, reason: &str) {
    world.spec.version = version.to_owned();
    assert_steps(world, &[]);
    assert_refused(world, reason);
}

pub(super) fn assert_refused(world: &World, reason: &str) {
    assert_eq!(world.condition("Degraded"), "True VersionRefused");
    let message = world.message("Degraded");
    assert!(message.contains(reason), "{message}");
}

#[test]
fn a_cluster_goes_back_by_one_minor_version_and_upgrades_again() {
    let mut world = cluster_of(THIS, 3);
    world.spec.version = PREVIOUS.to_owned();
    assert_steps(
        &mut world,
        &[
            "record 0 1 2",
            "apply the StatefulSet",
            "delete pod db-2",
            "delete pod db-1",
            "move the leader from db-0 to db-2",
            "delete pod db-0",
            "record 0 1 2",
        ],
    );
    assert_runs(&world, PREVIOUS);
    assert_rolls(&mut world, THIS);
}

#[test]
fn a_newer_format_closes_the_way_back() {
    let mut world = cluster_of(THIS, 3);
    world.format = 5;
    assert_stays(&mut world, PREVIOUS, "the cluster uses format 5");
    world.annotate(annotation::RESTART, "now");
    world.settle();
    assert_eq!(pods_of(&world, THIS), 3);
}

#[test]
fn a_cluster_goes_back_to_no_version_before_the_last_release() {
    let mut world = cluster_of(THIS, 3);
    world.format = 4;
    assert_stays(&mut world, BEFORE_PREVIOUS, "at most one release");
    assert_rolls(&mut world, PREVIOUS);
    assert_stays(&mut world, BEFORE_PREVIOUS, "too old to go back to");
}

#[test]
fn the_way_back_waits_until_the_leader_reports_its_format() {
    let mut world = cluster_of(THIS, 3);
    world.spec.version = PREVIOUS.to_owned();
    world.reachable = false;
    assert_steps(&mut world, &[]);
    world.reachable = true;
    world.silent_members.insert(0);
    assert_steps(&mut world, &[]);
    assert_refused(&world, "until a leader with a quorum reports it");
    world.silent_members.clear();
    world.settle();
    assert_runs(&world, PREVIOUS);
}

/// Lets these members crash from now on while they run this release.
fn crash(world: &mut World, ordinals: &[u32]) {
    world.crashing_versions.insert(THIS.to_owned());
    world.pods.retain(|ordinal, _| !ordinals.contains(ordinal));
    world.settle();
}

#[test]
fn a_follower_that_crashes_with_the_newer_version_goes_back_with_its_volume() {
    let mut world = cluster_of(THIS, 3);
    crash(&mut world, &[1]);
    assert_rolls(&mut world, PREVIOUS);
    assert_eq!(world.record().unwrap().members[&1].incarnation, 1);
}

#[test]
fn a_person_forces_the_way_back_when_no_quorum_runs() {
    for (replicas, crashing) in [(1, &[0][..]), (3, &[0, 1])] {
        let mut world = cluster_of(THIS, replicas);
        crash(&mut world, crashing);
        world.spec.version = PREVIOUS.to_owned();
        world.settle();
        assert_eq!(pods_of(&world, PREVIOUS), 0);
        world.annotate(annotation::GO_BACK, "now");
        world.settle();
        assert_runs(&world, PREVIOUS);
    }
}

#[test]
fn the_annotation_forces_one_way_back_despite_a_newer_format() {
    let mut world = cluster_of(THIS, 3);
    world.format = 5;
    world.annotate(annotation::GO_BACK, "now");
    for version in [PREVIOUS, THIS] {
        assert_rolls(&mut world, version);
    }
    assert_stays(&mut world, PREVIOUS, annotation::GO_BACK);
}

#[test]
fn a_restore_runs_with_the_newer_version_and_its_data_decides_on_the_way_back() {
    for (format, version) in [(1, PREVIOUS), (5, THIS)] {
        let mut world = cluster_of(THIS, 3);
        world.format = format;
        world.spec.version = PREVIOUS.to_owned();
        world.replace_data("nightly");
        world.begin_replacement();
        let record = world.record().unwrap();
        assert!(record.old_data.is_some());
        assert_eq!(record.accepted_release.as_ref().unwrap().version, THIS);
        world.settle();
        assert_eq!(world.clusters_formed, 2);
        assert_eq!(pods_of(&world, version), 3);
    }
}

#[test]
fn a_restore_does_not_get_around_a_refusal() {
    for (before, after) in [(THIS, PREVIOUS), ("0.60.0", "0.60.0"), ("2.0.0", "2.0.0")] {
        let mut world = cluster_of(THIS, 3);
        world.format = 5;
        world.spec.version = before.to_owned();
        world.replace_data("nightly");
        world.begin_replacement();
        assert!(world.record().unwrap().old_data.is_some());
        world.spec.version = after.to_owned();
        world.settle();
        assert_eq!(world.clusters_formed, 2);
        assert_eq!(pods_of(&world, THIS), 3, "{before}, then {after}");
        assert_refused(&world, &format!("cannot follow {THIS}"));
    }
}

#[test]
fn an_annotation_for_a_cancelled_restore_forces_nothing_on_the_old_data() {
    let mut world = cluster_of(THIS, 3);
    world.format = 5;
    world.crashing_versions.insert(PREVIOUS.to_owned());
    world.spec.version = PREVIOUS.to_owned();
    world.replace_data("nightly");
    world.begin_replacement();
    world.missing_backups.insert("nightly".to_owned());
    world.cluster.annotations.remove(annotation::BACKUP_CHECK);
    world.annotate(annotation::GO_BACK, "now");
    world.run_for(1200);
    world.cluster.annotations.remove(annotation::REPLACE_DATA);
    world.settle();
    assert_eq!(pods_of(&world, THIS), 3);
    assert_refused(&world, "the cluster uses format 5");
}

#[test]
fn a_lost_record_does_not_let_a_refused_digest_in() {
    let mut world = cluster_of(THIS, 3);
    world.format = 5;
    world.spec.version = PREVIOUS.to_owned();
    world.spec.image.digest = Some("sha256:old".to_owned());
    world.settle();
    world.stored_record = None;
    world.settle();
    let accepted = world.record().unwrap().accepted_release.clone().unwrap();
    assert_eq!(accepted.digest, None);
    assert_refused(&world, "the cluster uses format 5");
}

#[test]
fn an_annotation_that_was_not_needed_forces_nothing_later() {
    let mut world = cluster_of(THIS, 3);
    world.annotate(annotation::GO_BACK, "now");
    world.settle();
    world.format = 5;
    assert_stays(&mut world, PREVIOUS, "the cluster uses format 5");
}

#[test]
fn the_way_back_needs_another_digest() {
    let mut world = cluster_of(THIS, 3);
    world.spec.image.digest = Some("sha256:new".to_owned());
    world.settle();
    assert_stays(&mut world, PREVIOUS, "image.digest");
    world.annotate(annotation::GO_BACK, "now");
    world.settle();
    assert_refused(&world, "image.digest");
    world.spec.image.digest = Some("sha256:old".to_owned());
    world.settle();
    assert_runs(&world, PREVIOUS);
}

#[test]
fn a_hibernated_cluster_goes_back_only_after_it_has_woken() {
    let mut world = cluster_of(THIS, 3);
    world.spec.hibernated = true;
    world.settle();
    world.spec.version = PREVIOUS.to_owned();
    assert_steps(&mut world, &[]);
    assert!(world.template.starts_with(THIS));
    world.spec.hibernated = false;
    world.settle();
    assert_runs(&world, PREVIOUS);
}

#[test]
fn half_an_upgrade_is_taken_back() {
    for (old, new) in [(PREVIOUS, THIS), (BEFORE_PREVIOUS, PREVIOUS)] {
        let mut world = cluster_of(old, 3);
        roll_partly(&mut world, new, 1);
        assert_rolls(&mut world, old);
    }
}

#[test]
fn an_upgrade_that_stops_the_only_member_is_taken_back() {
    let mut world = cluster_of(PREVIOUS, 1);
    world.missing_images.insert(THIS.to_owned());
    world.spec.version = THIS.to_owned();
    world.settle();
    assert_eq!(pods_of(&world, THIS), 1);
    assert_rolls(&mut world, PREVIOUS);
}

#[test]
fn a_newer_format_counts_before_the_upgrade_is_recorded() {
    let mut world = cluster_of(PREVIOUS, 3);
    let before = world.record().unwrap().version.clone();
    world.spec.version = THIS.to_owned();
    world.settle();
    world.stored_record.as_mut().unwrap().record.version = before;
    world.format = 5;
    world.spec.version = PREVIOUS.to_owned();
    world.settle();
    assert_refused(&world, "the cluster uses format 5");
    assert_eq!(pods_of(&world, THIS), 3);
    assert_eq!(world.record().unwrap().version.as_deref(), Some(THIS));
}

#[test]
fn a_newer_format_cancels_a_way_back_that_waits_for_its_window() {
    let mut world = cluster_of(THIS, 3);
    world.spec.maintenance_window = Some(MaintenanceWindow {
        schedule: "0 2 * * 6".to_owned(),
        duration_minutes: 120,
    });
    world.spec.version = PREVIOUS.to_owned();
    let steps = ["record 0 1 2", "apply the StatefulSet"];
    assert_steps(&mut world, &steps);
    assert!(world.template.starts_with(PREVIOUS));
    world.format = 5;
    world.other_rollout = Some("prod/other".to_owned());
    assert_steps(&mut world, &steps);
    assert!(world.template.starts_with(THIS));
    assert_refused(&world, "the cluster uses format 5");
}

/// A newer format comes into use in the moment before the first pod stops.
#[test]
fn a_member_that_refuses_its_data_gets_the_newer_version_again() {
    let mut world = cluster_of(THIS, 3);
    world.crashing_versions.insert(PREVIOUS.to_owned());
    world.spec.version = PREVIOUS.to_owned();
    world.settle();
    assert_eq!(pods_of(&world, PREVIOUS), 1);
    world.format = 5;
    world.settle();
    assert_eq!(pods_of(&world, THIS), 3);
    assert_refused(&world, "the cluster uses format 5");
    assert_eq!(world.record().unwrap().members[&2].incarnation, 1);
}

#[test]
fn members_never_differ_by_two_releases() {
    for (running, first, second, reason) in [
        (PREVIOUS, THIS, BEFORE_PREVIOUS, "at most one release"),
        (THIS, PREVIOUS, BEFORE_PREVIOUS, "at most one release"),
        (BEFORE_PREVIOUS, PREVIOUS, THIS, "one release at a time"),
    ] {
        let mut world = cluster_of(running, 3);
        roll_partly(&mut world, first, 1);
        world.spec.version = second.to_owned();
        world.reconcile();
        assert_refused(&world, reason);
        let ends_first_rollout = (0..200).any(|_| {
            world.reconcile();
            world.tick();
            pods_of(&world, first) == 3
        });
        assert!(ends_first_rollout, "{running}, {first}, {second}");
    }
}
