//! Reads the memory limit of this process from its control group, of version 1 or 2, and from `RLIMIT_DATA`.

use std::fs;
use std::path::Path;

use rustix::process::{Resource, getrlimit};

/// Version 1 reports "no limit" as a number near 2^63.
const NO_LIMIT_FROM: u64 = 1 << 60;

/// The lowest limit in bytes.
pub fn of_this_process() -> Option<u64> {
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let of_groups = lowest(&groups, Path::new("/sys/fs/cgroup"));
    of_groups
        .into_iter()
        .chain(getrlimit(Resource::Data).current)
        .min()
}

pub fn of_machine() -> Option<u64> {
    kibibytes("/proc/meminfo", "MemTotal:")
}

/// Reads a line such as `MemTotal: 12 kB`, and returns bytes.
fn kibibytes(file: &str, name: &str) -> Option<u64> {
    let text = fs::read_to_string(file).ok()?;
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kib: u64 = value.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kib << 10)
}

/// The anonymous memory of this process, and that of the sockets of its control group, which only version 2 counts.
pub fn used_by_this_process() -> Option<u64> {
    let of_sockets = || {
        let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
        let group = groups.lines().find_map(|line| line.strip_prefix("0::/"))?;
        let text =
            fs::read_to_string(Path::new("/sys/fs/cgroup").join(group).join("memory.stat")).ok()?;
        text.lines()
            .find_map(|line| line.strip_prefix("sock ")?.parse::<u64>().ok())
    };
    Some(kibibytes("/proc/self/status", "RssAnon:")? + of_sockets().unwrap_or(0))
}

/// `groups` has lines of the form `id:controllers:path`.
fn lowest(groups: &str, mount: &Path) -> Option<u64> {
    let limit_of_line = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (root, names): (_, &[&str]) = match controllers {
            "" => (mount.to_owned(), &["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                (mount.join("memory"), &["memory.limit_in_bytes"])
            }
            _ => return None,
        };
        // In a container, the path can be that of the host. The root of the mount is then the container's group.
        let parents = Path::new(group.trim_start_matches('/')).ancestors();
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
    let limit = groups.lines().filter_map(limit_of_line).min();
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
        lowest(groups, mount.path())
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
        assert_eq!(limit("nonsense", &[]), None);
    }
}
