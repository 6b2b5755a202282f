//! A cluster whose backups may be newer than the data with which it would start or recover.

use mainstay_ids::{ClusterId, MemberId};
use mainstay_intent::newest::{BackupSource, BackupState, LogEnd, NewestBackup};
use mainstay_operator_api::annotation::{ALWAYS, IGNORE_BACKUPS, RECOVER_QUORUM, REPLACE_DATA};
use mainstay_operator_api::recovery::Repair;

use super::assert_becomes_ready;
use crate::simulated::people::{MISSING_BACKUP, Object};
use crate::simulated::world::World;

const YEAR: i64 = 365 * 24 * 3600;
const HOURLY: &str = "hourly-1.db";

fn new_cluster() -> World {
    let mut world = World::for_people(3);
    world.now = world.later(YEAR);
    world
}

fn backup(source: BackupSource, revision: i64, index: u64) -> Vec<NewestBackup> {
    let log = Some(LogEnd { term: 1, index });
    vec![NewestBackup {
        name: HOURLY.to_owned(),
        state: Ok(BackupState {
            source,
            revision,
            log,
        }),
    }]
}

/// Expects the refusal, and runs the command that it names.
fn agree(world: &mut World, reason: &str) {
    world.run_for(900);
    assert_eq!(world.condition("Stalled"), format!("True {reason}"));
    assert!(!world.has_quorum());
    let message = world.message("Stalled");
    let (_, value) = message.split_once(&format!("{IGNORE_BACKUPS}=")).unwrap();
    world.annotate(IGNORE_BACKUPS, value);
    assert_becomes_ready(world);
}

#[test]
fn no_cluster_starts_empty_beside_its_backups() {
    let found = Ok(backup(BackupSource::Cluster(ClusterId(1)), 9, 9));
    let unreadable = Err("the bucket refuses".to_owned());
    for (backups, reason) in [(found, "BackupsFound"), (unreadable, "BackupsUnreadable")] {
        let mut world = new_cluster();
        world.own_backups = backups;
        agree(&mut world, reason);
        // The volumes are lost. Git applies the resource again, with the consent that was given for the earlier one.
        for keeps_claims in [true, false] {
            let consent = world.cluster.annotations[IGNORE_BACKUPS].clone();
            world.delete(Object::Cluster);
            world.annotate(IGNORE_BACKUPS, &consent);
            world.volumes.retain(|_, _| keeps_claims);
            world.volumes.values_mut().for_each(|it| it.data = None);
            agree(&mut world, reason);
        }
    }
}

/// A cluster has started empty. After `seconds`, its first destination appears, with a backup from `source`.
fn find_late(seconds: i64, source: impl Fn(&World) -> BackupSource) -> World {
    let mut world = new_cluster();
    assert_becomes_ready(&mut world);
    world.now = world.later(seconds);
    world.settle();
    world.own_backups = Ok(backup(source(&world), 9, 9));
    world.add_destination();
    world.run_for(60);
    world
}

#[test]
fn a_former_backup_that_is_found_after_the_start_waits_for_a_person() {
    for former in [
        BackupSource::Cluster(ClusterId(u64::MAX)),
        BackupSource::Members(vec![MemberId(u64::MAX)]),
    ] {
        let mut world = find_late(600, |_| former.clone());
        world.now = world.later(YEAR / 12);
        world.settle();
        assert_eq!(world.condition("Ready"), "False BackupsFound");
        assert!(world.has_quorum());
        let mut restored = world.clone();
        restored.replace_data(HOURLY);
        assert_becomes_ready(&mut restored);
        let message = world.message("Degraded");
        let (_, value) = message.split_once(&format!("{IGNORE_BACKUPS}=")).unwrap();
        world.annotate(IGNORE_BACKUPS, value);
        assert_becomes_ready(&mut world);
    }
}

#[test]
fn the_late_search_ends_with_own_backups_and_after_an_hour() {
    let archive = |world: &World| BackupSource::Cluster(world.raft.as_ref().unwrap().cluster);
    let file = |world: &World| {
        BackupSource::Members(vec![world.record().unwrap().members[&1].id().unwrap()])
    };
    let former = |_: &World| BackupSource::Cluster(ClusterId(u64::MAX));
    for mut world in [
        find_late(60, archive),
        find_late(60, file),
        find_late(3700, former),
    ] {
        assert_becomes_ready(&mut world);
        assert_eq!(world.status.unwrap().backup_check, None);
    }
}

#[test]
fn backups_do_not_stop_a_cluster_that_has_data_or_lasting_consent() {
    let mut world = new_cluster();
    world.own_backups = Err("the bucket refuses".to_owned());
    world.annotate(IGNORE_BACKUPS, ALWAYS);
    assert_becomes_ready(&mut world);
    world.create_again();
    assert_becomes_ready(&mut world);
    assert_eq!(world.clusters_formed, 1);
}

