//! A separate disk with a size limit, for tests of full disks. Mounting it needs root.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use mainstay_harness::command;

/// A tmpfs. Dropping the value unmounts it.
#[derive(Debug)]
pub struct Disk(PathBuf);

impl Disk {
    /// Mounts a disk with this number of bytes in a new directory.
    pub fn mount(at: &Path, bytes: u64) -> Result<Disk> {
        std::fs::create_dir_all(at)?;
        let options = format!("size={bytes},mode=0700");
        let arguments = ["-t", "tmpfs", "-o", &options, "tmpfs"];
        command::output(Command::new("mount").args(arguments).arg(at))?;
        Ok(Disk(at.to_owned()))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Changes the size while the disk is in use.
    pub fn resize(&self, bytes: u64) -> Result<()> {
        let options = format!("remount,size={bytes}");
        let mut mount = Command::new("mount");
        command::output(mount.args(["-o", &options]).arg(&self.0)).map(drop)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // The member may still use the disk. With `--lazy`, the kernel releases the disk when it is no longer used.
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}
