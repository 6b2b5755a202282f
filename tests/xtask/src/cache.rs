//! Helpers for built programs in the cache. The name of their folder contains a hash of their sources, and
//! symbolic links point to this folder.

use std::fs::{self, File, TryLockError};
use std::path::Path;

use anyhow::{Context, Result};

use crate::paths;

/// The FNV-1a hash of these bytes, as 16 hex digits.
pub fn hash(bytes: &[u8]) -> String {
    let hash = bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
    });
    format!("{hash:016x}")
}

/// Replaces a symbolic link atomically, so that readers always find it.
pub fn replace_link(link: &Path, target: &Path) -> Result<()> {
    if fs::read_link(link).is_ok_and(|old| old == target) {
        return Ok(());
    }
    let new_link = link.with_extension(std::process::id().to_string());
    std::os::unix::fs::symlink(target, &new_link)
        .and_then(|()| fs::rename(&new_link, link))
        .with_context(|| format!("cannot point {} at {}", link.display(), target.display()))
}

/// Takes the lock with this name, and holds it until the file is dropped. Waits while another process has it.
pub fn lock(name: &str) -> Result<File> {
    let folder = paths::cache()?.join("locks");
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let path = folder.join(name);
    let file = File::create(&path).with_context(|| format!("cannot write {}", path.display()))?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            eprintln!("waiting for another process that holds {}", path.display());
            file.lock()?;
        }
        Err(TryLockError::Error(error)) => {
            return Err(error).with_context(|| format!("cannot lock {}", path.display()));
        }
    }
    Ok(file)
}
