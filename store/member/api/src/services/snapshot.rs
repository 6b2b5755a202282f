//! The Snapshot RPC: streams the store of this member as an etcd database file. It needs no space on the disk.
//!
//! The export of a plain file reads the store once before it has the first byte. Meanwhile the client gets messages without data,
//! so that it knows that the member works.

mod pipe;

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use http::HeaderMap;
use mainstay_proto::etcdserverpb::SnapshotRequest;
use mainstay_proto::{PACKED_BACKUP_HEADER, WITHOUT_QUORUM_HEADER};
use mainstay_raft::ReadError;
use mainstay_snapshot::bbolt::Form;
use mainstay_snapshot::{Content, Control, export_packed, export_stream};
use mainstay_threads::run_in_own_task;
use mainstay_wire::grpc::{IncomingBody, MessageReader, MessageStream};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::Status;

use super::auth_monitor::AuthMonitor;
use super::leader;
use crate::context::Context;
use crate::error::Error;
use crate::limits::BACKUP_NOTICE_INTERVAL;
use crate::limits::SMALL_MEMBER_BYTES;
use crate::metadata::RequestMetadata;

/// Who confirms that a backup contains every write that was acknowledged before the call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Confirmation {
    Quorum,
    Nobody,
}

impl Confirmation {
    pub fn of(headers: &HeaderMap) -> Confirmation {
        match is_set(headers, WITHOUT_QUORUM_HEADER) {
            true => Confirmation::Nobody,
            false => Confirmation::Quorum,
        }
    }
}

/// The form that the client has asked for.
pub fn form(headers: &HeaderMap) -> Form {
    match is_set(headers, PACKED_BACKUP_HEADER) {
        true => Form::Compressed,
        false => Form::Plain,
    }
}

fn is_set(headers: &HeaderMap, name: &str) -> bool {
    headers.get(name).is_some_and(|value| value == "true")
}

pub async fn snapshot<B: IncomingBody>(
    context: Arc<Context>,
    mut messages: MessageReader<B>,
    metadata: RequestMetadata,
    confirmation: Confirmation,
    form: Form,
) -> Result<MessageStream, Status> {
    let _: SnapshotRequest = messages.single().await?;
    if confirmation == Confirmation::Quorum {
        let translate = |error| match error {
            ReadError::Timeout => Error::BackupUnconfirmed,
            other => Error::from(other),
        };
        context.admin_barrier_with(translate).await?;
    }
    // The backup of one store names it, so that a restore can tell whose data it has.
    let content = if context.is_visit || !context.tenant.is_default() {
        Content::OneStore
    } else {
        Content::AllStores
    };
    stream(context, metadata, content, form).await
}

/// The backup of the context's store. The caller waits for a quorum first.
pub async fn stream(
    context: Arc<Context>,
    metadata: RequestMetadata,
    content: Content,
    form: Form,
) -> Result<MessageStream, Status> {
    let auth_monitor = AuthMonitor::new(context.clone(), metadata.clone());
    // The permission was checked before, but it may have changed while the client sent its request.
    let _ = context.permit(&metadata, |check| check.root()).await?;
    let messages_of_backup = messages_of_backup(context.clone(), content, form);
    let messages_of_backup = auth_monitor.guard(|check| check.root(), Box::pin(messages_of_backup));
    Ok(leader::guard(context, metadata, messages_of_backup))
}

fn messages_of_backup(
    context: Arc<Context>,
    content: Content,
    form: Form,
) -> impl futures::Stream<Item = Result<Bytes, Status>> + Send {
    async_stream::try_stream! {
        let version = context.storage_version();
        // Some clients stop at a message with no remaining bytes, so this one has an estimate.
        let notice = pipe::message(&version, estimate(&context, content).max(1), Bytes::new());
        let (sender, mut receiver) = pipe::open(version);
        let cancel = CancelOnDrop(Control::default());
        let mut export = std::pin::pin!(run_in_own_task(export(context, content, form, sender, cancel.0.clone())));
        let mut is_exported = false;
        loop {
            let next = tokio::select! {
                exported = &mut export, if !is_exported => {
                    is_exported = true;
                    exported.unwrap_or(Err(Error::Internal)).map(|()| Some(Vec::new()))
                }
                received = timeout(BACKUP_NOTICE_INTERVAL, receiver.next()) => {
                    Ok(received.unwrap_or_else(|_| Some(vec![notice.clone()])))
                }
            };
            let Some(messages) = next? else { break };
            for message in messages {
                yield message;
            }
        }
        if !is_exported {
            export.await.unwrap_or(Err(Error::Internal))?;
        }
    }
}

/// About the size of the records in a backup.
fn estimate(context: &Context, content: Content) -> u64 {
    let bytes = match content {
        Content::AllStores => context.size_and_quota().0,
        Content::OneStore | Content::ForEtcd => context.store().logical_bytes(),
    };
    u64::try_from(bytes).unwrap_or(0)
}

/// Cancels the export when the stream is dropped.
struct CancelOnDrop(Control);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

async fn export(
    context: Arc<Context>,
    content: Content,
    form: Form,
    sender: pipe::Sender,
    control: Control,
) -> Result<(), Error> {
    // The export reads the store once before it sends anything.
    context
        .wait_for_work(context.store().logical_bytes().unsigned_abs() as usize)
        .await;
    // A store has only one anyway.
    let places = 1 + usize::from(
        context.limits.memory.limit() <= SMALL_MEMBER_BYTES && context.share.is_none(),
    );
    let permit = context
        .pools
        .backups
        .take(context.budget.owner, places)
        .await;
    warn_about_argon2_users(&context);
    let started = Instant::now();
    let exported = spawn_blocking(move || {
        let (_permit, _in_store) = (permit, context.tenant.span().entered());
        let begin = |bytes| {
            tracing::info!(bytes, "sending a backup of the store");
            let durations = &context.metrics.maintenance.snapshot;
            durations.observe(started.elapsed());
            bytes
        };
        let sender = match form {
            Form::Plain => export_stream(&context.store(), content, &control, |bytes| {
                sender.expect_file(begin(bytes))
            }),
            Form::Compressed => {
                let bytes = begin(estimate(&context, content));
                let sender = sender.expect_records(bytes, control.clone());
                export_packed(&context.store(), content, &control, sender)
            }
        };
        Ok(sender?.finish()?)
    });
    let log_failure = |error: String| {
        tracing::error!(error, "a backup failed");
        Error::Internal
    };
    match exported
        .await
        .map_err(|error| log_failure(error.to_string()))?
    {
        Ok(()) => Ok(()),
        Err(mainstay_snapshot::Error::Cancelled) => Err(Error::ContextCanceled),
        Err(mainstay_snapshot::Error::Io(error)) if let Some(error) = pipe::cause(&error) => {
            Err(error)
        }
        Err(error) => Err(log_failure(error.to_string())),
    }
}

/// Logs the users that cannot log in after this backup is restored into etcd, because etcd only
/// supports bcrypt.
fn warn_about_argon2_users(context: &Context) {
    let users = context
        .tenant
        .auth
        .registry()
        .user_names_by_hash(b"$argon2");
    if !users.is_empty() {
        tracing::warn!(?users, "etcd cannot verify the passwords of these users");
    }
}
