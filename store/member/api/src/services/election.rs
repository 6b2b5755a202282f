//! The Election service. Each contender creates a key, and the contender with the oldest key is the leader. `Proclaim`
//! changes the value of this key.

mod observe;

use std::sync::Arc;

use mainstay_proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use tonic::Status;

pub use observe::observe;

use super::contest::{self, Contender, Session, with_code_unknown};
use crate::context::{Context, Reserved};
use crate::error::Error;
use crate::metadata::RequestMetadata;

/// Waits until this contender is the leader. If the client disconnects while it waits, its key is
/// deleted.
pub async fn campaign(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: CampaignRequest,
) -> Result<CampaignResponse, Status> {
    campaign_and_wait(&context, &metadata, request)
        .await
        .map_err(with_code_unknown)
}

async fn campaign_and_wait(
    context: &Arc<Context>,
    metadata: &RequestMetadata,
    request: CampaignRequest,
) -> Result<CampaignResponse, Status> {
    let session = Session::open(context, metadata, request.lease).await?;
    // A contender that campaigns again replaces its value.
    let value = Some(request.value);
    let (contender, joined) =
        Contender::join(context, metadata, &request.name, session, value).await?;
    let (key, rev, lease) = (contender.key.clone(), contender.revision, session.lease);
    let header = contender.wait_until_first(&joined).await?;
    contender.keep_key();
    Ok(CampaignResponse {
        header,
        leader: Some(LeaderKey {
            name: request.name,
            key,
            rev,
            lease,
        }),
    })
}

/// Changes the value of the leader.
pub async fn proclaim(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: ProclaimRequest,
) -> Result<ProclaimResponse, Status> {
    let leader = request.leader.ok_or(Error::LeaderNotGiven)?;
    let proclaim = async {
        let lease = Session::open(&context, &metadata, leader.lease)
            .await?
            .lease;
        contest::replace(
            context,
            metadata,
            &leader.key,
            leader.rev,
            request.value,
            lease,
        )
        .await
    };
    let response = proclaim.await.map_err(with_code_unknown)?;
    if !response.succeeded {
        return Err(Error::ElectionNotLeader.into());
    }
    let header = response.header;
    Ok(ProclaimResponse { header })
}

/// Returns the current leader and its value.
pub async fn leader(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: LeaderRequest,
) -> Result<Reserved<LeaderResponse>, Status> {
    let found = contest::read_leader(&context, &metadata, &contest::prefix(&request.name)).await;
    let ((header, kv), memory) = found.map_err(with_code_unknown)?.split();
    let kv = Some(kv.ok_or(Error::ElectionNoLeader)?);
    Ok(memory.with(LeaderResponse { header, kv }))
}

/// Resigns as the leader. Has no effect if another contender leads.
pub async fn resign(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: ResignRequest,
) -> Result<ResignResponse, Status> {
    let leader = request.leader.ok_or(Error::LeaderNotGiven)?;
    let resigned = contest::release(context, metadata, &leader.key, Some(leader.rev)).await;
    let header = resigned.map_err(with_code_unknown)?;
    Ok(ResignResponse { header })
}
