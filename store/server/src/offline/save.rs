//! `mainstay snapshot save`: gets a backup from a member.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Args;
use mainstay_proto::etcdserverpb::SnapshotRequest;
use mainstay_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use mainstay_snapshot::trailer;

use super::connect::Server;
use crate::data_dir;

/// Timeout for the next message of the stream. It is long, because the member writes the whole backup to disk before it
/// sends the first byte.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, Args)]
pub struct Arguments {
    /// File for the backup. An existing file is replaced when the new backup is complete.
    file: PathBuf,
    #[command(flatten)]
    server: Server,
}

pub fn run(arguments: &Arguments) -> Result<()> {
    let server = &arguments.server;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let mut part = arguments.file.clone().into_os_string();
    part.push(".part");
    let part = PathBuf::from(part);
    let saved = runtime.block_on(save(server, &part)).and_then(|version| {
        fs::rename(&part, &arguments.file)?;
        // Without this, a power cut could undo the rename.
        data_dir::sync(data_dir::parent(&arguments.file))?;
        Ok(version)
    });
    if saved.is_err() {
        // Ignore errors: the file may not exist.
        let _ = fs::remove_file(&part);
    }
    let version = saved?;
    println!("Snapshot saved at {}", arguments.file.display());
    if !version.is_empty() {
        println!("Server version {version}");
    }
    warn_about_argon2id_users(&arguments.file)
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

/// Writes the stream into a new file, verifies its checksum and syncs it. Returns the member's
/// version.
async fn save(server: &Server, part: &Path) -> Result<String> {
    let (channel, token) = server.connect().await?;
    let mut request = tonic::Request::new(SnapshotRequest {});
    if let Some(token) = token {
        request.metadata_mut().insert("token", token);
    }
    let mut stream = MaintenanceClient::new(channel)
        .snapshot(request)
        .await?
        .into_inner();
    let named = || part.display().to_string();
    // The file contains all keys and values, so only the owner may read it.
    let mut file = create_private(part).with_context(named)?;
    let mut version = String::new();
    loop {
        let message = tokio::time::timeout(MESSAGE_TIMEOUT, stream.message()).await;
        let Some(message) = message.context("the member has stopped sending data")?? else {
            break;
        };
        file.write_all(&message.blob).with_context(named)?;
        version = message.version;
    }
    trailer::verify(&file).context("the backup is incomplete")?;
    file.sync_all().with_context(named)?;
    Ok(version)
}

fn create_private(path: &Path) -> std::io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt;
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(true);
    options.mode(0o600).open(path)
}
