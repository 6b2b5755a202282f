//! The calls with which an archiver reads all stores of a Mainstay cluster.

use std::time::Duration;

use mainstay_client::grpc::CallKind;
use mainstay_client::maintenance::Snapshot;
use mainstay_client::{Client, Error};
use mainstay_proto::admin::archive_client::ArchiveClient as Stub;
use mainstay_proto::admin::{ChangesRequest, ChangesResponse, ExportRequest, ProveRequest, Stamp};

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
    let patient = client.clone().with_deadline(within);
    patient.call("Changes", CallKind::Write, send).await
}

/// `silence` is the longest time between two pieces.
pub async fn export(
    client: &Client,
    request: ExportRequest,
    form: mainstay_bbolt::Form,
    silence: Duration,
) -> Result<Snapshot, Error> {
    let send = |channel| async move {
        let mut request = tonic::Request::new(request);
        *request.metadata_mut() = mainstay_connect::backup::metadata(form);
        Stub::new(channel).export(request).await
    };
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
