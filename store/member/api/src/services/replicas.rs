//! The Replicas service: adds replicas, lists the roles of all members, and switches the voters.

use std::sync::Arc;

use mainstay_ids::MemberId;
use mainstay_proto::admin::{
    AddReplicaRequest, DeclareReplicaRequest, ForgetFormerMembersRequest, ListReplicasRequest,
    MemberRole, ReplicasResponse, SwitchVotersRequest, member_role,
};
use mainstay_raft::{Member, MembershipChange, Node, Role, SwitchError};
use tonic::Status;

use super::cluster;
use crate::context::Context;
use crate::error::Error;
use crate::header;
use crate::metadata::RequestMetadata;

pub async fn add(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: AddReplicaRequest,
) -> Result<ReplicasResponse, Status> {
    cluster::add(&context, &metadata, &request.peer_urls, Role::Replica).await?;
    Ok(respond(&context.node))
}

pub async fn declare(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: DeclareReplicaRequest,
) -> Result<ReplicasResponse, Status> {
    context.barrier_before_write().await?;
    let (id, members) = (MemberId(request.id), context.node.members());
    if members.iter().any(|it| it.id == id && !it.learner) {
        return Err(Error::ReplicaIsVoter.into());
    }
    cluster::propose_change(&context, &metadata, MembershipChange::MakeReplica { id }).await?;
    Ok(respond(&context.node))
}

pub async fn list(
    context: Arc<Context>,
    _: ListReplicasRequest,
) -> Result<ReplicasResponse, Status> {
    Ok(respond(&context.node))
}

pub async fn switch(
    context: Arc<Context>,
    request: SwitchVotersRequest,
) -> Result<ReplicasResponse, Status> {
    let node = &context.node;
    let targets = request.voters.into_iter().map(MemberId).collect();
    let switched = node
        .switch_voters(targets, request.accept_fewer_voters)
        .await;
    switched.map_err(|cause| {
        let error = match cause {
            SwitchError::NeedsConsent { .. } => Error::SwitchNeedsConsent,
            SwitchError::Interrupted(_) => Error::SwitchInterrupted,
            _ => Error::SwitchRefused,
        };
        error.with_text(format!("{error} ({cause})"))
    })?;
    Ok(respond(node))
}

pub async fn forget(
    context: Arc<Context>,
    _: ForgetFormerMembersRequest,
) -> Result<ReplicasResponse, Status> {
    let forgotten = context.node.forget_former_members(context.deadline());
    forgotten.await.map_err(Error::from)?;
    Ok(respond(&context.node))
}

fn respond(node: &Node) -> ReplicasResponse {
    let members = node.members().into_iter();
    ReplicasResponse {
        header: Some(header::at(node, 0)),
        members: members.map(|member| describe(node, member)).collect(),
        former_peer_urls: node.former_peer_urls().into_iter().collect(),
    }
}

fn describe(node: &Node, member: Member) -> MemberRole {
    let role = match member {
        Member { replica: true, .. } => member_role::Role::Replica,
        Member { learner: true, .. } => member_role::Role::Learner,
        Member {
            is_voter: false, ..
        } => member_role::Role::Joining,
        Member { id, .. } if node.leader() == Some(id) => member_role::Role::Leader,
        _ => member_role::Role::Follower,
    };
    let report = node.report_of(member.id);
    let lag = report.and_then(|it| it.lag).filter(|_| member.learner);
    MemberRole {
        id: member.id.0,
        name: member.name,
        peer_urls: member.peer_urls,
        role: role.into(),
        priority: report.map(|it| it.priority),
        lag_millis: lag.and_then(|lag| u64::try_from(lag.as_millis()).ok()),
    }
}
