//! Volumes with a size limit. Each is a tmpfs in the node's mount namespace, so its content is lost
//! when the node is stopped.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use mainstay_harness::command;
use mainstay_operator_api::quantity;

/// Mounts a tmpfs of this size at `path`, if none is mounted there yet.
pub fn mount(path: &Path, size: &str) -> Result<()> {
    if is_mounted(path)? {
        return Ok(());
    }
    // Every user may write to the tmpfs. The other volumes have the same permissions.
    let options = format!("{},mode=777", size_option(size)?);
    let arguments = ["-t", "tmpfs", "-o", &options, "volume"];
    run(Command::new("mount").args(arguments).arg(path))
}

/// Changes the size, if `path` is a tmpfs.
pub fn expand(path: &Path, size: &str) -> Result<()> {
    if !is_mounted(path)? {
        return Ok(());
    }
    let options = format!("remount,{}", size_option(size)?);
    run(Command::new("mount").args(["-o", &options]).arg(path))
}

pub fn unmount(path: &Path) -> Result<()> {
    match is_mounted(path)? {
        true => run(Command::new("umount").arg(path)),
        false => Ok(()),
    }
}

fn size_option(size: &str) -> Result<String> {
    let bytes = quantity::bytes(size).with_context(|| format!("{size:?} is not a valid size"))?;
    Ok(format!("size={bytes}"))
}

fn is_mounted(path: &Path) -> Result<bool> {
    let mounts = procfs::mounts().context("cannot read the list of mounts")?;
    Ok(mounts.iter().any(|mount| Path::new(&mount.fs_file) == path))
}

fn run(command: &mut Command) -> Result<()> {
    command::output(command).map(drop)
}
