//! Restores one store while the others serve. The member saves the backup in a temporary file, because the format cannot
//! be read in order. It then proposes the rows for a new store, which serves only after the last one.

use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use mainstay_apply::{DEFAULT_STORE_NAME, Quota, Tenant};
use mainstay_ids::{MemberId, StoreId};
use mainstay_intent::revision_after_restore;
use mainstay_mvcc::{Format, LoadedRows};
use mainstay_proto::admin::{RestoreStoreRequest, RestoreStoreResponse, Store};
use mainstay_proto::entry::{
    BeginRefill, FinishRestore, RestoredRows, StoreRow, store_change::Change,
};
use mainstay_raft::{FileSystem, Node, Refusal, WriteError};
use mainstay_snapshot::bbolt::Input;
use mainstay_snapshot::{ImportSummary, RowsOf};
use mainstay_wire::grpc::{IncomingBody, MessageReader, MessageStream};
use prost::Message;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::{body, commit, complete, describe_row, propose, require_format};
use crate::audit::Line;
use crate::context::Context;
use crate::error::Error;
use crate::limits::{RESTORE_CANCEL_TIME, RESTORE_FREE_BYTES};
use crate::metadata::RequestMetadata;
use crate::services::auth_monitor::AuthMonitor;

/// A restore begins again when the leader is lost.
const ATTEMPTS_MAX: u32 = 4;
/// Each member copies all rows of a refilled default store.
const REFILL_TIMEOUT: Duration = Duration::from_secs(3600);
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The line at the start of the call cannot name the store.
fn audit(context: &Context, metadata: &RequestMetadata, name: &str) {
    let user = context.logins.name_of(&metadata.credentials);
    if let Some(log) = &context.audit
        && let Some(line) = Line::new(
            context.audit_scope(),
            &metadata.credentials,
            user.as_deref(),
            "StoreRestore",
        )
    {
        log.add(&Line {
            request: Some(format!("name:{name:?}")),
            ..line
        });
    }
}

pub async fn restore<B: IncomingBody>(
    context: Arc<Context>,
    mut messages: MessageReader<B>,
    metadata: RequestMetadata,
) -> Result<MessageStream, Status> {
    let monitor = AuthMonitor::new(context.clone(), metadata.clone());
    let responses = async_stream::try_stream! {
        let request: RestoreStoreRequest = messages.next().await?.unwrap_or_default();
        let settings = request.settings.clone().unwrap_or_default();
        let is_default = is_refill(&request) && settings.name == DEFAULT_STORE_NAME;
        let settings = if is_default { settings } else { complete(Some(settings))? };
        let replaced = check(&context, &settings.name, &request).await?;
        let file = receive(&context, request.data, &mut messages).await?;
        if is_default {
            check_space(&context, 2 * Input::open(&file).map_err(refusal)?.bytes())?;
        }
        let source = RowsOf { source: request.from_store, target: settings.name.clone(), as_standby: request.standby };
        let replaces = replaced.as_ref().map_or(0, |tenant| tenant.id.0);
        // A backup must neither open a store that has moved away, nor close one that serves.
        let was_standby = replaced.as_ref().map(|tenant| request.standby || tenant.is_standby());
        let mut attempts = 1;
        'attempt: loop {
            let store = match is_default {
                true => commit(&context, &metadata, Change::BeginRefill(BeginRefill {})).await?.id,
                false => propose(&context, &metadata, Change::BeginRestore(settings.clone())).await?.id,
            };
            let mut cancel = CancelOnDrop(Some((context.node.clone(), StoreId(store))));
            let (sender, mut groups) = mpsc::channel(1);
            let loaded = Arc::new(AtomicU64::new(0));
            let (progress, keep_revision) = (loaded.clone(), request.keep_revision || request.standby);
            let (file, source, replaced) = (file.try_clone().map_err(refusal)?, source.clone(), replaced.clone());
            let import = spawn_blocking(move || import(file, &source, keep_revision, replaced, &progress, sender));
            while let Some(rows) = groups.recv().await {
                check_index(&context)?;
                if request.standby && !is_default {
                    check_share(&context)?;
                }
                let (keys, values) = rows.into_iter().unzip();
                let change = Change::Restore(RestoredRows { store, keys, values });
                match context.node.propose(body(change), context.deadline()).await {
                    // These rows may still arrive after later ones, so only a new store is safe.
                    Err(WriteError::Unknown(_) | WriteError::NotApplied(Refusal::NoLeader)) if attempts < ATTEMPTS_MAX => {
                        attempts += 1;
                        continue 'attempt;
                    }
                    result => drop(result.map_err(Error::from)?),
                }
                yield response(loaded.load(Relaxed), None);
            }
            let imported = import.await.map_err(|_| Error::Internal)?.map_err(refusal)?;
            check_index(&context)?;
            let standby = was_standby.unwrap_or(imported.is_standby);
            audit(&context, &metadata, &settings.name);
            let row = match is_default {
                true => finish_refill(&context, StoreId(store)).await?,
                false => propose(&context, &metadata, Change::FinishRestore(FinishRestore { store, replaces, standby })).await?,
            };
            cancel.0.take();
            yield response(loaded.load(Relaxed), Some(describe_row(&context, row)));
            break;
        }
    };
    Ok(monitor.guard(|check| check.root(), Box::pin(responses)))
}

