//! The calls of `mainstay migrate`. Their messages are those of the server, so this module is not part of the stable API.

pub mod etcd;
mod failure;
mod presence;

use std::time::Duration;

use futures::FutureExt;
use mainstay_proto::admin::migration_client::MigrationClient as Stub;
use mainstay_proto::admin::{
    CheckRequest, CheckResponse, DescribeRequest, DescribeResponse, ExportClosedRequest,
    ReplayRequest, SetStandbyRequest,
};
use tonic::{Response, Status};

pub use self::failure::Failure;
pub use self::presence::{Identity, Presence, Sign, is_listening};
use crate::calls::{CallKind, MemberChannel, refused};
use crate::client::Client;
use crate::error::Error;
use crate::maintenance::Snapshot;

/// A replay gets the client's deadline once more for each of these.
const BYTES_PER_DEADLINE: usize = 2 << 20;
/// A member reads its whole store for a hash.
pub const HASH_TIMEOUT: Duration = Duration::from_secs(3600);

/// Sends a call that can be repeated, and keeps the code of a refusal.
async fn call<T, F: Future<Output = Result<Response<T>, Status>>>(
    client: &Client,
    (name, kind, within): (&'static str, CallKind, Duration),
    send: impl Fn(MemberChannel) -> F,
) -> Result<T, Error> {
    let send = |channel| {
        send(channel).map(|answer| match answer {
            Ok(response) => Ok(response.map(Ok)),
            Err(status) => {
                let failure = Failure::of_code(&status).ok_or_else(|| status.clone())?;
                let refusal = Box::new(refused(name, &status));
                Ok(Response::new(Err(Error::Coded { refusal, failure })))
            }
        })
    };
    client.calls().call(name, kind, within, send).await?
}

fn read(client: &Client, name: &'static str) -> (&'static str, CallKind, Duration) {
    (name, CallKind::Read, client.deadline())
}

/// During an upgrade, only some members know this service.
async fn at_a_new_member<T, F: Future<Output = Result<T, Error>>>(
    client: &Client,
    call: impl Fn() -> F,
) -> Result<T, Error> {
    for _ in 1..client.calls().members() {
        match call().await {
            Err(error) if error.is_unimplemented() => client.calls().skip_current(),
            answered => return answered,
        }
    }
    call().await
}

pub async fn describe(
    client: &Client,
    request: &DescribeRequest,
) -> Result<DescribeResponse, Error> {
    let send = |channel| async move {
        let mut stub = Stub::new(channel).max_decoding_message_size(usize::MAX);
        stub.describe(request.clone()).await
    };
    let how = match request.with_hashes {
        true => ("Describe", CallKind::LongRead, HASH_TIMEOUT),
        false => read(client, "Describe"),
    };
    at_a_new_member(client, || call(client, how, send)).await
}

pub async fn check(client: &Client, request: &CheckRequest) -> Result<CheckResponse, Error> {
    let send = |channel| async move { Stub::new(channel).check(request.clone()).await };
    at_a_new_member(client, || call(client, read(client, "Check"), send)).await
}

/// For the calls of the stable API, whose refusals are [`Error::Refused`].
pub(crate) async fn require_standbys(client: &Client) -> Result<(), Error> {
    match check(client, &CheckRequest::default()).await {
        Err(Error::Coded { refusal, .. }) => Err(*refusal),
        checked => checked.map(drop),
    }
}

/// The member ignores a repeated request, so this call is retried like a read. After an error it may have been applied.
pub async fn set_standby(client: &Client, request: SetStandbyRequest) -> Result<(), Error> {
    let send = |channel| async move { Stub::new(channel).set_standby(request).await };
    call(client, read(client, "SetStandby"), send)
        .await
        .map(drop)
}

/// Returns the revision of the standby. It is retried like [`set_standby`].
pub async fn replay(client: &Client, request: &ReplayRequest) -> Result<i64, Error> {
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
) -> Result<Snapshot, Error> {
    let send = |channel| async move { Stub::new(channel).export_closed(request).await };
    let stream = call(client, read(client, "ExportClosed"), send).await?;
    Ok(Snapshot::new(stream, silence))
}
