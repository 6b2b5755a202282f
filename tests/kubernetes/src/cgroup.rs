//! The control groups of the nodes. They contain every process of a node, including those that
//! containers started.
//!
//! `mainstay-node/system` holds the programs that the node's first process (`init.rs`) starts. The
//! kubelet manages `mainstay-node/kubepods`. A worker has the same two groups below `mainstay-node/a1`. With
//! cgroup v1 there is one hierarchy for each controller, so this module looks for processes in all hierarchies.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_harness::process;

use crate::NAME;
use crate::folder::create_folder;
use crate::workers::name::WorkerName;

/// How long killed processes may take to exit.
const EXIT_LIMIT: Duration = Duration::from_secs(30);
const SYSTEM: &str = "system";

/// A group with its descendants. It has the path below the root of a hierarchy.
pub struct Group(PathBuf);

impl Group {
    /// The group of the control plane's node. It also contains the groups of all workers.
    pub fn cluster() -> Self {
        Self(NAME.into())
    }

    pub fn worker(name: WorkerName) -> Self {
        Self::cluster().child(&name.to_string())
    }

    fn child(&self, name: &str) -> Self {
        Self(self.0.join(name))
    }

    pub fn path_in_hierarchy(&self) -> PathBuf {
        Path::new("/").join(&self.0)
    }

    /// The group's folder in every cgroup hierarchy of this machine. A machine may have both versions, and runc uses both.
    fn roots(&self) -> Result<Vec<PathBuf>> {
        let mounts = procfs::mounts().context("cannot read the list of mounts")?;
        let hierarchies = mounts
            .iter()
            .filter(|mount| mount.fs_vfstype.starts_with("cgroup"));
        Ok(hierarchies
            .map(|mount| Path::new(&mount.fs_file).join(&self.0))
            .collect())
    }

    /// Creates the node's groups. A process joins `system` by writing its id to the returned file.
    pub fn create(&self) -> Result<PathBuf> {
        let roots = self.roots()?;
        for root in &roots {
            enable_controllers(root);
            create_folder(root)?;
        }
        // Any hierarchy works except cpuset, which must be configured before a process can join.
        let needs_no_settings = |root: &&PathBuf| !root.to_string_lossy().contains("cpuset");
        let root = roots.iter().find(needs_no_settings);
        let root = root.context("no usable cgroup hierarchy is mounted; containers need one")?;
        let system = root.join(SYSTEM);
        create_folder(&system)?;
        // Other suites and busy pods must not starve the control plane. The operator would lose its lease and exit.
        raise_cpu_share(root, 2)?;
        raise_cpu_share(&system, 4)?;
        Ok(system.join("cgroup.procs"))
    }

    /// Adds a process of this machine to the node's group, so that it is killed together with the node.
    pub fn add(&self, pid: u32) -> Result<()> {
        fs::write(self.create()?, pid.to_string())
            .context("cannot add a process to the node's group")
    }

    /// The ids of all processes of the group, in the machine's process namespace.
    pub fn processes(&self) -> Result<Vec<u32>> {
        let mut found = Vec::new();
        for root in self.roots()? {
            for group in groups(&root) {
                let text = fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default();
                found.extend(text.lines().filter_map(|line| line.parse::<u32>().ok()));
            }
        }
        found.sort_unstable();
        found.dedup();
        Ok(found)
    }

    /// Returns the id that the node's first process has in the machine's process namespace.
    pub fn first_process(&self) -> Result<Option<u32>> {
        let has_inner_id_1 = |pid: &u32| {
            let ids = namespace_pids(*pid);
            ids.len() > 1 && ids.last() == Some(&1)
        };
        // The first process of a pod also has id 1, and is in this group for a moment. But the pod's namespace is
        // nested inside the node's namespace, so the process with the fewest ids is the first process of the node.
        let depth = |pid: &u32| namespace_pids(*pid).len();
        let processes = self.child(SYSTEM).processes()?.into_iter();
        Ok(processes.filter(has_inner_id_1).min_by_key(depth))
    }

    /// The id of a program that the node's first process has started.
    pub fn find_program(&self, name: &str) -> Result<Option<u32>> {
        let has_name = |pid: &u32| {
            fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|found| found.trim() == name)
        };
        Ok(self.child(SYSTEM).processes()?.into_iter().find(has_name))
    }

    /// Kills all processes of the group, waits until they have exited, and removes the groups.
    pub fn destroy(&self) -> Result<()> {
        process::wait_uninterrupted("the processes of the node exit", EXIT_LIMIT, || {
            let remaining = self.processes()?;
            remaining.iter().copied().for_each(process::kill);
            Ok(remaining.is_empty())
        })?;
        for root in self.roots()? {
            process::wait_uninterrupted("the control groups can be removed", EXIT_LIMIT, || {
                // Children first. A group stays busy for a moment after its last process has exited.
                for group in groups(&root).iter().rev() {
                    let _ = fs::remove_dir(group);
                }
                Ok(!root.exists())
            })?;
        }
        Ok(())
    }
}

/// Gives a group this multiple of the default share of CPU time, if its hierarchy has the CPU controller.
fn raise_cpu_share(group: &Path, factor: u32) -> Result<()> {
    for (name, default) in [("cpu.shares", 1024), ("cpu.weight", 100)] {
        let file = group.join(name);
        if file.exists() {
            fs::write(&file, (default * factor).to_string())
                .with_context(|| format!("cannot write {}", file.display()))?;
        }
    }
    Ok(())
}

/// Only for cgroup v2: enables the cgroup controllers that pods need, for `root` and its siblings. Errors are
/// ignored, because an init system has usually enabled the controllers already. If a controller is missing,
/// the kubelet reports it.
fn enable_controllers(root: &Path) {
    let Some(control) = root
        .parent()
        .map(|hierarchy| hierarchy.join("cgroup.subtree_control"))
    else {
        return;
    };
    if control.exists() {
        for controller in ["+cpu", "+cpuset", "+io", "+memory", "+pids", "+hugetlb"] {
            let _ = fs::write(&control, controller);
        }
    }
}

/// The ids of a process in each of its process namespaces, the outermost namespace first.
fn namespace_pids(pid: u32) -> Vec<i32> {
    let status = procfs::process::Process::new(pid.cast_signed()).and_then(|it| it.status());
    status.ok().and_then(|it| it.nspid).unwrap_or_default()
}

/// A group and all its descendants, parents before their children.
fn groups(root: &Path) -> Vec<PathBuf> {
    let mut found = vec![root.to_path_buf()];
    let mut index = 0;
    while let Some(folder) = found.get(index).cloned() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                found.push(entry.path());
            }
        }
        index += 1;
    }
    found
}