#[test]
fn a_refused_cluster_restores_the_backup_that_a_person_names() {
    let mut world = new_cluster();
    world.own_backups = Ok(backup(BackupSource::Cluster(ClusterId(1)), 509, 9));
    world.settle();
    assert_eq!(world.condition("Stalled"), "True BackupsFound");
    let mut with_plugin = world.clone();
    with_plugin.replace_data("older.db");
    assert_becomes_ready(&mut with_plugin);
    world.restore_from(HOURLY);
    assert_becomes_ready(&mut world);
}

#[test]
fn a_restore_that_was_left_in_git_passes_only_if_nothing_is_newer() {
    const ARCHIVE: &str = "archives/db";
    let file = backup(BackupSource::Members(vec![MemberId(1)]), 20, 30);
    let archive = |revision, index| {
        let mut found = backup(BackupSource::Cluster(ClusterId(1)), revision, index);
        found[0].name = ARCHIVE.to_owned();
        found
    };
    for (beside_file, source, is_refused) in [
        (vec![], HOURLY, false),
        (vec![], "older.db", true),
        (vec![], "the archive of another site", true),
        (archive(20, 25), HOURLY, false),
        (archive(20, 30), ARCHIVE, false),
        (archive(21, 31), HOURLY, true),
        (archive(21, 31), ARCHIVE, false),
        // Only another store has changed.
        (archive(20, 31), HOURLY, true),
        // The archiver had stopped.
        (archive(19, 25), ARCHIVE, true),
        (archive(20, 25), ARCHIVE, true),
    ] {
        let mut world = new_cluster();
        world.own_backups = Ok([file.clone(), beside_file].concat());
        world.restore_from(source);
        match is_refused {
            true => agree(&mut world, "BackupsFound"),
            false => assert_becomes_ready(&mut world),
        }
    }
}

#[test]
fn consent_for_one_backup_covers_no_other_that_git_puts_in_its_place() {
    let mut world = new_cluster();
    world.own_backups = Ok(backup(BackupSource::Cluster(ClusterId(1)), 9, 9));
    world.restore_from(MISSING_BACKUP);
    world.settle();
    let message = world.message("Stalled");
    let (_, value) = message.split_once(&format!("{IGNORE_BACKUPS}=")).unwrap();
    world.annotate(IGNORE_BACKUPS, value);
    world.run_for(120);
    assert_eq!(world.record().unwrap().restoring(), Some(MISSING_BACKUP));
    world.restore_from("older.db");
    agree(&mut world, "BackupsFound");
}

/// Only `db-2` has its volume. The newest backup has `ahead` more entries than that member.
fn lost_majority(ahead: u64) -> World {
    let mut world = new_cluster();
    world.settle();
    (0..2).for_each(|ordinal| world.lose_volume(ordinal));
    world.settle();
    let data = world.volumes[&2].data.clone().unwrap();
    let source = BackupSource::Members(vec![data.id]);
    world.own_backups = Ok(backup(source, 9, data.applied + ahead));
    world
}

#[test]
fn a_recovery_refuses_a_survivor_that_is_older_than_a_backup() {
    let requests: [fn(&mut World); 3] = [
        |world| world.annotate(RECOVER_QUORUM, "0"),
        |world| world.annotate(RECOVER_QUORUM, "0:2"),
        |world| world.spec.recovery.quorum_loss = Repair::Automatic,
    ];
    for request in requests {
        let mut current = lost_majority(0);
        request(&mut current);
        current.run_for(900);
        assert_becomes_ready(&mut current);

        let mut older = lost_majority(1);
        request(&mut older);
        agree(&mut older, "BackupsFound");

        let mut unreadable = lost_majority(0);
        unreadable.own_backups = Err("its node does not answer".to_owned());
        request(&mut unreadable);
        agree(&mut unreadable, "BackupsUnreadable");
    }
}

#[test]
fn the_backup_is_restored_instead_of_a_refused_survivor() {
    let mut world = lost_majority(50);
    world.annotate(RECOVER_QUORUM, "0");
    world.settle();
    assert_eq!(world.condition("Stalled"), "True BackupsFound");
    world.replace_data(HOURLY);
    assert_becomes_ready(&mut world);
    let restored = world.record().unwrap().bootstrap.restore.as_deref();
    assert_eq!(restored, Some(HOURLY));
}

#[test]
fn a_recovery_names_the_failed_restore_that_it_waits_for() {
    let mut world = lost_majority(0);
    world.replace_data(MISSING_BACKUP);
    world.annotate(RECOVER_QUORUM, "0");
    world.run_for(120);
    assert_eq!(world.condition("Stalled"), "True RestoreFailed");
    assert!(world.message("Stalled").contains(REPLACE_DATA));
    world.cluster.annotations.remove(REPLACE_DATA);
    assert_becomes_ready(&mut world);
}
