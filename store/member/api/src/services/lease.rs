//! The Lease service. Granting and revoking are log entries. Renewals and queries go to the leader,
//! because only the leader measures the remaining time of leases.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::TryReadyChunksError;
use futures::{FutureExt, StreamExt, TryStreamExt};
use mainstay_admission::Payer;
use mainstay_admission::limits::STORE_LEASE_CALLS;
use mainstay_apply::{Outcome, PermissionCheck};
use mainstay_auth::Access;
use mainstay_proto::entry::{LeaseRevoke, command::Body};
use mainstay_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use mainstay_raft::LeaseError;
use mainstay_wire::grpc::{IncomingBody, MessageReader, MessageStream};
use prost::Message;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, sleep_until};
use tonic::{Code, Status};

use super::{kv::wrong_outcome, leader};
use crate::context::{Context, Permit, Reserved};
use crate::error::Error;
use crate::metadata::RequestMetadata;
use crate::{header, spans};

/// The memory and the work for one lease of a list.
const LISTED_LEASE_BYTES: usize = 64;
/// The leader sorts one list at a time, so a store may ask for only one.
const LIST_CALLS: usize = STORE_LEASE_CALLS / 2 + 1;
/// A renewal waits for a quorum, so those of one stream must not wait in turn.
const RENEWALS_AT_ONCE: usize = 1024;
/// If a stream ends before `KeepAliveOnce` of etcd's client has sent, that fails with `EOF`, and tries no other endpoint.
pub const FIRST_MESSAGE_TIME: Duration = Duration::from_millis(200);

/// Grants a lease. For id 0, this member chooses an id.
pub async fn grant(
    context: Arc<Context>,
    mut metadata: RequestMetadata,
    mut request: LeaseGrantRequest,
) -> Result<LeaseGrantResponse, Status> {
    if request.id == 0 {
        request.id = random_id();
        // A repeated call gets another id. The client never learns this one, so its lease expires unused.
        metadata = metadata.repeatable();
    }
    let metadata = metadata.in_span("lease_grant", || spans::lease_grant(&request));
    request.ttl = context.tenant.leases.ttl_with_minimum(request.ttl);
    let encoded_bytes = request.encoded_len();
    match context
        .propose(&metadata, Body::LeaseGrant(request), encoded_bytes)
        .await?
    {
        Outcome::LeaseGrant(mut response) => {
            response.header = Some(context.header());
            Ok(response)
        }
        _ => Err(wrong_outcome("lease grant")),
    }
}

/// Returns a random positive id. It is part of the log entry, so all members use the same id.
fn random_id() -> i64 {
    loop {
        let id = rand::random::<i64>() & i64::MAX;
        if id != 0 {
            return id;
        }
    }
}

/// Revokes a lease and deletes its keys.
pub async fn revoke(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: LeaseRevokeRequest,
) -> Result<LeaseRevokeResponse, Status> {
    let metadata = metadata.in_span("lease_revoke", || spans::lease(request.id));
    let encoded_bytes = request.encoded_len();
    let revoke = LeaseRevoke {
        id: request.id,
        expired_in_term: 0,
    };
    match context
        .propose(&metadata, Body::LeaseRevoke(revoke), encoded_bytes)
        .await?
    {
        Outcome::LeaseRevoke { revision } => Ok(LeaseRevokeResponse {
            header: Some(header::at(&context.node, revision)),
        }),
        _ => Err(wrong_outcome("lease revoke")),
    }
}

