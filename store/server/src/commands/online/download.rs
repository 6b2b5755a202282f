//! Downloads a backup from a running member, for `snapshot save` and `store backup`.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use mainstay_proto::etcdserverpb::SnapshotRequest;
use mainstay_proto::etcdserverpb::maintenance_client::MaintenanceClient;

use super::connect::Server;
use crate::commands::backup_file::create_private;
use crate::progress;

/// Timeout for the next message of the snapshot stream. It is long, because a member of the first releases writes the
/// whole backup to disk before it sends the first byte.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(600);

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
