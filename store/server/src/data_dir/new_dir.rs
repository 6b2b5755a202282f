//! A new data directory that appears only when it is complete.

use std::fs::{self, DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use mainstay_apply::AppliedPosition;
use mainstay_mvcc::Options;
use mainstay_raft::{Identity, InitialCluster, identity};
use mainstay_snapshot::{ImportSummary, Restoration};

use super::{MEMBER, MODE, STORE, etcd_guard, parent, sync, sync_parent};
use crate::progress;

/// A data directory with a temporary name until it is complete. Dropping this value before
/// [`NewDir::finish`] deletes the directory.
pub struct NewDir {
    target: PathBuf,
    temporary: PathBuf,
    identity: Identity,
    /// The applied position in the store, which is the same for all members of the new cluster.
    pub applied: AppliedPosition,
    finished: bool,
}

impl NewDir {
    /// Creates the temporary directory. Fails if the target exists and is not empty.
    pub fn of(target: PathBuf, initial: &InitialCluster, name: &str) -> Result<NewDir> {
        let identity = initial.identity(name)?;
        check_unused(&target)?;
        let temporary = temporary_path(&target)?;
        // The name contains our process id. So if the directory exists, it is from an earlier process with the same
        // id and can be deleted. In a container the id is often the same after a restart.
        match fs::remove_dir_all(&temporary) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(error).with_context(|| temporary.display().to_string());
            }
            _ => {}
        }
        let dir = NewDir {
            temporary,
            target,
            identity,
            applied: initial.initial_position(),
            finished: false,
        };
        create_private(&dir.member()).with_context(|| dir.temporary.display().to_string())?;
        Ok(dir)
    }

    /// The member's directory in the new data directory.
    pub fn member(&self) -> PathBuf {
        self.temporary.join(MEMBER)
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
        self.identity.cluster ^= u64::from(hash);
    }

    /// Imports a backup into the store.
    pub fn import(&self, file: File, bump_revision: u64) -> Result<ImportSummary> {
        self.import_with_stores(file, bump_revision, 0)
    }

    /// See [`mainstay_snapshot::import_with_stores`].
    pub fn import_with_stores(
        &self,
        file: File,
        bump_revision: u64,
        stores_min: i64,
    ) -> Result<ImportSummary> {
        let restoration = Restoration {
            raise_by: Some(bump_revision).filter(|by| *by > 0),
            stores_min,
            as_standby: false,
        };
        let options = Options::new(self.store());
        progress::import(file, &options, &self.applied, restoration)
    }

    /// Imports a backup with its revision, for a cluster that will follow the source of the backup.
    pub fn import_standby(&self, file: File) -> Result<ImportSummary> {
        let restoration = Restoration {
            as_standby: true,
            ..Restoration::default()
        };
        progress::import(
            file,
            &Options::new(self.store()),
            &self.applied,
            restoration,
        )
    }

    /// Syncs the directory and gives it its final name.
    pub fn finish(mut self) -> Result<()> {
        identity::save(&self.member(), self.identity, false)?;
        etcd_guard::place(&self.member());
        fs::set_permissions(self.store(), fs::Permissions::from_mode(MODE))?;
        for dir in [self.store(), self.member(), self.temporary.clone()] {
            sync(&dir)?;
        }
        // The rename fails if the target exists and is not an empty directory.
        fs::rename(&self.temporary, &self.target)
            .with_context(|| format!("data-dir {}", self.target.display()))?;
        self.finished = true;
        Ok(sync_parent(&self.target)?)
    }
}

impl Drop for NewDir {
    fn drop(&mut self) {
        if !self.finished
            && let Err(error) = fs::remove_dir_all(&self.temporary)
            && error.kind() != ErrorKind::NotFound
        {
            eprintln!("cannot delete {}: {error}", self.temporary.display());
        }
    }
}

/// A temporary name in the parent directory of `target`. The path `target` may end with a slash.
fn temporary_path(target: &Path) -> Result<PathBuf> {
    let Some(name) = target.file_name() else {
        bail!("data-dir {target:?} must end with a directory name");
    };
    let mut name = name.to_owned();
    name.push(format!(".new-{}", std::process::id()));
    Ok(parent(target).join(name))
}

fn check_unused(target: &Path) -> Result<()> {
    let is_empty = match fs::read_dir(target) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) => error.kind() == ErrorKind::NotFound,
    };
    if !is_empty {
        bail!("data-dir {target:?} not empty or could not be read");
    }
    Ok(())
}

fn create_private(dir: &Path) -> std::io::Result<()> {
    let mut builder = DirBuilder::new();
    builder.recursive(true).mode(MODE).create(dir)
}