/// Renews leases. Each message of the client gets one response, until the client closes its side
/// of the stream.
pub async fn keep_alive<B: IncomingBody>(
    context: Arc<Context>,
    mut messages: MessageReader<B>,
    metadata: RequestMetadata,
) -> Result<MessageStream, Status> {
    let (stream_context, stream_metadata) = (context.clone(), metadata.clone());
    let stop = context.stop_begun();
    let requests = async_stream::try_stream! {
        let earliest_end = Instant::now() + FIRST_MESSAGE_TIME;
        let mut stop = pin!(stop.then(|()| sleep_until(earliest_end)));
        loop {
            let request = tokio::select! {
                request = messages.next::<LeaseKeepAliveRequest>() => request,
                _ = &mut stop => Err(Error::Stopped.into()),
            };
            let Some(request) = request? else { break };
            yield request.id;
        }
    };
    let responses = async_stream::try_stream! {
        let mut groups = pin!(requests.try_ready_chunks(RENEWALS_AT_ONCE));
        // Otherwise tokio's budget would end a group after 128 steps.
        while let Some(group) = unconstrained(groups.next()).await {
            let (mut ids, end): (Vec<i64>, Result<(), Status>) = match group {
                Ok(ids) => (ids, Ok(())),
                Err(TryReadyChunksError(ids, status)) => (ids, Err(status)),
            };
            ids.shrink_to_fit();
            let mut answered = 0;
            let mut part_size = ids.len();
            while let Some(part) = ids[answered..].chunks(part_size.max(1)).next() {
                match renew(&stream_context, &stream_metadata, part).await {
                    // The leases before the forbidden one get their answers.
                    Err(status) if part.len() > 1 && status.code() == Code::PermissionDenied => part_size = 1,
                    renewed => {
                        let responses = renewed?;
                        answered += responses.len();
                        for response in responses {
                            yield Bytes::from(response.encode_to_vec());
                        }
                    }
                }
            }
            end?;
        }
    };
    Ok(leader::guard(context, metadata, Box::pin(responses)))
}

async fn renew(
    context: &Context,
    metadata: &RequestMetadata,
    ids: &[i64],
) -> Result<impl ExactSizeIterator<Item = LeaseKeepAliveResponse>, Status> {
    let _turn = context.wait_to_renew(ids.len()).await;
    context.ensure_not_standby()?;
    let permit = permit_keys_of_leases(context, metadata, Access::Write, ids.to_vec()).await?;
    context.ensure_auth_unchanged(permit)?;
    // As in etcd, read the revision before the renewal. The keys of the lease can change in the
    // meantime, and a client that continues from this revision must not miss these changes.
    let header = context.header();
    let _spans = Vec::from_iter(
        ids.iter()
            .filter_map(|id| metadata.start_span("lease_renew", || spans::lease(*id))),
    );
    let ttls = context
        .node
        .lease_renew(context.tenant.id, ids, context.deadline())
        .await
        .map_err(Error::from)?;
    Ok(ids
        .iter()
        .copied()
        .zip(ttls)
        .map(move |(id, ttl)| LeaseKeepAliveResponse {
            header: Some(header),
            id,
            ttl,
        }))
}

/// Returns the remaining time of a lease, or -1 if it does not exist.
pub async fn time_to_live(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: LeaseTimeToLiveRequest,
) -> Result<Reserved<LeaseTimeToLiveResponse>, Status> {
    let _ = context.permit_user(&metadata).await?;
    let turn = context.wait_for_lease_calls(1).await;
    let deadline = context.deadline();
    let (ttl, granted_ttl) = context
        .node
        .lease_ttl(context.tenant.id, request.id, deadline)
        .await
        .map_err(Error::from)?;
    drop(turn);
    ensure_leader_serves(&context).await?;
    let mut memory = Reserved::from(());
    let mut response = LeaseTimeToLiveResponse {
        id: request.id,
        ttl,
        granted_ttl,
        ..Default::default()
    };
    if request.keys && ttl >= 0 {
        context.read_barrier().await?;
        let permit =
            permit_keys_of_leases(&context, &metadata, Access::Read, vec![request.id]).await?;
        // Use a scan thread: `Leases::keys` waits for the batch that is being applied, and a lease can have many keys.
        let leases = context.tenant.leases.clone();
        let listed = context.read(move |_, memory| {
            let count = |key: &[u8]| memory.take(size_of::<Bytes>() + key.len());
            leases
                .try_for_each_key(request.id, count)
                .map_err(Error::from)?;
            Ok(leases.keys(request.id).unwrap_or_default())
        });
        let keys;
        (keys, memory) = listed.await?.split();
        // Check the permission for the listed keys too: some may have been attached to the lease
        // after the check above.
        permit_listed_keys(&context, &metadata, &keys).await?;
        context.ensure_auth_unchanged(permit)?;
        response.keys = keys;
    }
    response.header = Some(context.header());
    Ok(memory.with(response))
}

