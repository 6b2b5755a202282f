//! `mainstay snapshot save`: gets a backup from a running member, or from a stopped one (`stopped.rs`).

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Args;
use mainstay_proto::etcdserverpb::SnapshotRequest;
use mainstay_proto::etcdserverpb::maintenance_client::MaintenanceClient;

use super::connect::Server;
use super::progress;
use super::stopped::Stopped;
use crate::data_dir;

/// Timeout for the next message of the snapshot stream. It is long, because a member of the first releases writes the
/// whole backup to disk before it sends the first byte.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, Args)]
pub struct Arguments {
    /// File for the backup. An existing file is replaced when the new backup is complete.
    file: PathBuf,
    #[command(flatten)]
    server: Server,
    #[command(flatten)]
    stopped: Stopped,
}

pub fn run(arguments: &Arguments) -> Result<()> {
    let part = part_of(&arguments.file);
    finish(write(arguments, &part), &part, &arguments.file)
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

/// Writes the backup into a new file. Returns the version of the server, if one was asked.
fn write(arguments: &Arguments, part: &Path) -> Result<String> {
    let Some(dir) = &arguments.stopped.data_dir else {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        return runtime
            .enable_all()
            .build()?
            .block_on(download(&arguments.server, None, part));
    };
    let file = create_private(part).with_context(|| part.display().to_string())?;
    arguments.stopped.save(dir, file, data_dir::parent(part))?;
    Ok(String::new())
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

/// Downloads a backup into a new file, verifies the checksum and syncs the file. Returns the member's version.
pub async fn download(server: &Server, store: Option<&str>, part: &Path) -> Result<String> {
    let (channel, token) = server.connect().await?;
    let mut bar = progress::step("the member prepares the backup");
    let mut request = tonic::Request::new(SnapshotRequest {});
    if let Some(token) = token {
        request.metadata_mut().insert("token", token);
    }
    if let Some(store) = store {
        request
            .metadata_mut()
            .insert("mainstay-store", store.parse()?);
    }
    let mut stream = MaintenanceClient::new(channel)
        .snapshot(request)
        .await?
        .into_inner();
    let path_for_error = || part.display().to_string();
    // The file contains all keys and values, so only the owner may read it.
    let mut file = create_private(part).with_context(path_for_error)?;
    let mut version = String::new();
    loop {
        let message = tokio::time::timeout(MESSAGE_TIMEOUT, stream.message()).await;
        let Some(message) = message.context("the member has stopped sending data")?? else {
            break;
        };
        let bytes = message.blob.len() as u64;
        if bar.length().is_none() && bytes > 0 {
            bar.finish_and_clear();
            bar = progress::bytes("downloading", message.remaining_bytes.saturating_add(bytes));
        }
        bar.inc(bytes);
        file.write_all(&message.blob).with_context(path_for_error)?;
        version = message.version;
    }
    drop(bar);
    progress::verify(&file).context("the backup is incomplete")?;
    file.sync_all().with_context(path_for_error)?;
    Ok(version)
}

/// Creates a file that only its owner can read. An old file at `path` is deleted first, because it could have other
/// permissions or be a symbolic link.
fn create_private(path: &Path) -> std::io::Result<File> {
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
