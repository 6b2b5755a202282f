//! Kernel settings and folders that a node changes outside of its namespaces. Their original state
//! is saved before the start and restored when the node is taken down.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::folder::{Folder, create_folder};

/// Kernel settings below `/proc/sys` that the kubelet changes. They apply to the whole machine.
pub const SETTINGS: &[&str] = &[
    "kernel/keys/root_maxbytes",
    "kernel/keys/root_maxkeys",
    "kernel/panic",
    "kernel/panic_on_oops",
    "vm/overcommit_memory",
    "vm/panic_on_oom",
];

/// Folders with fixed paths that kubeadm, the kubelet, CNI and containerd use. The node
/// mounts an empty file system over each, so the folders must exist.
pub const FIXED_FOLDERS: &[&str] = &[
    "/etc/kubernetes",
    "/var/lib/cni",
    "/var/lib/etcd",
    "/var/lib/kubelet",
    "/var/log/containers",
];

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct HostChanges {
    /// The original values of [`SETTINGS`].
    settings: BTreeMap<String, String>,
    /// The folders of [`FIXED_FOLDERS`] that did not exist before.
    created_folders: Vec<PathBuf>,
}

impl HostChanges {
    /// Saves the original settings to disk, then creates the missing folders.
    pub fn prepare(folder: &Folder) -> Result<()> {
        let read = |name: &&&str| {
            Some((
                name.to_string(),
                fs::read_to_string(setting_path(name)).ok()?,
            ))
        };
        let missing = FIXED_FOLDERS
            .iter()
            .map(PathBuf::from)
            .filter(|path| !path.exists());
        let changes = Self {
            settings: SETTINGS.iter().filter_map(|name| read(&name)).collect(),
            created_folders: missing.collect(),
        };
        mainstay_pki::write_atomically(&folder.host_changes(), &serde_json::to_string(&changes)?)?;
        let mut folders = changes.created_folders.iter();
        folders.try_for_each(|folder| create_folder(folder))
    }

    /// Restores what [`HostChanges::prepare`] saved. Does nothing if there is no saved state.
    pub fn undo(folder: &Folder) -> Result<()> {
        let path = folder.host_changes();
        let Ok(text) = fs::read_to_string(&path) else {
            return Ok(());
        };
        let changes: Self = serde_json::from_str(&text)
            .with_context(|| format!("{} is not valid", path.display()))?;
        for (name, value) in &changes.settings {
            if fs::read_to_string(setting_path(name)).is_ok_and(|current| current != *value) {
                fs::write(setting_path(name), value)
                    .with_context(|| format!("cannot restore {name}"))?;
            }
        }
        for path in &changes.created_folders {
            // `remove_dir` fails if another program has put files into `path` meanwhile. Then that
            // folder stays.
            let _ = fs::remove_dir(path);
        }
        Ok(())
    }
}

fn setting_path(name: &str) -> PathBuf {
    Path::new("/proc/sys").join(name)
}
