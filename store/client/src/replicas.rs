//! Replicas: learners that stay, and serve clients like followers. Only Mainstay has these calls, and they need the role root.

use std::time::Duration;

use mainstay_proto::admin::{self, member_role, replicas_client::ReplicasClient as Stub};

use crate::calls::CallKind;
use crate::client::Client;
use crate::error::Error;

/// Use [`Client::replicas`] to create one. Each call returns the members as they are afterwards.
#[derive(Clone, Debug)]
pub struct Replicas {
    client: Client,
}

/// The members, as the member that responds sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Roles {
    pub cluster_id: u64,
    pub members: Vec<MemberRole>,
    /// The members call these URLs, to stop members of the cluster as it was before a forced start.
    pub former_peer_urls: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberRole {
    pub id: u64,
    /// Empty until the member has started.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub role: Role,
    /// `None` if the member does not answer.
    pub priority: Option<u32>,
    /// The age of the data of a learner or a replica that answers.
    pub lag: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Role {
    Leader,
    Follower,
    /// It was added as a voter, and has not caught up yet.
    Joining,
    Learner,
    Replica,
}

impl Client {
    pub fn replicas(&self) -> Replicas {
        Replicas {
            client: self.clone(),
        }
    }
}

impl Replicas {
    /// Needs no quorum, and may be out of date.
    pub async fn list(&self) -> Result<Roles, Error> {
        let send =
            |channel| async move { Stub::new(channel).list(admin::ListReplicasRequest {}).await };
        self.client
            .call("ListReplicas", CallKind::Read, send)
            .await
            .map(Roles::of)
    }

    /// Adds a member as a replica. Start it like a learner.
    pub async fn add(&self, peer_urls: &[String]) -> Result<Roles, Error> {
        let send = |channel| {
            let peer_urls = peer_urls.to_vec();
            async move {
                Stub::new(channel)
                    .add(admin::AddReplicaRequest { peer_urls })
                    .await
            }
        };
        self.client
            .call("AddReplica", CallKind::Write, send)
            .await
            .map(Roles::of)
    }

    /// Turns a learner into a replica.
    pub async fn declare(&self, id: u64) -> Result<Roles, Error> {
        let send = |channel| async move {
            Stub::new(channel)
                .declare(admin::DeclareReplicaRequest { id })
                .await
        };
        self.client
            .call("DeclareReplica", CallKind::Write, send)
            .await
            .map(Roles::of)
    }

    /// Makes these members the only voters, and the other voters replicas. That takes a few round trips for each member, and
    /// goes on after the deadline of the call. After a failure, call it again to finish, or with the former voters to undo it.
    pub async fn switch(&self, voters: &[u64], accept_fewer_voters: bool) -> Result<Roles, Error> {
        let send = |channel| {
            let request = admin::SwitchVotersRequest {
                voters: voters.to_vec(),
                accept_fewer_voters,
            };
            async move { Stub::new(channel).switch(request).await }
        };
        self.client
            .call("SwitchVoters", CallKind::Write, send)
            .await
            .map(Roles::of)
    }

    /// Ends the calls to [`Roles::former_peer_urls`]. A former member that starts there later is not stopped.
    pub async fn forget(&self) -> Result<Roles, Error> {
        let send = |channel| async move {
            Stub::new(channel)
                .forget(admin::ForgetFormerMembersRequest {})
                .await
        };
        self.client
            .call("ForgetFormerMembers", CallKind::Write, send)
            .await
            .map(Roles::of)
    }
}

impl Roles {
    fn of(response: admin::ReplicasResponse) -> Roles {
        Roles {
            cluster_id: response.header.map_or(0, |header| header.cluster_id),
            members: response.members.into_iter().map(MemberRole::of).collect(),
            former_peer_urls: response.former_peer_urls,
        }
    }
}

impl MemberRole {
    fn of(member: admin::MemberRole) -> MemberRole {
        MemberRole {
            role: match member.role() {
                member_role::Role::Leader => Role::Leader,
                member_role::Role::Follower => Role::Follower,
                member_role::Role::Joining => Role::Joining,
                member_role::Role::Learner => Role::Learner,
                member_role::Role::Replica => Role::Replica,
            },
            id: member.id,
            name: member.name,
            peer_urls: member.peer_urls,
            priority: member.priority,
            lag: member.lag_millis.map(Duration::from_millis),
        }
    }
}
