//! The Cluster service: lists and changes the members.

use std::sync::Arc;
use std::time::SystemTime;

use mainstay_ids::MemberId;
use mainstay_proto::etcdserverpb::{
    self as pb, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
    MemberUpdateRequest, MemberUpdateResponse, ResponseHeader,
};
use mainstay_raft::{Member, MembershipChange, Role, new_member_id};
use tonic::Status;

use crate::check;
use crate::context::Context;
use crate::error::Error;
use crate::header;
use crate::metadata::RequestMetadata;

/// Lists the members, sorted by id. The revision in the header is 0, as in all responses of this
/// service.
pub async fn member_list(
    context: Arc<Context>,
    request: MemberListRequest,
) -> Result<MemberListResponse, Status> {
    if request.linearizable {
        context.admin_barrier().await?;
    }
    Ok(MemberListResponse {
        header: header(&context),
        members: members(&context),
    })
}

/// Adds a voter or a learner.
pub async fn member_add(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: MemberAddRequest,
) -> Result<MemberAddResponse, Status> {
    let learner = request.is_learner;
    let role = if learner { Role::Learner } else { Role::Voter };
    let (id, peer_urls) = add(&context, &metadata, &request.peer_ur_ls, role).await?;
    Ok(MemberAddResponse {
        header: header(&context),
        member: Some(pb::Member {
            id: id.0,
            peer_ur_ls: peer_urls,
            is_learner: learner,
            ..pb::Member::default()
        }),
        members: members(&context),
    })
}

/// Returns the id and the URLs of the new member. The id depends on the URLs and the time, as in etcd.
pub(super) async fn add(
    context: &Context,
    metadata: &RequestMetadata,
    urls: &[String],
    role: Role,
) -> Result<(MemberId, Vec<String>), Status> {
    let mut peer_urls = check::peer_urls(urls)?;
    peer_urls.sort();
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let id = new_member_id(&peer_urls, now.map_or(0, |now| now.as_secs()));
    let change = MembershipChange::Add {
        id,
        peer_urls: peer_urls.clone(),
        role,
    };
    propose_change(context, metadata, change).await?;
    Ok((id, peer_urls))
}

/// Removes a member. Its id can never be used again.
pub async fn member_remove(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: MemberRemoveRequest,
) -> Result<MemberRemoveResponse, Status> {
    propose_change(
        &context,
        &metadata,
        MembershipChange::Remove {
            id: MemberId(request.id),
        },
    )
    .await?;
    let mut members = members(&context);
    // If this member removes itself, it can get the result before it has applied the change.
    members.retain(|member| member.id != request.id);
    Ok(MemberRemoveResponse {
        header: header(&context),
        members,
    })
}

/// Changes the peer URLs of a member.
pub async fn member_update(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: MemberUpdateRequest,
) -> Result<MemberUpdateResponse, Status> {
    let change = MembershipChange::Update {
        id: MemberId(request.id),
        peer_urls: check::peer_urls(&request.peer_ur_ls)?,
    };
    propose_change(&context, &metadata, change).await?;
    Ok(MemberUpdateResponse {
        header: header(&context),
        members: members(&context),
    })
}

/// Promotes a learner that has at least 90 % of the log of the leader.
pub async fn member_promote(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: MemberPromoteRequest,
) -> Result<MemberPromoteResponse, Status> {
    let change = MembershipChange::Promote {
        id: MemberId(request.id),
    };
    let result = propose_change(&context, &metadata, change).await;
    context.metrics.promotions.count(result.err());
    result?;
    Ok(MemberPromoteResponse {
        header: header(&context),
        members: members(&context),
    })
}

pub(super) async fn propose_change(
    context: &Context,
    metadata: &RequestMetadata,
    change: MembershipChange,
) -> Result<(), Error> {
    let changed = context.node.change(change, context.deadline());
    Ok(metadata.writes.track(changed).await?)
}

fn header(context: &Context) -> Option<ResponseHeader> {
    Some(header::at(&context.node, 0))
}

fn members(context: &Context) -> Vec<pb::Member> {
    let members = context.node.members().into_iter();
    members.map(member_to_proto).collect()
}

fn member_to_proto(member: Member) -> pb::Member {
    pb::Member {
        id: member.id.0,
        name: member.name,
        peer_ur_ls: member.peer_urls,
        client_ur_ls: member.client_urls,
        is_learner: member.learner,
    }
}
