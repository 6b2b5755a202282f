//! A new data directory that appears only when it is complete.

use std::fs::{self, DirBuilder};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use mainstay_apply::AppliedPosition;
use mainstay_raft::{Identity, InitialCluster, Peer, identity};
use mainstay_transport::Resolver;

use super::NewCluster;
use crate::data_dir::{parent, sync, sync_parent};
use crate::flags::{cluster, urls};
use crate::{data_dir, local_member};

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
    /// Checks the flags and creates the temporary directory. Fails if the target exists and is not empty.
    pub fn begin(new_cluster: &NewCluster) -> Result<NewDir> {
        let flag = "initial-advertise-peer-urls";
        let advertised = urls::split(&new_cluster.initial_advertise_peer_urls, flag)?;
        let members = cluster::parse_with_member(&new_cluster.name, &new_cluster.initial_cluster)?;
        // `false` means that the check cannot decide without resolving the host names.
        if !cluster::check_advertised_urls(&new_cluster.name, &members, &advertised)? {
            check_resolved_urls(&new_cluster.name, &members, &advertised)?;
        }
        let initial = InitialCluster {
            members: members
                .into_iter()
                .map(|(name, peer_urls)| Peer {
                    name,
                    peer_urls,
                    joining: false,
                })
                .collect(),
            token: new_cluster.initial_cluster_token.clone(),
        };
        let given = new_cluster.data_dir.clone();
        let target = given.unwrap_or_else(|| PathBuf::from(format!("{}.etcd", new_cluster.name)));
        NewDir::of(target, &initial, &new_cluster.name)
    }

    /// Like [`NewDir::begin`], for flags that were checked before.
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
        self.temporary.join(data_dir::MEMBER)
    }

    /// The path for the store, which does not exist yet.
    pub fn store(&self) -> PathBuf {
        self.member().join(data_dir::STORE)
    }

    pub fn target(&self) -> &Path {
        &self.target
    }

    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// Syncs the directory and gives it its final name.
    pub fn finish(mut self) -> Result<()> {
        identity::save(&self.member(), self.identity, false)?;
        fs::set_permissions(self.store(), fs::Permissions::from_mode(data_dir::MODE))?;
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

/// Like [`cluster::check_advertised_urls`], but compares the addresses that the host names resolve to.
fn check_resolved_urls(
    name: &str,
    members: &cluster::Members,
    advertised: &[String],
) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let resolver = Resolver::system()?;
        local_member::check_advertised_urls(name, members, advertised, &resolver).await
    })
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
    builder.recursive(true).mode(data_dir::MODE).create(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new_cluster(data_dir: &Path) -> NewCluster {
        NewCluster {
            data_dir: Some(data_dir.to_owned()),
            name: "default".into(),
            initial_cluster: "default=http://localhost:2380".into(),
            initial_cluster_token: "etcd-cluster".into(),
            initial_advertise_peer_urls: "http://localhost:2380".into(),
        }
    }

    #[test]
    fn a_directory_appears_only_when_it_is_complete() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("a.etcd");
        // The same path with a slash at the end, as the tab completion of a shell writes it.
        let slashed = dir.path().join("a.etcd/");
        let abandoned = NewDir::begin(&new_cluster(&slashed)).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        fs::create_dir(abandoned.store()).unwrap();
        // A killed process leaves its directory. The next process with the same id replaces it with an empty one.
        let store = abandoned.store();
        std::mem::forget(abandoned);
        let abandoned = NewDir::begin(&new_cluster(&slashed)).unwrap();
        assert!(abandoned.store() == store && !store.exists());
        fs::create_dir(abandoned.store()).unwrap();
        drop(abandoned);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        fs::create_dir(&target).unwrap();
        let complete = NewDir::begin(&new_cluster(&slashed)).unwrap();
        fs::create_dir(complete.store()).unwrap();
        let identity = complete.identity();
        complete.finish().unwrap();
        let saved = identity::load(&target.join("member")).unwrap();
        assert_eq!(saved.map(|saved| saved.identity), Some(identity));
        let error = NewDir::begin(&new_cluster(&target)).map(drop).unwrap_err();
        assert!(error.to_string().contains("not empty"), "{error}");
    }

    #[test]
    fn the_member_must_be_in_the_initial_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let mut other = new_cluster(&dir.path().join("x"));
        other.name = "b".into();
        let error = NewDir::begin(&other).map(drop).unwrap_err();
        assert!(error.to_string().contains("couldn't find local name"));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
