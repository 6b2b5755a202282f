//! Downloads a backup from a running member, for `snapshot save` and `store backup`.

use std::io::Write;
use std::time::Duration;

use anyhow::{Context as _, Result};
use mainstay_client::Client;
use mainstay_client::maintenance::Snapshot;
use mainstay_connect::Server;

use crate::commands::backup_file::NewBackup;
use crate::progress;

/// Timeout for the next message of the snapshot stream. It is long, because a member of the first releases writes the
/// whole backup to disk before it sends the first byte.
pub const MESSAGE_TIMEOUT: Duration = Duration::from_secs(600);

/// Downloads a backup into its file, verifies the checksum and syncs the file. Returns the member's version.
pub async fn download(server: &Server, store: Option<&str>, backup: &NewBackup) -> Result<String> {
    let mut client = server.connect(MESSAGE_TIMEOUT).await?;
    if let Some(store) = store {
        client = client.in_store(store);
    }
    download_from(&client, backup).await
}

/// Like [`download`], with a client whose deadline is [`MESSAGE_TIMEOUT`].
pub async fn download_from(client: &Client, backup: &NewBackup) -> Result<String> {
    receive(client.maintenance().snapshot().await?, backup).await
}

/// Like [`download`], for a backup that has begun.
pub async fn receive(mut snapshot: Snapshot, backup: &NewBackup) -> Result<String> {
    let mut bar = progress::step("the member prepares the backup");
    let path_for_error = || backup.path().display().to_string();
    let mut file = backup.file();
    while let Some(piece) = snapshot.next().await? {
        let bytes = piece.len() as u64;
        if bar.length().is_none() {
            bar.finish_and_clear();
            bar = progress::bytes(
                "downloading",
                snapshot.remaining_bytes().saturating_add(bytes),
            );
        }
        bar.inc(bytes);
        file.write_all(&piece).with_context(path_for_error)?;
    }
    drop(bar);
    progress::verify(file).context("the backup is incomplete")?;
    file.sync_all().with_context(path_for_error)?;
    Ok(snapshot.version().to_owned())
}
