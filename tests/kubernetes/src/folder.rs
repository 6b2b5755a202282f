//! The paths of the node's files.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

/// The longest allowed path of the folder. The path of a Unix socket has at most 107 bytes, and the
/// path of containerd's ttrpc socket starts with the folder.
const PATH_BYTES_MAX: usize = 107 - "/containerd/state/containerd.sock.ttrpc".len();

/// The folder of a node. After the node is taken down, only the logs remain.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Folder(PathBuf);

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
        Ok(Self(path))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    pub fn join(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Like [`Folder::join`], but returns a string, for use as the value of a flag.
    pub fn path_string(&self, name: &str) -> String {
        self.join(name).display().to_string()
    }

    pub fn logs(&self) -> PathBuf {
        self.join("logs")
    }

    /// The file with the output of the node's init process: one line for each step of the start, then
    /// [`crate::init::READY`], then errors.
    pub fn init_log(&self) -> PathBuf {
        self.join("logs/init.log")
    }

    /// The administrator's kubeconfig.
    pub fn kubeconfig(&self) -> PathBuf {
        self.join("kubeconfig")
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
    std::fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))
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
