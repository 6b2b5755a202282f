//! The data of a new member, which appears only when it is complete.
//!
//! It is built inside the data directory. That may be a mount point, a link, or the only place where the user may write.

use std::fs::{self, DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use mainstay_apply::AppliedPosition;
use mainstay_raft::{FirstData, Identity, InitialCluster, identity};
use mainstay_snapshot::{Digest, ImportSummary, Restoration};
use rustix::fs::{FlockOperation, flock};

use super::revisions::{Revisions, unused_revision};
use super::{MEMBER, MODE, STORE, etcd_guard, sync, sync_parent};
use crate::flags::memory::restored_store;
use crate::progress;

/// The name of [`MEMBER`] until it is complete.
pub const INCOMPLETE: &str = "member.restoring";
/// Every new ext4 volume has it.
const LOST_AND_FOUND: &str = "lost+found";

/// Goes into the digest, so that members refuse each other if only some of them would raise the revision.
const RAISED: &[u8] = b"raised";

/// Dropping this value before [`NewDir::finish`] deletes what it has created.
pub struct NewDir {
    target: PathBuf,
    has_created_target: bool,
    identity: Identity,
    /// The applied position in the store, which is the same for all members of the new cluster.
    pub applied: AppliedPosition,
    raise_to: Option<i64>,
    finished: bool,
    _lock: File,
}

impl NewDir {
    /// Fails if the target exists and is not empty.
    pub fn of(target: PathBuf, initial: &InitialCluster, name: &str) -> Result<NewDir> {
        let identity = initial.identity(name)?;
        check_unused(&target)?;
        let has_created_target = !target.exists();
        create_private(&target)?;
        let dir = NewDir {
            _lock: lock_and_clean(&target)?,
            target,
            has_created_target,
            identity,
            applied: initial.initial_position(),
            raise_to: None,
            finished: false,
        };
        create_private(&dir.member())?;
        Ok(dir)
    }

    /// The member's directory in the new data directory.
    pub fn member(&self) -> PathBuf {
        self.target.join(INCOMPLETE)
    }

    /// The path for the store, which does not exist yet.
    pub fn store(&self) -> PathBuf {
        self.member().join(STORE)
    }

    pub fn target(&self) -> &Path {
        &self.target
    }

    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// Only members that were given the same hash accept each other.
    pub fn add_to_cluster_id(&mut self, hash: u32) {
        self.identity.cluster.0 ^= u64::from(hash);
    }

    /// Imports a backup. The cluster continues as `revisions` says.
    pub fn import(&mut self, file: File, revisions: Revisions) -> Result<ImportSummary> {
        let restoration = Restoration {
            raise_by: Some(revisions.bump()).filter(|by| *by > 0),
            as_standby: false,
        };
        let options = restored_store(self.store());
        let mut imported = progress::import(file, &options, &self.applied, restoration)?;
        self.prepare_revisions(&mut imported, revisions)?;
        Ok(imported)
    }

    /// The bump must be in the store already. The members make the larger raise through the log, because it depends on a clock.
    pub fn prepare_revisions(
        &mut self,
        imported: &mut ImportSummary,
        revisions: Revisions,
    ) -> Result<()> {
        let Revisions::Raised { bump } = revisions else {
            return Ok(());
        };
        let saved = imported.revision.saturating_sub_unsigned(bump);
        let of_default = unused_revision(saved, bump)?;
        self.raise_to = Some(of_default.max(unused_revision(imported.stores_revision, 0)?));
        imported.digest.add(RAISED);
        Ok(())
    }

    /// Imports a backup with its revision, for a cluster that will follow the source of the backup.
    pub fn import_standby(&self, file: File) -> Result<ImportSummary> {
        let restoration = Restoration {
            as_standby: true,
            ..Restoration::default()
        };
        progress::import(
            file,
            &restored_store(self.store()),
            &self.applied,
            restoration,
        )
    }

    /// Syncs the directory and gives it its final name.
    pub fn finish(mut self, digest: Digest) -> Result<()> {
        FirstData::save_restored(&self.member(), digest.0, self.applied.index())?;
        match self.raise_to {
            Some(revision) => identity::save_raising(&self.member(), self.identity, revision)?,
            None => identity::save(&self.member(), self.identity, false)?,
        }
        etcd_guard::place(&self.member());
        fs::set_permissions(self.store(), fs::Permissions::from_mode(MODE))?;
        for dir in [self.store(), self.member()] {
            sync(&dir)?;
        }
        // The rename fails if a member has started here in the meantime.
        fs::rename(self.member(), self.target.join(MEMBER))
            .with_context(|| format!("data-dir {}", self.target.display()))?;
        self.finished = true;
        if self.has_created_target {
            sync_parent(&self.target)?;
        }
        sync(&self.target)
    }
}

impl Drop for NewDir {
    fn drop(&mut self) {
        if self.finished {
            return;
        }
        let removed =
            fs::remove_dir_all(self.member()).and_then(|()| match self.has_created_target {
                true => fs::remove_dir(&self.target),
                false => Ok(()),
            });
        if let Err(error) = removed
            && error.kind() != ErrorKind::NotFound
        {
            eprintln!("cannot clean up {}: {error}", self.target.display());
        }
    }
}

/// Removes what an interrupted restore has left.
pub fn remove_incomplete(data_dir: &Path) -> Result<()> {
    if data_dir.join(INCOMPLETE).exists() {
        lock_and_clean(data_dir)?;
    }
    Ok(())
}

fn lock_and_clean(data_dir: &Path) -> Result<File> {
    let name = || format!("data-dir {data_dir:?}");
    let lock = File::open(data_dir).with_context(name)?;
    match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
        Err(rustix::io::Errno::WOULDBLOCK) => bail!("another restore is filling {}", name()),
        result => result.with_context(name)?,
    }
    match fs::remove_dir_all(data_dir.join(INCOMPLETE)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error).with_context(name),
        _ => Ok(lock),
    }
}

fn check_unused(target: &Path) -> Result<()> {
    let is_no_data = |entry: fs::DirEntry| {
        [INCOMPLETE, LOST_AND_FOUND]
            .iter()
            .any(|name| entry.file_name() == *name)
    };
    let is_empty = match fs::read_dir(target) {
        Ok(mut entries) => entries.all(|entry| entry.is_ok_and(is_no_data)),
        Err(error) => error.kind() == ErrorKind::NotFound,
    };
    if !is_empty {
        bail!(
            "data-dir {target:?} not empty or could not be read; move all that it has to another directory"
        );
    }
    Ok(())
}

fn create_private(dir: &Path) -> Result<()> {
    let created = DirBuilder::new().recursive(true).mode(MODE).create(dir);
    created.with_context(|| format!("cannot create {}", dir.display()))
}
