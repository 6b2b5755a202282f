//! The paths of the node's files.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use crate::workers::name::WorkerName;

/// The longest allowed path of the folder. The path of a Unix socket has at most 107 bytes, and the
/// path of containerd's ttrpc socket starts with the folder.
const PATH_BYTES_MAX: usize = 107 - "/containerd/state/containerd.sock.ttrpc".len();

/// The folder of a node. After the node is taken down, only the logs remain.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Folder {
    path: PathBuf,
    logs: PathBuf,
}

impl Folder {
    /// The node's folder in the cache.
    pub fn of_cache() -> Result<Self> {
        Self::new(xtask::paths::cache()?.join("cluster"))
    }

    /// `path` must be absolute and short enough for the sockets below it.
    pub fn new(path: PathBuf) -> Result<Self> {
        if !path.is_absolute() || path.as_os_str().len() > PATH_BYTES_MAX {
            bail!(
                "the folder {} must be absolute and at most {PATH_BYTES_MAX} bytes long",
                path.display()
            );
        }
        let logs = path.join("logs");
        Ok(Self { path, logs })
    }

    /// The folder of a worker of this cluster. Its logs are among those of the cluster, so they outlive its disk.
    pub fn of_worker(&self, name: WorkerName) -> Result<Self> {
        Ok(Self {
            logs: self.logs.join(name.to_string()),
            ..Self::new(self.join(&format!("nodes/{name}")))?
        })
    }

    /// Creates the folders that the programs of a node expect.
    pub(crate) fn create(&self) -> Result<()> {
        create_folder(&self.logs)?;
        let paths = [
            "etc",
            "cni/conf",
            "pods",
            "volumes",
            "containerd",
            "kubelet/plugins_registry",
        ];
        paths
            .iter()
            .try_for_each(|path| create_folder(&self.join(path)))
    }

    /// Deletes the state of running containers, which a real node has in memory.
    pub(crate) fn forget_containers(&self) -> Result<()> {
        remove_folder(&self.join("containerd/state"))?;
        remove_folder(&self.join("containerd/runc"))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn join(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Like [`Folder::join`], but returns a string, for use as the value of a flag.
    pub fn path_string(&self, name: &str) -> String {
        self.join(name).display().to_string()
    }

    pub fn logs(&self) -> PathBuf {
        self.logs.clone()
    }

    /// The file with the output of the node's init process: one line for each step of the start, then
    /// [`crate::init::READY`], then errors.
    pub fn init_log(&self) -> PathBuf {
        self.logs.join("init.log")
    }

    /// The administrator's kubeconfig.
    pub fn kubeconfig(&self) -> PathBuf {
        self.join("kubeconfig")
    }

    /// The folder with the images and the file systems of containers.
    pub fn containerd_root(&self) -> PathBuf {
        self.join("containerd/root")
    }

    pub fn containerd_socket(&self) -> PathBuf {
        self.join("containerd/state/containerd.sock")
    }

    /// The folder that holds one directory for each persistent volume.
    pub fn volumes(&self) -> PathBuf {
        self.join("volumes")
    }

    /// The file with the original values of the host settings that the node changes, see
    /// `host_changes.rs`.
    pub fn host_changes(&self) -> PathBuf {
        self.join("host-changes.json")
    }

    /// The configuration that the node's init process reads, see `node_config.rs`.
    pub fn node_config(&self) -> PathBuf {
        self.join("node-config.json")
    }
}

/// Creates a folder and its parents.
pub fn create_folder(path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))
}

/// Deletes a folder with its content, if it exists.
pub fn remove_folder(path: &Path) -> Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result.with_context(|| format!("cannot remove {}", path.display())),
    }
}

/// Makes room for the log of a restarted program: `kubelet.log` becomes `kubelet.1.log`, the next time `kubelet.2.log`.
pub fn keep_old_log(log: &Path) -> Result<()> {
    if !log.exists() {
        return Ok(());
    }
    let mut names = (1..=u32::MAX).map(|number| log.with_extension(format!("{number}.log")));
    let free_name = names.find(|name| !name.exists());
    fs::rename(log, free_name.context("too many logs")?)
        .with_context(|| format!("cannot rename {}", log.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_that_is_relative_or_too_long_is_rejected() {
        assert!(Folder::new("/".repeat(PATH_BYTES_MAX).into()).is_ok());
        assert!(Folder::new("/".repeat(PATH_BYTES_MAX + 1).into()).is_err());
        assert!(Folder::new("cache/cluster".into()).is_err());
    }
}