fn is_refill(request: &RestoreStoreRequest) -> bool {
    request.replace && request.standby
}

async fn finish_refill(context: &Context, store: StoreId) -> Result<StoreRow, Error> {
    let finish = body(Change::FinishRefill(store.0));
    context
        .node
        .propose(finish, Instant::now() + REFILL_TIMEOUT)
        .await?;
    Ok(StoreRow::default())
}

/// As with its replays, a standby leaves a part of the cluster's quota to the other stores.
fn check_share(context: &Context) -> Result<(), Error> {
    let (size, quota) = context.size_and_quota();
    if size > Quota::new(quota).for_standbys() {
        return Err(Error::NoSpace);
    }
    Ok(())
}

fn check_index(context: &Context) -> Result<(), Status> {
    let tenants = context.applied_state.tenants();
    let loading: u64 = tenants
        .loading()
        .map(|tenant| tenant.needed_index_bytes())
        .sum();
    match context.observed().sizes.index_max {
        Some(limit) if tenants.needed_index_bytes() + loading > limit => Err(Error::NoSpace.with_text(
            "mainstay: the keys of the backup do not fit into the index beside those of the stores; give the members more memory",
        )),
        _ => Ok(()),
    }
}

/// A member whose disk is full stops.
fn check_space(context: &Context, needed_bytes: u64) -> Result<(), Status> {
    let disk = FileSystem::of(&context.scratch_dir).map_err(refusal)?;
    if disk.free < needed_bytes + RESTORE_FREE_BYTES.min(disk.size / 10) {
        return Err(Error::NoSpaceForBackup.into());
    }
    Ok(())
}

fn response(loaded_bytes: u64, store: Option<Store>) -> Bytes {
    RestoreStoreResponse {
        loaded_bytes,
        store,
    }
    .encode_to_vec()
    .into()
}

/// Refuses what it can before the upload. Returns the store to replace.
async fn check(
    context: &Context,
    name: &str,
    request: &RestoreStoreRequest,
) -> Result<Option<Arc<Tenant>>, Status> {
    let format = match request.standby {
        true if name == DEFAULT_STORE_NAME => Format::Refills,
        true => Format::Standbys,
        false => Format::Stores,
    };
    require_format(context, format).await?;
    let tenants = context.applied_state.tenants();
    let found = match name {
        DEFAULT_STORE_NAME => Some(&tenants.default),
        _ => tenants.named(name),
    };
    match found {
        Some(standby) if is_refill(request) => {
            tenants.check_refill(standby).map_err(Error::from)?;
            Ok(Some(standby.clone()))
        }
        _ if !context.logins.registry().is_enabled() => Err(Error::StoresNeedAuth.into()),
        Some(_) if !request.replace => Err(Error::StoreExists.into()),
        Some(_) if request.keep_revision => Err(Error::RevisionMustRise.into()),
        found => Ok(found.cloned()),
    }
}

async fn receive<B: IncomingBody>(
    context: &Context,
    first: Bytes,
    messages: &mut MessageReader<B>,
) -> Result<File, Status> {
    let file = tempfile::tempfile_in(&context.scratch_dir);
    let (mut file, mut next) = (
        tokio::fs::File::from_std(file.map_err(refusal)?),
        Some(first),
    );
    while let Some(data) = next {
        check_space(context, 0)?;
        file.write_all(&data).await.map_err(refusal)?;
        next = messages
            .next::<RestoreStoreRequest>()
            .await?
            .map(|message| message.data);
    }
    file.flush().await.map_err(refusal)?;
    let file = file.into_std().await;
    let verified = spawn_blocking(move || mainstay_snapshot::trailer::verify(&file).map(|()| file));
    verified
        .await
        .map_err(|_| Error::Internal)?
        .map_err(refusal)
}

