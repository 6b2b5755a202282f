//! Directories of real etcd members, from `mainstay-wire old-data --freeze`. Each name has the last version and the seed, and
//! `members.txt` has what `etcdctl member list` printed.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use mainstay_mvcc::Options;
use mainstay_snapshot::{Error, EtcdFiles, EtcdMigration, Member};
use tempfile::TempDir;

use crate::support::{read, write};

fn unpack() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let mut tar = Command::new("tar");
    tar.args(["-xzf", "tests/pasts.tar.gz", "-C"])
        .arg(dir.path());
    assert!(tar.status().unwrap().success());
    dir
}

fn open(member: &Path) -> EtcdFiles {
    let database = File::open(member.join("snap/db")).unwrap();
    EtcdFiles::open(&database, &member.join("snap"), &member.join("wal")).unwrap()
}

fn line(member: &Member) -> String {
    let Member {
        id,
        name,
        is_learner,
        ..
    } = member;
    let state = if name.is_empty() {
        "unstarted"
    } else {
        "started"
    };
    format!(
        "{id}, {state}, {name}, {}, {}, {is_learner}",
        member.peer_urls.join(","),
        member.client_urls.join(",")
    )
}

fn set_row(member: &Path, bucket: &str, key: &str, value: &[u8]) {
    let mut buckets = read(&fs::read(member.join("snap/db")).unwrap()).unwrap();
    buckets
        .get_mut(bucket.as_bytes())
        .unwrap()
        .insert(key.into(), value.into());
    fs::write(member.join("snap/db"), write(&buckets)).unwrap();
}

fn refusal(member: &Path) -> String {
    match EtcdMigration::read(&open(member), 1) {
        Err(Error::UnknownMembers(reason)) => reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_import_has_the_members_that_etcd_has_listed() {
    let dir = unpack();
    let members = Vec::from_iter(
        fs::read_dir(&dir)
            .unwrap()
            .map(|entry| entry.unwrap().path()),
    );
    assert!(members.len() >= 10);
    for member in members {
        let files = open(&member);
        let migration = EtcdMigration::read(&files, 1).unwrap();
        let mut lines = Vec::from_iter(migration.members.iter().map(line));
        lines.sort();
        let expected = fs::read_to_string(member.join("members.txt")).unwrap();
        assert_eq!(lines.join("\n"), expected, "{member:?}");
        assert_eq!(
            files.is_only_voter().unwrap(),
            expected.matches(", false").count() == 1,
            "{member:?}"
        );
        migration
            .import(&files, &Options::new(member.join("store")))
            .unwrap();
    }
}

#[test]
fn a_bucket_without_promotions_is_ignored_before_3_6_and_then_refused() {
    let dir = unpack();
    let member = dir.path().join("3.5.16-seed-30");
    let set = |bucket, key, value: &str| set_row(&member, bucket, key, value.as_bytes());
    set("meta", "storageVersion", "3.7.0");
    let members = EtcdMigration::read(&open(&member), 1).unwrap().members;
    assert_eq!(
        members.iter().filter(|member| !member.is_learner).count(),
        3
    );
    set("cluster", "clusterVersion", "3.6.0");
    assert!(refusal(&member).contains("disagree"));
}

#[test]
fn the_log_replaces_damaged_snap_files_only_if_it_is_complete() {
    let dir = unpack();
    let member = dir.path().join("3.5.16-seed-56");
    let list = || {
        Vec::from_iter(
            EtcdMigration::read(&open(&member), 1)
                .unwrap()
                .members
                .iter()
                .map(line),
        )
    };
    let expected = list();
    for entry in fs::read_dir(member.join("snap")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|it| it == "snap") {
            fs::write(path, "damaged").unwrap();
        }
    }
    assert_eq!(list(), expected);
    set_row(&member, "meta", "consistent_index", &9000_u64.to_be_bytes());
    assert!(refusal(&member).contains("its log lacks entry"));
}

#[test]
fn the_term_of_an_earlier_cluster_is_ignored() {
    let dir = unpack();
    let member = dir.path().join("3.4-seed-10");
    let expected = open(&member).applied;
    set_row(&member, "meta", "term", &77_u64.to_be_bytes());
    assert_eq!(open(&member).applied, expected);
}

/// Members that different releases have restored compare this number.
#[test]
fn the_digest_never_changes() {
    let dir = unpack();
    let files = open(&dir.path().join("3.5.16-seed-56"));
    let imported = EtcdMigration::read(&files, 1)
        .unwrap()
        .import(&files, &Options::new(dir.path().join("store")));
    assert_eq!(imported.unwrap().digest.0, 16_542_406_500_800_036_288);
}
