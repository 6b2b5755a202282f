//! Reads the memory limit of this process from its control group, of version 1 or 2, and from `RLIMIT_DATA`.

use std::fs;
use std::path::Path;

use procfs::process::StatM;
use procfs::{Current as _, FromRead as _, Meminfo, ProcessCGroup, ProcessCGroups};
use rustix::process::{Resource, getrlimit};

const MOUNT: &str = "/sys/fs/cgroup";
/// Version 1 reports "no limit" as a number near 2^63.
const NO_LIMIT_FROM: u64 = 1 << 60;

/// The control groups of this process. Empty if the system has none.
#[derive(Clone, Default)]
pub struct Groups(Vec<ProcessCGroup>);

impl Groups {
    pub fn read() -> Groups {
        let groups = ProcessCGroups::from_file("/proc/self/cgroup");
        Groups(groups.map_or_else(|_| Vec::new(), |groups| groups.0))
    }

    /// The lowest limit of this process in bytes.
    pub fn limit(&self) -> Option<u64> {
        lowest(&self.0, Path::new(MOUNT))
            .into_iter()
            .chain(getrlimit(Resource::Data).current)
            .min()
    }

    /// The memory of the sockets in the group. Only version 2 counts it.
    pub fn used_by_sockets(&self) -> Option<u64> {
        let group = self.0.iter().find(|it| it.controllers.is_empty())?;
        let text = fs::read_to_string(format!("{MOUNT}{}/memory.stat", group.pathname)).ok()?;
        text.lines()
            .find_map(|line| line.strip_prefix("sock ")?.parse().ok())
    }
}

/// The lowest limit in bytes.
pub fn of_this_process() -> Option<u64> {
    Groups::read().limit()
}

pub fn of_machine() -> Option<u64> {
    Some(Meminfo::current().ok()?.mem_total)
}

/// The anonymous memory of this process.
pub fn used_by_this_process() -> Option<u64> {
    // This is `RssAnon` of the file `status`, which takes much longer to write and to parse.
    let pages = StatM::from_file("/proc/self/statm").ok()?;
    Some(pages.resident.saturating_sub(pages.shared) * procfs::page_size())
}

fn lowest(groups: &[ProcessCGroup], mount: &Path) -> Option<u64> {
    let limit_of = |group: &ProcessCGroup| {
        let (root, names): (_, &[&str]) = match group.controllers.as_slice() {
            [] => (mount.to_owned(), &["memory.max", "memory.high"]),
            controllers if controllers.iter().any(|name| name == "memory") => {
                (mount.join("memory"), &["memory.limit_in_bytes"])
            }
            _ => return None,
        };
        // In a container, the path can be that of the host. The root of the mount is then the container's group.
        let parents = Path::new(group.pathname.trim_start_matches('/')).ancestors();
        let files = parents.flat_map(|parent| names.iter().map(move |name| parent.join(name)));
        let read = |file| {
            fs::read_to_string(root.join(file))
                .ok()?
                .trim()
                .parse()
                .ok()
        };
        files.filter_map(read).min()
    };
    let limit = groups.iter().filter_map(limit_of).min();
    limit.filter(|limit| *limit < NO_LIMIT_FROM)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let mount = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = mount.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        }
        let groups = ProcessCGroups::from_read(groups.as_bytes()).unwrap();
        lowest(&groups.0, mount.path())
    }

    #[test]
    fn the_lowest_limit_of_the_group_and_its_parents_counts() {
        assert_eq!(limit("0::/\n", &[("memory.max", "512")]), Some(512));
        assert_eq!(limit("0::/\n", &[("memory.max", "max")]), None);
        let nested = [
            ("pod/memory.max", "300"),
            ("pod/a/memory.max", "max"),
            ("b/memory.max", "1"),
        ];
        assert_eq!(limit("0::/pod/a\n", &nested), Some(300));
        assert_eq!(
            limit("0::/a\n", &[("a/memory.max", "9"), ("a/memory.high", "8")]),
            Some(8)
        );
        let old = "5:cpu,cpuacct:/x\n4:memory:/docker/abc\n";
        assert_eq!(
            limit(old, &[("memory/memory.limit_in_bytes", "700")]),
            Some(700)
        );
        assert_eq!(
            limit(
                old,
                &[("memory/memory.limit_in_bytes", "9223372036854771712")]
            ),
            None
        );
        assert_eq!(limit("", &[]), None);
    }

    #[test]
    fn this_process_uses_a_part_of_the_machine() {
        let used = used_by_this_process().unwrap();
        assert!((64 << 10..of_machine().unwrap()).contains(&used), "{used}");
    }
}
