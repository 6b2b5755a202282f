//! Restores under the name of a cluster that has data, and what `restoreFrom` means in a manifest that is applied again.

use mainstay_operator_api::annotation::{BACKUP_CHECK, REPLACE_DATA};

use super::{assert_becomes_ready, assert_ready, assert_steps};
use crate::observed::RestoreView;
use crate::simulated::people::{MISSING_BACKUP, Object};
use crate::simulated::world::World;
use crate::simulated::{BEFORE_PREVIOUS, PREVIOUS};

fn running(replicas: u32) -> World {
    let mut world = World::for_people(replicas);
    world.now = world.later(365 * 24 * 3600);
    world.settle();
    world
}

fn volumes(world: &World) -> Vec<String> {
    world
        .volumes
        .values()
        .map(|volume| volume.uid.clone())
        .collect()
}

#[test]
fn old_volumes_are_deleted_as_late_as_possible() {
    let mut world = running(3);
    let cas = world.tls.cas.clone();
    world.replace_data("nightly");
    let mut steps = world.settle();
    steps.retain(|step| !step.ends_with("0:Bootstrapping") && step != "apply the StatefulSet");
    let expected = [
        "scale to 0 pods",
        "delete volume 0",
        "scale to 1 pods",
        // The restored cluster serves.
        "record 0",
        "delete volume 1",
        "delete volume 2",
    ];
    assert_eq!(steps[..expected.len()], expected, "{steps:#?}");
    assert_ready(&world);
    assert_eq!((world.clusters_formed, &world.tls.cas), (2, &cas));
}

#[test]
fn data_is_replaced_in_every_state_of_the_old_cluster() {
    let states: [fn(&mut World); 6] = [
        |world| (0..3).for_each(|ordinal| world.lose_volume(ordinal)),
        |world| (1..3).for_each(|ordinal| world.lose_volume(ordinal)),
        |world| world.pods.values_mut().for_each(|pod| pod.crashing = true),
        |world| {
            world.lose_node(0);
            world.volumes.get_mut(&0).unwrap().node_gone = true;
        },
        |world| (world.stored_record, world.pods) = (None, Default::default()),
        |world| {
            world.create_again();
            world.spec.bootstrap = None;
        },
    ];
    for state in states {
        let mut world = running(3);
        state(&mut world);
        world.run_for(10);
        let old = volumes(&world);
        world.replace_data("nightly");
        assert_becomes_ready(&mut world);
        assert_eq!(world.clusters_formed, 2);
        assert!(volumes(&world).iter().all(|uid| !old.contains(uid)));
    }
}

#[test]
fn a_backup_that_cannot_be_fetched_costs_no_data() {
    for replicas in [1, 3] {
        let mut world = running(replicas);
        let old = volumes(&world);
        world.replace_data(MISSING_BACKUP);
        assert_eq!(world.run_for(1200), [""; 0]);
        assert_eq!(world.condition("Available"), "True QuorumServes");
        assert_eq!(world.condition("Degraded"), "True RestoreFailed");
        assert_eq!(world.condition("Ready"), "False RestoreFailed");
        let mut corrected = world.clone();
        corrected.replace_data("nightly");
        assert_becomes_ready(&mut corrected);
        assert_eq!(corrected.clusters_formed, 2);
        world.cluster.annotations.remove(REPLACE_DATA);
        assert_becomes_ready(&mut world);
        assert_eq!((volumes(&world), world.clusters_formed), (old, 1));
    }
}

#[test]
fn no_member_stops_for_a_backup_that_its_volume_cannot_hold() {
    for (percent, clusters_formed) in [(50, 2), (51, 1)] {
        let mut world = running(3);
        world.replace_data("nightly");
        if let RestoreView::Ready(backup) = &mut world.restore {
            backup.bytes = Some(2 * (world.spec.storage.bytes() / 100 * percent));
        }
        world.settle();
        assert_eq!(world.condition("Available"), "True QuorumServes");
        assert_eq!(world.clusters_formed, clusters_formed);
    }
}

