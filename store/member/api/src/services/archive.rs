//! The Archive service: the changes of all stores at one commit, backups of single stores, and the stamps that prove both.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use mainstay_admission::limit;
use mainstay_ids::StoreId;
use mainstay_proto::admin::{
    ChangesRequest, ExportRequest, ProveRequest, ProveResponse, Stamp, StoreCursor,
};
use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::AlarmType;
use mainstay_snapshot::bbolt::Form;
use mainstay_snapshot::{Content, has_stamp};
use mainstay_wire::grpc::{self, Encoding, IncomingBody, MessageReader, MessageStream};
use tonic::Status;

use super::snapshot;
use crate::context::Context;
use crate::error::Error;
use crate::metadata::RequestMetadata;

const CHANGES_BYTES_MAX: usize = 4 << 20;
/// Compacted records wait this long for the next call of a reader.
const REMOVAL_DELAY: Duration = Duration::from_secs(10);
/// An unchanged stamp is committed again, for members that have applied it before their upgrade.
const CALLS_PER_REPEAT: u64 = 16;
/// No records wait for further readers.
const READERS_MAX: usize = 16;

pub async fn changes(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: ChangesRequest,
    encoding: Encoding,
) -> Result<Bytes, Status> {
    let repeats = request
        .stamp
        .ok_or(Error::StampMissing)?
        .number
        .is_multiple_of(CALLS_PER_REPEAT);
    delay_removal(&context, &request);
    let bytes_max = (request.bytes_max as usize).clamp(1, CHANGES_BYTES_MAX);
    let memory = context.response_limits.reserve(2 * bytes_max).await;
    begin_read(&context).await?;
    let (header, proof) = (context.header(), request.proof);
    let read = context.scan(move |store| {
        let frozen = store.freeze().map_err(Error::from)?;
        let mut response =
            mainstay_snapshot::changes(&frozen, &request, bytes_max).map_err(failed)?;
        response.header = Some(header);
        Ok((response.proof, grpc::encode(&response, encoding)?))
    });
    let (new_proof, encoded) = read.await?;
    // The caller may have lost its role before the state that it would get.
    let _ = context.permit(&metadata, |check| check.root()).await?;
    if let Some(stamp) = new_proof.filter(|new| repeats || Some(*new) != proof) {
        commit(&context, stamp).await?;
    }
    Ok(memory.with(encoded).into_bytes())
}

fn delay_removal(context: &Context, request: &ChangesRequest) {
    let cursors = request.stores.iter();
    let tenants = context.applied_state.tenants();
    let need = |cursor: &StoreCursor| {
        let id = StoreId(cursor.id);
        // At its whole quota, the backlog would slow the writes of the store.
        let bytes_max = limit(tenants.get(id)?.settings().quota_bytes) as u64 / 2;
        Some((id, (cursor.revision, bytes_max)))
    };
    let revisions = cursors.filter_map(need).collect();
    let mut tasks = context.archive_readers.lock();
    tasks.retain(|_, task| !task.is_finished());
    if tasks.len() < READERS_MAX || tasks.contains_key(&request.reader) {
        let delay = context.store().delay_removal(revisions, Instant::now());
        let task = tokio::spawn(async move {
            let _delay = delay;
            tokio::time::sleep(REMOVAL_DELAY).await;
        });
        if let Some(earlier) = tasks.insert(request.reader, task.abort_handle()) {
            earlier.abort();
        }
    }
}

pub async fn export<B: IncomingBody>(
    context: Arc<Context>,
    mut messages: MessageReader<B>,
    metadata: RequestMetadata,
    form: Form,
) -> Result<MessageStream, Status> {
    let request: ExportRequest = messages.single().await?;
    let stamp = request.stamp.ok_or(Error::StampMissing)?;
    begin_read(&context).await?;
    let tenant = context
        .applied_state
        .tenants()
        .get(StoreId(request.store))
        .cloned();
    let visit = context.visiting(tenant.ok_or(Error::StoreNotFound)?);
    let backup = snapshot::stream(visit, metadata, Content::OneStore, form).await?;
    // The stream ends well only if the stamp was committed after the backup's state.
    Ok(Box::pin(async_stream::try_stream! {
        for await message in backup {
            yield message?;
        }
        commit(&context, stamp).await?;
    }))
}

pub async fn prove(context: Arc<Context>, request: ProveRequest) -> Result<ProveResponse, Status> {
    context.admin_barrier().await?;
    let read = context.scan(move |store| {
        let frozen = store.freeze().map_err(Error::from)?;
        let proved = request.stamps.iter().map(|stamp| has_stamp(&frozen, stamp));
        proved.collect::<Result<_, _>>().map_err(failed)
    });
    Ok(ProveResponse {
        proved: read.await?,
        header: Some(context.header()),
    })
}

/// While the members differ, nobody knows whose data is right. The archive must keep the state from before.
async fn begin_read(context: &Context) -> Result<(), Status> {
    context.admin_barrier().await?;
    let alarms = context.applied_state.alarms();
    match alarms
        .iter()
        .any(|alarm| alarm.alarm() == AlarmType::Corrupt)
    {
        true => Err(Error::Corrupt.into()),
        false => Ok(()),
    }
}

async fn commit(context: &Context, stamp: Stamp) -> Result<(), Status> {
    let proposed = context.node.propose(Body::Stamp(stamp), context.deadline());
    Ok(proposed.await.map(drop).map_err(Error::from)?)
}

fn failed(error: mainstay_snapshot::Error) -> Status {
    tracing::error!(%error, "cannot read the changes for an archiver");
    Error::Internal.into()
}
