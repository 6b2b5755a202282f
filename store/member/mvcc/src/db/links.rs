//! The store must work on file systems without hard links, and on several file systems.
//!
//! One rule covers this: if a link fails, the file is copied. The error does not matter, because
//! file systems report missing links in many ways (`EPERM`, `EXDEV`, `ENOTSUP`, `EMLINK`, `ENOSYS`,
//! `EIO`). If the disk has a real problem, the copy fails too.

use std::{
    fmt::Display,
    fs::{self, File},
    io::{self, ErrorKind},
    path::Path,
};

/// Calls `link`, and `copy` if that fails. A failed `link` must leave nothing behind.
pub(crate) fn link_or_else<E: Display>(
    link: impl FnOnce() -> Result<(), E>,
    copy: impl FnOnce() -> Result<(), E>,
) -> Result<(), E> {
    link().or_else(|error| {
        tracing::debug!(%error, "copying a file, because it cannot be linked");
        copy()
    })
}

/// Makes the content of `from` available as the new file `to`. Nobody may change either file
/// afterwards. That holds for RocksDB's table files.
pub(crate) fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    link_or_else(|| hard_link(from, to), || copy(from, to).map(drop))
}

fn hard_link(from: &Path, to: &Path) -> io::Result<()> {
    #[cfg(test)]
    if let Some(code) = tests::LINK_ERROR.get() {
        return Err(io::Error::from_raw_os_error(code));
    }
    fs::hard_link(from, to)
}

/// Copies into a new file. `fs::copy` would also set the permissions, which many file systems
/// without links refuse.
pub(crate) fn copy(from: &Path, to: &Path) -> io::Result<File> {
    let mut source = File::open(from)?;
    let mut target = File::create_new(to)?;
    io::copy(&mut source, &mut target)?;
    Ok(target)
}

/// Renames a directory of files. If `to` is on another file system, copies the files and makes the
/// copies durable. A crash can then leave an incomplete `to`.
pub(crate) fn move_dir(from: &Path, to: &Path) -> io::Result<()> {
    match fs::rename(from, to) {
        Err(error) if error.kind() == ErrorKind::CrossesDevices => {}
        result => return result,
    }
    fs::create_dir(to)?;
    let copy_files = || {
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            copy(&entry.path(), &to.join(entry.file_name()))?.sync_all()?;
        }
        File::open(to)?.sync_all()
    };
    copy_files().inspect_err(|_| drop(fs::remove_dir_all(to)))?;
    fs::remove_dir_all(from)
}

#[cfg(test)]
#[path = "links_tests.rs"]
mod tests;