fn import(
    file: File,
    source: &RowsOf,
    keep_revision: bool,
    replaced: Option<Arc<Tenant>>,
    loaded: &AtomicU64,
    groups: mpsc::Sender<LoadedRows>,
) -> Result<ImportSummary, mainstay_snapshot::Error> {
    let raise_by = |of_backup: i64| {
        let highest = replaced
            .map_or(0, |tenant| tenant.store().revision())
            .max(of_backup);
        (!keep_revision)
            .then(|| revision_after_restore(highest, SystemTime::now()).abs_diff(of_backup))
    };
    let progress = |bytes| _ = loaded.fetch_add(bytes, Relaxed);
    let take = move |rows| {
        groups
            .blocking_send(rows)
            .map_err(|_| mainstay_mvcc::Error::Failed)
    };
    mainstay_snapshot::import_rows(file, source, raise_by, &progress, take)
}

fn refusal(error: impl Into<mainstay_snapshot::Error>) -> Status {
    match error.into() {
        mainstay_snapshot::Error::Io(error) => {
            tracing::error!(%error, "cannot write or read the file of a restore");
            Error::Internal.into()
        }
        mainstay_snapshot::Error::File(mainstay_snapshot::bbolt::Error::NoChecksum) => {
            Error::DamagedBackup.with_text(
                "mainstay: the backup cannot be restored: it has no checksum, so it is cut off",
            )
        }
        error => Error::DamagedBackup
            .with_text(format!("mainstay: the backup cannot be restored: {error}")),
    }
}

/// Deletes the incomplete store if the restore fails, or if its client disconnects.
struct CancelOnDrop(Option<(Node, StoreId)>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        if let (Some((node, store)), Ok(runtime)) =
            (self.0.take(), tokio::runtime::Handle::try_current())
        {
            runtime.spawn(async move { cancel(&node, store).await });
        }
    }
}

/// Does nothing if the store serves or is gone.
async fn cancel(node: &Node, store: StoreId) {
    let deadline = Instant::now() + RESTORE_CANCEL_TIME;
    match node
        .propose(body(Change::CancelRestore(store.0)), deadline)
        .await
    {
        Ok(_) | Err(WriteError::NotApplied(Refusal::Apply(_))) => {}
        Err(error) => {
            tracing::warn!(store = store.0, %error, "cannot delete the store of a failed restore yet")
        }
    }
}

/// Deletes new data of the default store that is still loading. Its member may be dead, and it counts for the quota.
pub async fn cancel_refills(context: &Context) {
    let tenants = context.applied_state.tenants();
    let rows = Vec::from_iter(
        tenants
            .loading()
            .map(|tenant| (tenant.id, tenant.settings())),
    );
    for (id, settings) in rows {
        if settings.name == DEFAULT_STORE_NAME {
            cancel(&context.node, id).await;
        }
    }
}

/// Deletes the stores that this member was restoring when it stopped. Call it before the member serves.
pub fn cancel_interrupted_restores(context: &Context) -> impl Future<Output = ()> + Send + use<> {
    let (node, tenants) = (context.node.clone(), context.applied_state.tenants());
    let rows = tenants.loading().map(|tenant| tenant.row());
    let own: Vec<_> = rows
        .filter(|row| MemberId(row.restored_by) == node.member_id())
        .collect();
    async move {
        for row in own {
            cancel(&node, StoreId(row.id)).await;
        }
    }
}

/// While this member leads, deletes the stores that a former member was restoring. Runs until the member stops.
pub async fn cancel_abandoned_restores(context: Arc<Context>) {
    loop {
        sleep(CHECK_INTERVAL).await;
        if !context.node.is_leader() {
            continue;
        }
        let rows = Vec::from_iter(
            context
                .applied_state
                .tenants()
                .loading()
                .map(|tenant| tenant.row()),
        );
        let members = context.applied_state.membership();
        for row in rows {
            if members
                .nodes
                .iter()
                .all(|member| member.id != row.restored_by)
            {
                cancel(&context.node, StoreId(row.id)).await;
            }
        }
    }
}
