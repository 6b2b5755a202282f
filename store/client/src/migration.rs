//! The calls of `mainstay migrate`. Their messages are those of the server, so this module is not part of the stable API.

pub mod etcd;
mod presence;

use std::time::Duration;

use mainstay_proto::admin::migration_client::MigrationClient as Stub;
use mainstay_proto::admin::{
    CheckRequest, CheckResponse, DescribeRequest, DescribeResponse, ExportClosedRequest,
    ReplayRequest, SetStandbyRequest,
};
use tonic::Code;

pub use self::presence::{Identity, Presence};
use crate::calls::CallKind;
use crate::client::Client;
use crate::error::Error;
use crate::maintenance::Snapshot;

/// A replay gets the client's deadline once more for each of these.
const BYTES_PER_DEADLINE: usize = 2 << 20;

/// What an error means for a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// No quorum, no connection, or a member that is too old.
    Unavailable,
    /// Over a quota, or over the memory of a store.
    Full,
    /// Another command has changed the state of the store.
    Changed,
    Diverged,
    TooLarge,
    Compacted,
    FutureRevision,
    NoSuchStore,
    Other,
}

const TEXTS: [(&str, Failure); 11] = [
    ("standbys need a", Failure::Unavailable),
    ("too many requests", Failure::Unavailable),
    ("database space exceeded", Failure::Full),
    ("exceed its memory", Failure::Full),
    ("in the meantime", Failure::Changed),
    ("do not continue the history", Failure::Diverged),
    ("request is too large", Failure::TooLarge),
    ("larger than max", Failure::TooLarge),
    ("has been compacted", Failure::Compacted),
    ("is a future revision", Failure::FutureRevision),
    ("store not found", Failure::NoSuchStore),
];

impl Failure {
    pub fn of(error: &Error) -> Failure {
        match error {
            Error::Connect { .. }
            | Error::Unreachable { .. }
            | Error::Deadline { .. }
            | Error::OutcomeUnknown { .. }
            | Error::Refused {
                code: Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled,
                ..
            } => Failure::Unavailable,
            Error::Compacted { .. } => Failure::Compacted,
            Error::Refused { message, .. } => {
                let known = TEXTS.iter().find(|(text, _)| message.contains(text));
                known.map_or(Failure::Other, |(_, failure)| *failure)
            }
            _ => Failure::Other,
        }
    }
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
    at_a_new_member(client, || client.call("Describe", CallKind::Read, send)).await
}

pub async fn check(client: &Client, request: &CheckRequest) -> Result<CheckResponse, Error> {
    let send = |channel| async move { Stub::new(channel).check(request.clone()).await };
    at_a_new_member(client, || client.call("Check", CallKind::Read, send)).await
}

/// The member ignores a repeated request, so this call is retried like a read. After an error it may have been applied.
pub async fn set_standby(client: &Client, request: SetStandbyRequest) -> Result<(), Error> {
    let send = |channel| async move { Stub::new(channel).set_standby(request).await };
    client
        .call("SetStandby", CallKind::Read, send)
        .await
        .map(drop)
}

/// Returns the revision of the standby. It is retried like [`set_standby`].
pub async fn replay(client: &Client, request: &ReplayRequest) -> Result<i64, Error> {
    let send = |channel| async move { Stub::new(channel).replay(request.clone()).await };
    let within = client
        .deadline()
        .saturating_mul(1 + (request.events.len() / BYTES_PER_DEADLINE) as u32);
    let response = client
        .calls()
        .call("Replay", CallKind::Read, within, send)
        .await?;
    Ok(response.header.unwrap_or_default().revision)
}

/// `silence` is the longest time between two pieces.
pub async fn export_closed(
    client: &Client,
    request: ExportClosedRequest,
    silence: Duration,
) -> Result<Snapshot, Error> {
    let send = |channel| async move { Stub::new(channel).export_closed(request).await };
    let stream = client.call("ExportClosed", CallKind::Read, send).await?;
    Ok(Snapshot::new(stream, silence))
}