/// Lists the leases. The one that expires first comes first.
pub async fn leases(
    context: Arc<Context>,
    metadata: RequestMetadata,
    _: LeaseLeasesRequest,
) -> Result<Reserved<LeaseLeasesResponse>, Status> {
    let _ = context.permit_user(&metadata).await?;
    let bytes = context.tenant.leases.count() * LISTED_LEASE_BYTES;
    context.wait_for_work(bytes).await;
    let memory = context.response_limits.reserve(bytes).await;
    let turn = context.wait_for_lease_calls(LIST_CALLS).await;
    let ids = lease_ids(&context).await?;
    drop(turn);
    let permit = permit_keys_of_leases(&context, &metadata, Access::Read, ids.clone()).await?;
    context.ensure_auth_unchanged(permit)?;
    Ok(memory.with(LeaseLeasesResponse {
        header: Some(context.header()),
        leases: ids.into_iter().map(|id| LeaseStatus { id }).collect(),
    }))
}

/// Fails if the leader has answered from a standby. A follower may not have applied yet that the store is closed.
async fn ensure_leader_serves(context: &Context) -> Result<(), Status> {
    match context.node.is_leader() || context.is_visit {
        true => context.ensure_not_standby(),
        false => context.read_barrier().await,
    }
}

/// Only the leader knows the order. Without a leader the member lists what it has applied, as etcd always does.
async fn lease_ids(context: &Context) -> Result<Vec<i64>, Status> {
    let node = &context.node;
    if node.leader().is_some() {
        match node.lease_list(context.tenant.id, context.deadline()).await {
            Ok(ids) => return ensure_leader_serves(context).await.map(|()| ids),
            Err(LeaseError::NoLeader) => {}
        }
    }
    let leases = context.tenant.leases.clone();
    context
        .scan_for(Payer::Work, move |_| Ok(leases.ids()))
        .await
}

/// Checks the permission for every key of the leases. The check waits for the batch that is being
/// applied, so it runs outside the client thread. Root needs no check.
async fn permit_keys_of_leases(
    context: &Context,
    metadata: &RequestMetadata,
    access: Access,
    ids: Vec<i64>,
) -> Result<Permit, Status> {
    let permit = context.permit_user(metadata).await?;
    if !context.logins.registry().is_enabled() {
        return Ok(permit);
    }
    let caller = context.identify(metadata).await?;
    let registry = context.logins.registry();
    if registry.check_root(&caller).is_ok() {
        return Ok(permit);
    }
    let leases = context.tenant.leases.clone();
    let payer = match access {
        Access::Write => Payer::Renewals,
        Access::Read => {
            context.wait_for_work(0).await;
            Payer::Work
        }
    };
    let scan = context.scan_for(payer, move |_| {
        let check = PermissionCheck {
            registry: &registry,
            caller: &caller,
            leases: &leases,
        };
        let result = ids.iter().try_for_each(|id| check.lease(*id, access));
        Ok(result.map_err(Error::from)?)
    });
    scan.await?;
    Ok(permit)
}

/// Checks the permission for the keys of a response.
async fn permit_listed_keys(
    context: &Context,
    metadata: &RequestMetadata,
    keys: &[Bytes],
) -> Result<(), Status> {
    let check_keys = |check: &PermissionCheck<'_>| {
        if check.root().is_ok() {
            return Ok(());
        }
        let mut keys = keys.iter();
        keys.try_for_each(|key| check.keys(Access::Read, key, b""))
    };
    let _ = context.permit(metadata, check_keys).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_positive() {
        assert!((0..1000).all(|_| random_id() > 0));
    }
}
