//! Runs a process in a control group.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

/// A limit on the memory of one process, including its page cache.
pub struct MemoryLimit {
    /// The command that runs its arguments under the limit.
    pub wrapper: Vec<String>,
    group: Option<PathBuf>,
}

impl MemoryLimit {
    /// Creates a control group of version 1 below that of this process. With version 2, systemd creates it.
    pub fn new(name: &str, mebibytes: u64) -> Result<MemoryLimit> {
        let groups = fs::read_to_string("/proc/self/cgroup")?;
        let Some((_, own)) = groups.lines().find_map(|line| line.split_once(":memory:")) else {
            let line = format!(
                "systemd-run --quiet --scope --property=MemoryMax={mebibytes}M --property=MemorySwapMax=0"
            );
            return Ok(MemoryLimit {
                wrapper: line.split(' ').map(str::to_owned).collect(),
                group: None,
            });
        };
        let group = PathBuf::from(format!("/sys/fs/cgroup/memory{own}/mainstay-{name}"));
        fs::create_dir_all(&group).context("cannot create a control group, which needs root")?;
        fs::write(group.join("memory.limit_in_bytes"), format!("{mebibytes}M"))?;
        let script = r#"echo $$ > "$0/cgroup.procs" && exec "$@""#;
        let wrapper = ["sh", "-c", script, &group.to_string_lossy()]
            .map(str::to_owned)
            .into();
        Ok(MemoryLimit {
            wrapper,
            group: Some(group),
        })
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        drop(self.group.as_ref().map(fs::remove_dir));
    }
}
