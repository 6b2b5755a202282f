//! Files, the page cache, and limits of memory.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rustix::fs::{Advice, fadvise};

fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    paths
        .flat_map(|path| {
            if path.is_dir() {
                files(&path)
            } else {
                vec![path]
            }
        })
        .collect()
}

pub fn bytes_in(dir: &Path) -> u64 {
    let sizes = files(dir)
        .into_iter()
        .filter_map(|file| fs::metadata(file).ok());
    sizes.map(|metadata| metadata.len()).sum()
}

pub fn drop_from_page_cache(dir: &Path) -> Result<()> {
    // A running member may delete a file meanwhile.
    for file in files(dir)
        .into_iter()
        .filter_map(|path| File::open(path).ok())
    {
        file.sync_all()?;
        fadvise(&file, 0, None, Advice::DontNeed)?;
    }
    Ok(())
}

/// Copies the files of `from` into the new directory `to`, and syncs them.
pub fn copy_files(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir(to)?;
    for (number, mut file) in files(from)
        .into_iter()
        .filter_map(|path| File::open(path).ok())
        .enumerate()
    {
        let mut copy = File::create(to.join(number.to_string()))?;
        io::copy(&mut file, &mut copy)?;
        copy.sync_all()?;
    }
    Ok(())
}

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
        let group = PathBuf::from(format!("/sys/fs/cgroup/memory{own}/mainstay-bench-{name}"));
        fs::create_dir_all(&group)
            .context("cannot create a control group; --memory-mib needs root")?;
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
