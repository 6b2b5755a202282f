//! The members of a cluster: etcd's Cluster API.
//!
//! ```no_run
#![doc = include_str!("../examples/cluster.rs")]
//! ```
//!
//! A change is sent once, like every write of [`Client`]. After [`Error::OutcomeUnknown`], check the
//! result with [`Cluster::members`] before you send the change again. With authentication, changes
//! need the role `root`.

use std::time::Duration;

use mainstay_proto::etcdserverpb::cluster_client::ClusterClient;
use mainstay_proto::etcdserverpb::{
    self as wire, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest,
};

use crate::calls::CallKind;
use crate::client::Client;
use crate::error::Error;

/// Reads and changes the members of a cluster. Use [`Client::cluster`] to create one.
#[derive(Clone, Debug)]
pub struct Cluster {
    client: Client,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberList {
    pub cluster_id: u64,
    pub members: Vec<Member>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    pub id: u64,
    /// Empty until the member has started.
    pub name: String,
    pub peer_urls: Vec<String>,
    /// Empty until the member has started.
    pub client_urls: Vec<String>,
    pub is_learner: bool,
}

impl Member {
    fn of(member: wire::Member) -> Member {
        Member {
            id: member.id,
            name: member.name,
            peer_urls: member.peer_ur_ls,
            client_urls: member.client_ur_ls,
            is_learner: member.is_learner,
        }
    }
}

impl Client {
    pub fn cluster(&self) -> Cluster {
        Cluster {
            client: self.clone(),
        }
    }
}

impl Cluster {
    /// Sets the deadline of each call. The default is the client's deadline.
    #[must_use]
    pub fn within(self, deadline: Duration) -> Cluster {
        self.client.with_deadline(deadline).cluster()
    }

    /// The members, confirmed by a quorum.
    pub async fn members(&self) -> Result<MemberList, Error> {
        self.list(true).await
    }

    /// The members as one member knows them. This needs no quorum, and may be out of date.
    pub async fn members_serializable(&self) -> Result<MemberList, Error> {
        self.list(false).await
    }

    async fn list(&self, linearizable: bool) -> Result<MemberList, Error> {
        let request = MemberListRequest { linearizable };
        let send = |channel| async move { ClusterClient::new(channel).member_list(request).await };
        let response = self.client.call("MemberList", CallKind::Read, send).await?;
        Ok(MemberList {
            cluster_id: response.header.map_or(0, |header| header.cluster_id),
            members: response.members.into_iter().map(Member::of).collect(),
        })
    }

    /// Adds a member that gets the data but does not vote. Start it, then call [`Cluster::promote`].
    pub async fn add_learner<U: Into<String>>(
        &self,
        peer_urls: impl IntoIterator<Item = U>,
    ) -> Result<Member, Error> {
        self.add(texts(peer_urls), true).await
    }

    /// Adds a voter. [`Cluster::add_learner`] is safer: in etcd, a voter counts for the quorum before it runs.
    pub async fn add_voter<U: Into<String>>(
        &self,
        peer_urls: impl IntoIterator<Item = U>,
    ) -> Result<Member, Error> {
        self.add(texts(peer_urls), false).await
    }

    async fn add(&self, peer_urls: Vec<String>, is_learner: bool) -> Result<Member, Error> {
        let call = "MemberAdd";
        let send = |channel| {
            let request = MemberAddRequest {
                peer_ur_ls: peer_urls.clone(),
                is_learner,
            };
            async move { ClusterClient::new(channel).member_add(request).await }
        };
        let response = self.client.call(call, CallKind::Write, send).await?;
        let member = response.member.map(Member::of);
        member.ok_or_else(|| Error::Malformed {
            call,
            reason: "the response contains no member".to_owned(),
        })
    }

    /// Makes a learner a voter. The cluster refuses this until the learner has caught up.
    pub async fn promote(&self, id: u64) -> Result<(), Error> {
        let request = MemberPromoteRequest { id };
        let send =
            |channel| async move { ClusterClient::new(channel).member_promote(request).await };
        self.client
            .call("MemberPromote", CallKind::Write, send)
            .await
            .map(drop)
    }

    /// Replaces the URLs at which the other members reach a member.
    pub async fn set_peer_urls<U: Into<String>>(
        &self,
        id: u64,
        peer_urls: impl IntoIterator<Item = U>,
    ) -> Result<(), Error> {
        let request = MemberUpdateRequest {
            id,
            peer_ur_ls: texts(peer_urls),
        };
        let send = |channel| {
            let request = request.clone();
            async move { ClusterClient::new(channel).member_update(request).await }
        };
        self.client
            .call("MemberUpdate", CallKind::Write, send)
            .await
            .map(drop)
    }

    /// Removes a member. Its process exits, and its id can never be used again.
    pub async fn remove(&self, id: u64) -> Result<(), Error> {
        let request = MemberRemoveRequest { id };
        let send =
            |channel| async move { ClusterClient::new(channel).member_remove(request).await };
        self.client
            .call("MemberRemove", CallKind::Write, send)
            .await
            .map(drop)
    }
}

fn texts<U: Into<String>>(urls: impl IntoIterator<Item = U>) -> Vec<String> {
    urls.into_iter().map(Into::into).collect()
}
