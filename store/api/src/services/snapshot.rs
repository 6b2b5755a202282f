//! The Snapshot RPC: streams the store of this member as an etcd database file.
//!
//! The file is written to the disk first, outside the client thread: etcd's file format cannot be streamed,
//! and a slow client must not keep a RocksDB snapshot open. The file has no name, so it disappears
//! with its last handle, even after a crash. `snapshot/storage.rs` decides where the file is stored.

mod storage;

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use mainstay_proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use mainstay_snapshot::{Cancel, export, trailer::Hasher};
use prost::Message;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

use super::auth_monitor::AuthMonitor;
use super::leader;
use crate::context::Context;
use crate::error::Error;
use crate::limits::{BACKUP_MESSAGE_BYTES, BACKUP_READ_BYTES};
use crate::metadata::RequestMetadata;
use crate::wire::grpc::{IncomingBody, MessageReader, MessageStream};
use storage::{BackupStorage, ReservedSpace};

pub async fn snapshot<B: IncomingBody>(
    context: Arc<Context>,
    mut messages: MessageReader<B>,
    metadata: RequestMetadata,
) -> Result<MessageStream, Status> {
    let _: SnapshotRequest = messages.single().await?;
    let auth_monitor = AuthMonitor::new(context.clone(), metadata.clone());
    // The permission was checked before, but it may have changed while the client sent its request.
    let _ = context.permit(&metadata, |check| check.root()).await?;
    let messages_of_backup = messages_of_backup(context.clone());
    let messages_of_backup = auth_monitor.guard(|check| check.root(), Box::pin(messages_of_backup));
    Ok(leader::guard(context, metadata, messages_of_backup))
}

fn messages_of_backup(
    context: Arc<Context>,
) -> impl futures::Stream<Item = Result<Bytes, Status>> + Send {
    async_stream::try_stream! {
        let mut backup = build(&context).await?;
        loop {
            let (backup_after_read, messages) = run_blocking(move || {
                let mut backup = backup;
                let messages = backup.read()?;
                Ok((backup, messages))
            })
            .await?;
            backup = backup_after_read;
            if messages.is_empty() {
                break;
            }
            for message in messages {
                yield message;
            }
        }
        // The last message has the checksum.
        let checksum = Bytes::copy_from_slice(&std::mem::take(&mut backup.checksum).finish());
        yield backup.message(0, checksum);
    }
}

/// A backup that is being sent.
struct Backup {
    file: File,
    bytes: u64,
    sent_bytes: u64,
    checksum: Hasher,
    /// The storage version in every message.
    version: String,
    /// The permit from `Context::backup_permits`. Only a backup that is stored in memory keeps its permit
    /// while it is sent. This limits the number of such backups.
    _permit: Option<OwnedSemaphorePermit>,
}

impl Backup {
    /// Encodes a message without a header, as in etcd.
    fn message(&self, remaining_bytes: u64, blob: Bytes) -> Bytes {
        let response = SnapshotResponse {
            header: None,
            remaining_bytes,
            blob,
            version: self.version.clone(),
        };
        response.encode_to_vec().into()
    }
}

/// Cancels the export when the stream is dropped.
struct CancelOnDrop(Cancel);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

async fn build(context: &Context) -> Result<Backup, Status> {
    let Ok(permit) = context.backup_permits.clone().acquire_owned().await else {
        return Err(Error::Stopped.into());
    };
    let (store, scratch) = (context.store(), context.scratch_dir.clone());
    let record_bytes = u64::try_from(store.size().logical_bytes).unwrap_or(0);
    // Reserve the space before reading the free space, because another backup can start meanwhile.
    let reservation = ReservedSpace::new(&context.reserved_disk_bytes, record_bytes);
    let free_bytes = storage::free_bytes(&scratch).map(|free| reservation.available(free));
    let Some(storage) = storage::choose(record_bytes, free_bytes) else {
        tracing::warn!(
            free_bytes,
            record_bytes,
            "not enough disk space for a backup"
        );
        return Err(Error::NoRoomForBackup.into());
    };
    warn_about_argon2_users(context);
    let cancel = CancelOnDrop(Cancel::default());
    let cancel_token = cancel.0.clone();
    let version = context.storage_version();
    let started = Instant::now();
    let reservation = (storage == BackupStorage::Disk).then_some(reservation);
    let backup = run_blocking(move || {
        // The reservation is released when the file is complete. From then on, the free space that the
        // disk reports no longer includes the space of this file.
        let _reservation = reservation;
        let file = storage::open(storage, &scratch)?;
        let file = export(&store, file, &cancel_token)?;
        let bytes = file.metadata()?.len();
        Ok(Backup {
            file,
            bytes,
            sent_bytes: 0,
            checksum: Hasher::default(),
            version,
            // For a file on the disk, the permit is released now, so that a slow client does not
            // block other backups.
            _permit: (storage == BackupStorage::Memory).then_some(permit),
        })
    })
    .await?;
    let durations = &context.metrics.maintenance.snapshot;
    durations.observe(started.elapsed());
    tracing::info!(bytes = backup.bytes, "sending a backup of the store");
    Ok(backup)
}

/// Logs the users that cannot log in after this backup is restored into etcd, because etcd only
/// supports bcrypt.
fn warn_about_argon2_users(context: &Context) {
    let users = context.logins.registry().user_names_by_hash(b"$argon2");
    if !users.is_empty() {
        tracing::warn!(?users, "etcd cannot verify the passwords of these users");
    }
}

impl Backup {
    /// Returns the next messages, or none at the end.
    fn read(&mut self) -> Result<Vec<Bytes>, mainstay_snapshot::Error> {
        let left = self.bytes.saturating_sub(self.sent_bytes);
        let remaining_bytes = usize::try_from(left).unwrap_or(usize::MAX);
        let mut buffer = vec![0; remaining_bytes.min(BACKUP_READ_BYTES)];
        self.file.read_exact_at(&mut buffer, self.sent_bytes)?;
        self.checksum.add(&buffer);
        let mut data = Bytes::from(buffer);
        let mut messages = Vec::with_capacity(data.len().div_ceil(BACKUP_MESSAGE_BYTES));
        while !data.is_empty() {
            let blob = data.split_to(data.len().min(BACKUP_MESSAGE_BYTES));
            self.sent_bytes += blob.len() as u64;
            messages.push(self.message(self.bytes - self.sent_bytes, blob));
        }
        Ok(messages)
    }
}

async fn run_blocking<T, F>(work: F) -> Result<T, Status>
where
    T: Send + 'static,
    F: FnOnce() -> Result<T, mainstay_snapshot::Error> + Send + 'static,
{
    let log_failure = |error: String| {
        tracing::error!(error, "a backup failed");
        Status::from(Error::Internal)
    };
    match tokio::task::spawn_blocking(work).await {
        Ok(Ok(value)) => Ok(value),
        // The client has disconnected.
        Ok(Err(mainstay_snapshot::Error::Cancelled)) => Err(Error::ContextCanceled.into()),
        Ok(Err(error)) => Err(log_failure(error.to_string())),
        Err(error) => Err(log_failure(error.to_string())),
    }
}
