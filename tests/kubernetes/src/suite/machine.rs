//! The state of this machine, which must be the same before a Kubernetes node starts and after the
//! node has stopped. Also prints the memory usage of the node.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail};
use mainstay_harness::command;

use crate::{NAME, cgroup, host_changes};

/// One line for each network interface, address, route, iptables rule, mount and setting of this machine, and
/// for each process of the node. Counters and timestamps are not included.
#[derive(Debug)]
pub struct MachineState(BTreeSet<String>);

impl MachineState {
    pub fn read() -> Result<Self> {
        let mut lines = BTreeSet::new();
        for (kind, arguments) in [
            ("link", &["-brief", "link"]),
            ("address", &["-brief", "address"]),
            ("route", &["route", "show"]),
        ] {
            let text = command::output(Command::new("ip").args(arguments.as_slice()))?;
            lines.extend(text.lines().map(|line| format!("{kind} {line}")));
        }
        let rules = command::output(&mut Command::new("iptables-save"))?;
        let rules = rules.lines().filter(|line| !line.starts_with(['#', ':']));
        lines.extend(rules.map(|line| format!("iptables {line}")));
        let mounts = fs::read_to_string("/proc/self/mounts")?;
        lines.extend(mounts.lines().map(|line| format!("mount {line}")));
        for entry in fs::read_dir("/proc/sys/net/ipv4/conf")?.flatten() {
            lines.insert(format!("conf {}", entry.file_name().display()));
        }
        for name in host_changes::SETTINGS
            .iter()
            .chain(&["net/ipv4/ip_forward"])
        {
            let value = fs::read_to_string(Path::new("/proc/sys").join(name)).unwrap_or_default();
            lines.insert(format!("setting {name} {}", value.trim()));
        }
        for folder in host_changes::FIXED_FOLDERS {
            let exists = Path::new(folder).exists();
            lines.insert(format!("folder {folder} exists: {exists}"));
        }
        for pid in cgroup::Group::cluster().processes()? {
            lines.insert(format!("process {pid} in the control groups of {NAME}"));
        }
        Ok(Self(lines))
    }

    /// Returns an error if `after` differs from this state. The error lists all differences.
    pub fn expect_same(&self, after: &Self) -> Result<()> {
        let removed = self.0.difference(&after.0).map(|line| format!("- {line}"));
        let added = after.0.difference(&self.0).map(|line| format!("+ {line}"));
        let differences: Vec<String> = removed.chain(added).collect();
        if !differences.is_empty() {
            bail!("the machine has changed:\n{}", differences.join("\n"));
        }
        Ok(())
    }
}

/// Prints the resident memory of each program of the node, largest first.
pub fn print_memory() -> Result<()> {
    let mut sums: BTreeMap<String, u64> = BTreeMap::new();
    for pid in cgroup::Group::cluster().processes()? {
        let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        // The process may exit before its memory is read.
        let bytes = mainstay_harness::process::resident(pid).unwrap_or_default();
        *sums.entry(name.trim().to_owned()).or_default() += bytes;
    }
    let mut rows: Vec<(String, u64)> = sums.into_iter().collect();
    rows.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
    for (name, bytes) in rows {
        println!("      memory {name} {} MiB", bytes >> 20);
    }
    Ok(())
}
