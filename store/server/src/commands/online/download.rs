//! Downloads a backup from a running member, for `snapshot save` and `store backup`.

use std::fs::File;
use std::time::Duration;

use anyhow::Result;
use mainstay_client::maintenance::Snapshot;
use mainstay_snapshot::bbolt::Form;

use crate::progress;

/// Timeout for the next message of the snapshot stream. It is long, so that a stalled disk does not fail a backup.
pub const MESSAGE_TIMEOUT: Duration = Duration::from_secs(600);

/// Downloads a backup into its file and verifies the checksum. Returns the member's version.
pub async fn receive(snapshot: Snapshot, backup: &File, form: Form) -> Result<String> {
    mainstay_connect::backup::save(snapshot, backup, form, progress::download()).await
}
