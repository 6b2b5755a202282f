//! The calls of the service `Migration`, which only Mainstay has.

pub mod etcd;
mod failure;

use std::time::Duration;

use futures::TryFutureExt;
use mainstay_client::Client;
use mainstay_client::grpc::{CallKind, MemberChannel, Response, Status};
use mainstay_client::maintenance::Snapshot;
use mainstay_proto::admin::migration_client::MigrationClient as Stub;
use mainstay_proto::admin::{
    CheckRequest, CheckResponse, DescribeRequest, DescribeResponse, ExportClosedRequest,
    ReplayRequest, SetStandbyRequest,
};
use parking_lot::Mutex;

pub use self::failure::{CallError, Failure};

/// A replay gets the client's deadline once more for each of these.
const BYTES_PER_DEADLINE: usize = 2 << 20;
/// A member reads its whole store for a hash.
pub const HASH_TIMEOUT: Duration = Duration::from_secs(3600);

/// Sends a call that can be repeated, and keeps the code of a refusal.
async fn call<T, F: Future<Output = Result<Response<T>, Status>>>(
    client: &Client,
    (name, kind, within): (&'static str, CallKind, Duration),
    send: impl Fn(MemberChannel) -> F,
) -> Result<T, CallError> {
    let last_status = Mutex::new(None);
    let keep = |status: &Status| *last_status.lock() = Some(status.clone());
    let patient = client.clone().with_deadline(within);
    let answer = patient
        .call(name, kind, |channel| send(channel).inspect_err(keep))
        .await;
    answer.map_err(|error| CallError::new(error, last_status.into_inner()))
}

fn read(client: &Client, name: &'static str) -> (&'static str, CallKind, Duration) {
    (name, CallKind::Read, client.deadline())
}

pub async fn describe(
    client: &Client,
    request: &DescribeRequest,
) -> Result<DescribeResponse, CallError> {
    let send = |channel| async move {
        let mut stub = Stub::new(channel).max_decoding_message_size(usize::MAX);
        stub.describe(request.clone()).await
    };
    let how = match request.with_hashes {
        true => ("Describe", CallKind::LongRead, HASH_TIMEOUT),
        false => read(client, "Describe"),
    };
    call(client, how, send).await
}

pub async fn check(client: &Client, request: &CheckRequest) -> Result<CheckResponse, CallError> {
    let send = |channel| async move { Stub::new(channel).check(request.clone()).await };
    call(client, read(client, "Check"), send).await
}

/// The member ignores a repeated request, so this call is retried like a read. After an error it may have been applied.
pub async fn set_standby(client: &Client, request: SetStandbyRequest) -> Result<(), CallError> {
    let send = |channel| async move { Stub::new(channel).set_standby(request).await };
    call(client, read(client, "SetStandby"), send)
        .await
        .map(drop)
}

/// Returns the revision of the standby. It is retried like [`set_standby`].
pub async fn replay(client: &Client, request: &ReplayRequest) -> Result<i64, CallError> {
    let send = |channel| async move { Stub::new(channel).replay(request.clone()).await };
    let within = client
        .deadline()
        .saturating_mul(1 + (request.events.len() / BYTES_PER_DEADLINE) as u32);
    let response = call(client, ("Replay", CallKind::Read, within), send).await?;
    Ok(response.header.unwrap_or_default().revision)
}

/// `silence` is the longest time between two pieces.
pub async fn export_closed(
    client: &Client,
    request: ExportClosedRequest,
    silence: Duration,
) -> Result<Snapshot, CallError> {
    let send = |channel| async move { Stub::new(channel).export_closed(request).await };
    let stream = call(client, read(client, "ExportClosed"), send).await?;
    Ok(Snapshot::new(stream, silence))
}
