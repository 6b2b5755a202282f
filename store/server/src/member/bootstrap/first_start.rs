//! Takes back a first start that has not led into a cluster, so that the next start finds an empty directory.
//!
//! A founder needs its identity, its log and its store before it can ask the other members. They contain nothing until it
//! has voted.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{Context as _, Result};
use mainstay_raft::identity;

use super::local_member::INITIAL_CLUSTER;
use crate::data_dir::foreign_data::ETCD_SNAP;
use crate::data_dir::{DataDir, LOG_DIR_FILE, LOG_OWNER_FILE};

/// Exists until raft has started. It spares all later starts a second reading of their log.
const FILE: &str = "first-start";

pub fn begin(dir: &DataDir) -> Result<()> {
    let path = dir.member.join(FILE);
    File::create(&path)
        .map(drop)
        .with_context(|| path.display().to_string())
}

pub fn end(dir: &DataDir) -> Result<()> {
    remove(&dir.member.join(FILE))
}

/// Deletes the files of a founder that has never taken part in a cluster. Leaves any other member as it is.
pub fn undo(dir: &DataDir) -> Result<()> {
    if !dir.member.join(FILE).exists() {
        return Ok(());
    }
    // The file alone proves nothing: an earlier release may have used the directory since, or somebody has copied data into it.
    if !mainstay_raft::is_unused(mainstay_wal::Options::new(&dir.wal), &dir.store) {
        return end(dir);
    }
    // In this order, an interruption leaves a directory that passes the check above.
    for path in [&dir.store, &dir.transfer, &dir.log_mark] {
        remove(path)?;
    }
    mainstay_wal::remove_files(&dir.wal).with_context(|| dir.wal.display().to_string())?;
    mainstay_raft::remove_first_files(&dir.member)
        .with_context(|| dir.member.display().to_string())?;
    identity::delete(&dir.member)?;
    for name in [
        ETCD_SNAP,
        LOG_DIR_FILE,
        LOG_OWNER_FILE,
        INITIAL_CLUSTER,
        FILE,
    ] {
        remove(&dir.member.join(name))?;
    }
    Ok(())
}

fn remove(path: &Path) -> Result<()> {
    let removed: io::Result<()> = match path.is_dir() {
        true => fs::remove_dir_all(path),
        false => fs::remove_file(path),
    };
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.with_context(|| format!("cannot remove {}", path.display())),
    }
}
