//! Protects a member's directory from an etcd that is started on it by mistake, as `kubeadm upgrade` can do.
//!
//! etcd creates the directory `member/snap` before it opens anything else. We put a file there, so etcd exits and changes
//! nothing. Without the file, etcd leaves an empty database behind. If it finds no log, it even serves an empty store.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use mainstay_snapshot::bbolt::{self, Db, schema};
use rustix::fs::{FlockOperation, flock};

use super::foreign_data::{ETCD_DB, ETCD_SNAP, find_file, is_etcd_segment};
use super::{STORE, WAL};

const TEXT: &str = "This directory has the data of Mainstay, which etcd cannot read. This file keeps etcd from starting here.\n";

/// Creates the file that stops etcd. A failure is only logged: a member must be able to start on a full disk.
pub fn place(member: &Path) {
    let path = member.join(ETCD_SNAP);
    let create = || -> io::Result<()> {
        File::create_new(&path)?.write_all(TEXT.as_bytes())?;
        File::open(member)?.sync_all()
    };
    if let Err(error) = create()
        && !path.is_file()
    {
        tracing::warn!(path = %path.display(), %error, "cannot create the file that keeps etcd from starting in this directory");
    }
}

/// Removes the empty database that a failed start of etcd has left, in the directory of a member or in a new one.
pub fn clean(member: &Path, wal_dir: Option<&Path>) -> Result<()> {
    let snap = member.join(ETCD_SNAP);
    if is_leftover(member, wal_dir) {
        let removed = fs::remove_dir_all(&snap);
        removed.with_context(|| format!("cannot remove {}", snap.display()))?;
        tracing::warn!(path = %snap.display(), "removed the empty database that a failed start of etcd has left");
    }
    Ok(())
}

/// Checks the directory of an existing member, which may be older than the file of [`place`]. Fails if etcd has data here,
/// because only the user knows which data to keep.
pub fn check(member: &Path, wal_dir: Option<&Path>) -> Result<()> {
    let snap = member.join(ETCD_SNAP);
    if snap.join(ETCD_DB).exists() && !is_leftover(member, wal_dir) {
        bail!(
            "{0} contains both a Mainstay member and an etcd member. To continue with the data of Mainstay: `mv {1} {0}.snap`. \
             To import the data of etcd: move {2} and {3} away and start with --import-etcd-data",
            member.display(),
            snap.display(),
            member.join("identity").display(),
            member.join(STORE).display()
        );
    }
    if let Some(file) = etcd_segment(member, wal_dir) {
        tracing::warn!(file = %file.display(), "ignoring a log of etcd without its database");
    }
    Ok(())
}

fn is_leftover(member: &Path, wal_dir: Option<&Path>) -> bool {
    etcd_segment(member, wal_dir).is_none() && is_unused(&member.join(ETCD_SNAP))
}

fn etcd_segment(member: &Path, wal_dir: Option<&Path>) -> Option<PathBuf> {
    let find = |log: &Path| find_file(log, is_etcd_segment);
    find(&member.join(WAL)).or_else(|| find(wal_dir?))
}

/// Whether etcd's directory certainly has no data. What cannot be read counts as data.
pub(super) fn is_unused(snap: &Path) -> bool {
    let Ok(mut entries) = fs::read_dir(snap) else {
        return false;
    };
    entries.all(|entry| {
        entry.is_ok_and(|entry| {
            entry.file_name() == ETCD_DB && is_empty(&entry.path()).unwrap_or(false)
        })
    })
}

/// Whether the database has no rows except etcd's notes about the file. Fails while etcd has it open.
fn is_empty(database: &Path) -> Result<bool> {
    let file = File::open(database)?;
    flock(&file, FlockOperation::NonBlockingLockExclusive)?;
    let bytes = file.metadata()?.len();
    if bytes == 0 {
        return Ok(true);
    }
    let database = Db::open(&file)?;
    let mut scan = database.scan();
    for bucket in scan.buckets()? {
        if bucket.name == schema::META {
            continue;
        }
        // The first row ends the scan.
        match scan.rows(&bucket, |_, _| Err(Stop::Row)) {
            Ok(()) => {}
            Err(Stop::Row) => return Ok(false),
            Err(Stop::Damaged(error)) => return Err(error.into()),
        }
    }
    Ok(true)
}

enum Stop {
    Row,
    Damaged(bbolt::Error),
}

impl From<bbolt::Error> for Stop {
    fn from(error: bbolt::Error) -> Stop {
        Stop::Damaged(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member_with(files: &[(&str, &str)]) -> tempfile::TempDir {
        let member = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = member.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        member
    }

    #[test]
    fn the_file_replaces_a_database_that_etcd_has_only_created() {
        let member = member_with(&[("snap/db", "")]);
        for _ in 0..2 {
            check(member.path(), None).unwrap();
            clean(member.path(), None).unwrap();
            place(member.path());
            let text = fs::read_to_string(member.path().join(ETCD_SNAP));
            assert_eq!(text.unwrap(), TEXT);
        }
    }

    #[test]
    fn a_directory_in_which_etcd_has_failed_to_join_is_new() {
        use crate::data_dir::foreign_data::{find, has_member};
        let dir = member_with(&[("member/snap/db", "")]);
        assert!(!has_member(dir.path()));
        clean(&dir.path().join("member"), None).unwrap();
        assert_eq!(find(dir.path(), None, true), None);
    }

    #[test]
    fn what_may_be_data_of_etcd_is_kept() {
        let log = "wal/0000000000000000-0000000000000000.wal";
        for files in [
            &[("snap/db", "damaged")][..],
            &[("snap/db", ""), (log, "x")],
            &[("snap/db", ""), ("snap/0000000000000001.snap.db", "x")],
        ] {
            let member = member_with(files);
            clean(member.path(), None).unwrap();
            let error = check(member.path(), None).unwrap_err();
            assert!(error.to_string().contains("contains both"), "{error}");
            let exists = |(name, _): &(&str, &str)| member.path().join(name).exists();
            assert!(files.iter().all(exists), "{files:?}");
        }
    }
}
