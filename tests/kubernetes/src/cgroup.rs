//! The control groups of the node. They contain every process of the node, including those that
//! containers started.
//!
//! `mainstay-node/system` holds the programs that the node's first process (`init.rs`) starts. The
//! kubelet manages `mainstay-node/kubepods`. With cgroup v1 there is one hierarchy for each controller,
//! so this module looks for processes in all hierarchies.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_harness::process;

use crate::NAME;
use crate::folder::create_folder;

/// How long killed processes may take to exit.
const EXIT_LIMIT: Duration = Duration::from_secs(30);

/// The node's group in every cgroup hierarchy of this machine. A machine may have both versions, and runc uses both.
fn roots() -> Result<Vec<PathBuf>> {
    let mounts = procfs::mounts().context("cannot read the list of mounts")?;
    let hierarchies = mounts
        .iter()
        .filter(|mount| mount.fs_vfstype.starts_with("cgroup"));
    Ok(hierarchies
        .map(|mount| Path::new(&mount.fs_file).join(NAME))
        .collect())
}

/// Creates the node's groups. A process joins `system` by writing its id to the returned file.
pub fn create() -> Result<PathBuf> {
    let roots = roots()?;
    for root in &roots {
        enable_controllers(root);
        create_folder(root)?;
    }
    // Any hierarchy works except cpuset, which must be configured before a process can join.
    let needs_no_settings = |root: &&PathBuf| !root.to_string_lossy().contains("cpuset");
    let root = roots.iter().find(needs_no_settings);
    let root = root.context("no usable cgroup hierarchy is mounted; containers need one")?;
    let system = root.join("system");
    create_folder(&system)?;
    // Other suites and busy pods must not starve the control plane. The operator would lose its lease and exit.
    raise_cpu_share(root, 2)?;
    raise_cpu_share(&system, 4)?;
    Ok(system.join("cgroup.procs"))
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

/// Adds a process of this machine to the node's group, so that it is killed together with the node.
pub fn add(pid: u32) -> Result<()> {
    fs::write(create()?, pid.to_string()).context("cannot add a process to the node's group")
}

/// Only for cgroup v2: enables the cgroup controllers that pods need, for the top-level groups. Errors are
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

/// The ids of all processes of the node, in the machine's process namespace.
pub fn processes() -> Result<Vec<u32>> {
    let mut found = Vec::new();
    for root in roots()? {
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
pub fn first_process() -> Result<Option<u32>> {
    let has_inner_id_1 = |pid: &u32| {
        let ids = namespace_pids(*pid);
        ids.len() > 1 && ids.last() == Some(&1)
    };
    // The first process of a pod also has id 1. But the pod's namespace is nested inside the node's namespace,
    // so that process has more ids. The process with the fewest ids is therefore the first process of the node.
    let depth = |pid: &u32| namespace_pids(*pid).len();
    Ok(processes()?
        .into_iter()
        .filter(has_inner_id_1)
        .min_by_key(depth))
}

/// The ids of a process in each of its process namespaces, the outermost namespace first.
fn namespace_pids(pid: u32) -> Vec<i32> {
    let status = procfs::process::Process::new(pid.cast_signed()).and_then(|it| it.status());
    status.ok().and_then(|it| it.nspid).unwrap_or_default()
}

/// Kills all processes of the node, waits until they have exited, and removes the groups.
pub fn destroy() -> Result<()> {
    process::wait_uninterrupted("the processes of the node exit", EXIT_LIMIT, || {
        let remaining = processes()?;
        remaining.iter().copied().for_each(process::kill);
        Ok(remaining.is_empty())
    })?;
    for root in roots()? {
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
