//! The file of a backup. A new one is private, and gets its name only when it is complete.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use crate::data_dir;

pub fn open(path: &Path) -> Result<File> {
    File::open(path).with_context(|| path.display().to_string())
}

/// The name of a backup until it is complete.
pub fn part_of(file: &Path) -> PathBuf {
    let mut part = file.as_os_str().to_owned();
    part.push(".part");
    part.into()
}

/// Gives a complete backup its name, or removes an incomplete one. `written` has the version of the server.
pub fn finish(written: Result<String>, part: &Path, file: &Path) -> Result<()> {
    let saved = written.and_then(|version| {
        fs::rename(part, file)?;
        // Without this, a power cut could undo the rename.
        data_dir::sync_parent(file)?;
        Ok(version)
    });
    if saved.is_err() {
        // Ignore errors: the file may not exist.
        let _ = fs::remove_file(part);
    }
    let version = saved?;
    println!("Snapshot saved at {}", file.display());
    if !version.is_empty() {
        println!("Server version {version}");
    }
    warn_about_argon2id_users(file)
}

/// Warns about users that would be unable to log in if this backup were restored into etcd.
fn warn_about_argon2id_users(path: &Path) -> Result<()> {
    let users = mainstay_snapshot::auth(File::open(path)?)?.users_without_bcrypt_hash();
    if !users.is_empty() {
        eprintln!(
            "warning: etcd cannot verify the passwords of {}, because they are hashed with Argon2id; before \
             the next backup, start the members with --password-hash=bcrypt and set these passwords again",
            users.join(", ")
        );
    }
    Ok(())
}

/// Creates a file that only its owner can read. An old file at `path` is deleted first, because it could have other
/// permissions or be a symbolic link.
pub fn create_private(path: &Path) -> std::io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt;
    match fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut options = File::options();
    options.read(true).write(true).create_new(true);
    options.mode(0o600).open(path)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn a_backup_is_not_written_through_an_existing_link() {
        let dir = tempfile::tempdir().unwrap();
        let (part, other_file) = (dir.path().join("backup.part"), dir.path().join("other"));
        fs::write(&other_file, "content").unwrap();
        symlink(&other_file, &part).unwrap();
        let mode = create_private(&part)
            .unwrap()
            .metadata()
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(fs::read_to_string(&other_file).unwrap(), "content");
        assert_eq!(mode & 0o777, 0o600);
    }
}
