//! The maintenance window, deletion protection, and labels of volumes.

use mainstay_operator_api::maintenance::MaintenanceWindow;

use super::{assert_ready, assert_steps};
use crate::observed::Plane;
use crate::simulated::PATCHED;
use crate::simulated::driver::{fill_store, running_cluster};
use crate::simulated::world::World;

/// A cluster with a maintenance window on Saturdays. The simulation starts on a Thursday at midnight.
fn with_window() -> World {
    let mut world = running_cluster(3);
    world.spec.maintenance_window = Some(MaintenanceWindow {
        schedule: "0 2 * * 6".to_owned(),
        duration_minutes: 120,
    });
    world
}

fn open_window(world: &mut World) {
    world.now = "2026-01-03T02:00:00Z".parse().unwrap();
}

#[test]
fn pods_are_replaced_when_the_window_opens() {
    let mut world = with_window();
    world.spec.version = PATCHED.to_owned();
    // The template is written immediately, so that a pod that restarts for another reason gets the new version.
    assert_steps(&mut world, &["record 0 1 2", "apply the StatefulSet"]);
    assert_eq!(world.condition("Reconciling"), "False WindowClosed");
    let message = world.message("Reconciling");
    assert!(
        message.contains("opens at 2026-01-03 02:00 UTC"),
        "{message}"
    );
    assert_ready(&world);
    open_window(&mut world);
    let steps = world.settle();
    let replaced = steps.iter().filter(|step| step.starts_with("delete pod"));
    assert_eq!(replaced.count(), 3, "{steps:#?}");
    assert_eq!(world.condition("Reconciling"), "False Reconciled");
}

#[test]
fn a_member_that_does_not_answer_in_time_is_not_restarted_outside_of_the_window() {
    let mut world = with_window();
    world.silent_members.insert(0);
    world.spec.version = PATCHED.to_owned();
    assert_steps(&mut world, &["record 0 1 2", "apply the StatefulSet"]);
}

#[test]
fn repairs_and_scaling_do_not_wait_for_the_window() {
    let mut world = with_window();
    world.spec.replicas = 5;
    world.settle();
    assert_eq!(world.raft.as_ref().unwrap().list.len(), 5);
    world.volumes.remove(&1);
    world.pods.remove(&1);
    world.settle();
    assert_ready(&world);
}

#[test]
fn pods_are_replaced_immediately_after_the_store_was_full() {
    let mut world = with_window();
    fill_store(&mut world, 1);
    // Real members restart to get a larger quota. Simulated members have no quota, so this test uses a new version
    // as the reason for the restart.
    world.spec.version = PATCHED.to_owned();
    let steps = world.settle();
    let replaced = steps.iter().filter(|step| step.starts_with("delete pod"));
    assert_eq!(replaced.count(), 3, "{steps:#?}");
}

#[test]
fn a_pod_that_restored_a_backup_is_replaced_even_outside_of_the_window() {
    let mut world = World::new(with_window().spec);
    world.restore_from("nightly");
    let steps = world.settle();
    let replaced = steps.iter().filter(|step| step.starts_with("delete pod"));
    assert_eq!(replaced.collect::<Vec<_>>(), ["delete pod db-0"]);
    assert_ready(&world);
}

#[test]
fn replacing_a_ca_waits_for_the_window_unless_the_ca_is_about_to_expire() {
    let mut world = with_window();
    let in_days = |world: &World, days: i64| world.later(days * 24 * 3600);
    let expires = in_days(&world, 80);
    world
        .tls
        .cas
        .get_mut(&Plane::Client)
        .unwrap()
        .signing
        .not_after = expires;
    assert_steps(&mut world, &[]);
    let mut urgent_world = world.clone();
    open_window(&mut world);
    assert!(!world.settle().is_empty());
    assert_ready(&world);
    let expires = in_days(&urgent_world, 20);
    urgent_world
        .tls
        .cas
        .get_mut(&Plane::Client)
        .unwrap()
        .signing
        .not_after = expires;
    assert!(!urgent_world.settle().is_empty());
    assert_ready(&urgent_world);
}

#[test]
fn an_invalid_window_is_reported() {
    let mut world = with_window();
    world.spec.maintenance_window.as_mut().unwrap().schedule = "0 99 * * *".to_owned();
    world.spec.version = PATCHED.to_owned();
    world.settle();
    let message = world.message("Reconciling");
    assert!(message.contains("cannot be read"), "{message}");
}

#[test]
fn a_protected_cluster_keeps_running_when_somebody_tries_to_delete_it() {
    let mut world = running_cluster(3);
    world.spec.deletion_protection = true;
    world.cluster.deleting = true;
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Degraded"), "True DeletionRefused");
    assert_eq!(world.condition("Available"), "True QuorumServes");
    world.spec.deletion_protection = false;
    world.settle();
    assert!(world.is_deleted);
}

#[test]
fn volumes_get_the_labels_of_the_spec() {
    let mut world = running_cluster(3);
    let team = |name: &str| [("team".to_owned(), name.to_owned())].into();
    world.spec.storage.labels = team("a");
    assert_steps(
        &mut world,
        &["label volume 0", "label volume 1", "label volume 2"],
    );
    world.spec.storage.labels = team("b");
    world.settle();
    assert!(
        world
            .volumes
            .values()
            .all(|volume| volume.labels == team("b"))
    );
}
