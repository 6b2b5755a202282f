//! The calls with which an archiver reads all stores of a Mainstay cluster. Their messages are those of the server, so
//! this module is not part of the stable API.

use std::time::Duration;

use mainstay_proto::admin::archive_client::ArchiveClient as Stub;
use mainstay_proto::admin::{ChangesRequest, ChangesResponse, ExportRequest, ProveRequest, Stamp};

use crate::calls::CallKind;
use crate::client::Client;
use crate::error::Error;
use crate::maintenance::Snapshot;

/// The call is not repeated if a member may have committed its stamp.
pub async fn changes(
    client: &Client,
    request: &ChangesRequest,
    within: Duration,
) -> Result<ChangesResponse, Error> {
    let send = |channel| async move {
        let mut stub = Stub::new(channel).max_decoding_message_size(usize::MAX);
        stub.changes(request.clone()).await
    };
    let calls = client.calls();
    calls.call("Changes", CallKind::Write, within, send).await
}

/// `silence` is the longest time between two pieces.
pub async fn export(
    client: &Client,
    request: ExportRequest,
    silence: Duration,
) -> Result<Snapshot, Error> {
    let send = |channel| async move { Stub::new(channel).export(request).await };
    let stream = client.call("Export", CallKind::Read, send).await?;
    Ok(Snapshot::new(stream, silence))
}

pub async fn prove(client: &Client, stamps: &[Stamp]) -> Result<Vec<bool>, Error> {
    let send = |channel| async move {
        let stamps = stamps.to_vec();
        Stub::new(channel).prove(ProveRequest { stamps }).await
    };
    Ok(client.call("Prove", CallKind::Read, send).await?.proved)
}

/// Sends the next calls to another endpoint.
pub fn change_member(client: &Client) {
    client.calls().skip_current();
}

/// The number of endpoints.
pub fn members(client: &Client) -> usize {
    client.calls().members()
}