#[test]
fn a_backup_that_has_failed_is_tried_again_only_on_request() {
    let mut world = running(3);
    world.replace_data(MISSING_BACKUP);
    world.settle();
    world.missing_backups.clear();
    assert_steps(&mut world, &[]);
    world.cluster.annotations.remove(BACKUP_CHECK);
    assert_becomes_ready(&mut world);
    assert_eq!(world.clusters_formed, 2);
}

#[test]
fn no_volume_is_deleted_for_a_backup_that_is_not_verified() {
    let mut world = running(3);
    let old = volumes(&world);
    world.replace_data("nightly");
    world.begin_replacement();
    world.cluster.annotations.remove(BACKUP_CHECK);
    assert_becomes_ready(&mut world.clone());
    world.missing_backups.insert("nightly".to_owned());
    world.settle();
    assert_eq!(world.condition("Stalled"), "True RestoreFailed");
    assert_eq!(volumes(&world), old);
}

#[test]
fn a_request_replaces_data_only_once() {
    for object in [Object::Cluster, Object::Record] {
        let mut world = running(3);
        world.replace_data("nightly");
        world.settle();
        let restored = volumes(&world);
        world.delete(object);
        assert_becomes_ready(&mut world);
        assert_eq!((volumes(&world), world.clusters_formed), (restored, 2));
    }
}

#[test]
fn a_request_is_refused_if_the_spec_has_changed_since() {
    let mut world = running(3);
    world.replace_data("nightly");
    world.restore_from("older");
    assert_steps(&mut world, &[]);
    assert_eq!(world.condition("Degraded"), "True RestoreRefused");
}

#[test]
fn restore_from_alone_never_replaces_data() {
    let mut world = running(3);
    world.restore_from("nightly");
    assert_steps(&mut world, &[]);
    assert_ready(&world);
    assert!(
        world
            .message("Reconciling")
            .contains("restoreFrom has no effect")
    );
    world.create_again();
    world.spec.bootstrap.as_mut().unwrap().adopt_volumes = false;
    world.settle();
    assert_eq!(world.condition("Stalled"), "True VolumesFound");
}

#[test]
fn a_manifest_that_adopts_empty_volumes_restores_its_backup() {
    let mut world = running(3);
    world.restore_from("nightly");
    world.delete(Object::Cluster);
    world
        .volumes
        .values_mut()
        .for_each(|volume| volume.data = None);
    assert_becomes_ready(&mut world);
    assert_eq!(
        world.record().unwrap().bootstrap.restore.as_deref(),
        Some("nightly")
    );
}

#[test]
fn a_wrong_source_of_a_new_cluster_can_be_corrected() {
    let mut world = World::for_people(3);
    world.restore_from(MISSING_BACKUP);
    world.settle();
    assert_eq!(world.condition("Degraded"), "True RestoreFailed");
    world.restore_from("nightly");
    assert_becomes_ready(&mut world);
    world.spec.bootstrap = None;
    assert_steps(&mut world, &[]);
}

#[test]
fn members_that_would_not_raise_the_revision_restore_nothing() {
    for (version, restores) in [(BEFORE_PREVIOUS, 0), (PREVIOUS, 1), ("nightly", 1)] {
        let mut new = World::for_people(1);
        new.spec.version = version.to_owned();
        let mut replaced = new.clone();
        replaced.settle();
        replaced.replace_data("nightly");
        new.restore_from("nightly");
        for (mut world, formed) in [(new, restores), (replaced, 1 + restores)] {
            world.settle();
            assert_eq!(world.clusters_formed, formed, "{version}");
            let is_refused = world.condition("Ready") == "False RestoreRefused";
            assert_eq!(is_refused, restores == 0, "{}", world.message("Ready"));
        }
    }
}

#[test]
fn a_restored_cluster_stays_closed_if_its_first_member_reports_an_old_release() {
    let mut world = World::for_people(1);
    world.restore_from("nightly");
    while world.pods.is_empty() {
        world.reconcile();
        world.tick();
    }
    world
        .pods
        .get_mut(&0)
        .unwrap()
        .revision
        .insert_str(0, "0.3.0/");
    world.settle();
    assert_eq!(world.condition("Stalled"), "True RestoreRefused");
    assert!(world.record().unwrap().closed);
}
