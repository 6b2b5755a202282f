//! The calls of the etcd API that the operator needs. Each has a timeout.

use std::future::Future;
use std::time::Duration;

use mainstay_proto::etcdserverpb::alarm_request::AlarmAction;
use mainstay_proto::etcdserverpb::auth_client::AuthClient;
use mainstay_proto::etcdserverpb::cluster_client::ClusterClient;
use mainstay_proto::etcdserverpb::kv_client::KvClient;
use mainstay_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use mainstay_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmType, AuthDisableRequest, AuthEnableRequest,
    AuthRoleAddRequest, AuthStatusRequest, AuthUserAddRequest, AuthUserChangePasswordRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest, CompactionRequest, Member as MemberEntry,
    MemberAddRequest, MemberListRequest, MemberListResponse, MemberPromoteRequest,
    MemberRemoveRequest, MoveLeaderRequest, SnapshotRequest, SnapshotResponse, StatusRequest,
    StatusResponse,
};
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};

use crate::connect::{self, Address, Credentials};
use crate::error::Error;

/// Timeout of reads that need no other member.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout of calls that go through Raft. It is longer than the server's own timeout of seven seconds, so that the operator
/// gets the server's error.
const RAFT_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of a compaction and of the start of a snapshot. The member responds to a compaction only when it has removed the old
/// revisions.
const LONG_TIMEOUT: Duration = Duration::from_secs(120);

/// Part of the error text after a login with a wrong password.
const WRONG_PASSWORD: &str = "invalid user ID or password";

/// Part of the error text if a learner cannot be promoted because it has not caught up.
pub const NOT_IN_SYNC: &str = "which is in sync with leader";

/// Part of the error text if a membership change is refused because members have not been connected for long enough.
pub const UNHEALTHY_CLUSTER: &str = "unhealthy cluster";

/// A connection to one member.
#[derive(Clone, Debug)]
pub struct Member {
    channel: Channel,
    host: String,
}

impl Member {
    pub async fn connect(address: &Address, credentials: &Credentials) -> Result<Member, Error> {
        Ok(Member {
            channel: connect::open(address, credentials).await?,
            host: address.host.clone(),
        })
    }

    /// The member list. If `linearizable` is true, a quorum confirms the list. Otherwise it is the local list of this member.
    pub async fn members(&self, linearizable: bool) -> Result<MemberListResponse, Error> {
        let timeout = if linearizable {
            RAFT_TIMEOUT
        } else {
            LOCAL_TIMEOUT
        };
        let request = MemberListRequest { linearizable };
        let mut client = ClusterClient::new(self.channel.clone());
        self.call("MemberList", timeout, client.member_list(request))
            .await
    }

    /// The status of this member. It needs no quorum.
    pub async fn status(&self) -> Result<StatusResponse, Error> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        let call = client.status(StatusRequest::default());
        self.call("Status", LOCAL_TIMEOUT, call).await
    }

    /// Adds a learner with this peer URL. If a member with this URL exists, returns it, so that an
    /// interrupted step can be repeated.
    pub async fn add_learner(&self, peer_url: &str) -> Result<MemberEntry, Error> {
        let list = self.members(true).await?;
        let has_peer_url =
            |member: &MemberEntry| member.peer_ur_ls.iter().any(|url| url == peer_url);
        if let Some(member) = list.members.into_iter().find(has_peer_url) {
            return Ok(member);
        }
        let request = MemberAddRequest {
            peer_ur_ls: vec![peer_url.to_owned()],
            is_learner: true,
        };
        let mut client = ClusterClient::new(self.channel.clone());
        let call = client.member_add(request);
        let added = self.call("MemberAdd", RAFT_TIMEOUT, call).await?;
        added.member.ok_or_else(|| Error::Malformed {
            host: self.host.clone(),
            path: "MemberAdd".to_owned(),
            reason: "the response contains no member".to_owned(),
        })
    }

    /// Makes a learner a voter. Also succeeds if the member is a voter already.
    pub async fn promote(&self, id: u64) -> Result<(), Error> {
        let mut client = ClusterClient::new(self.channel.clone());
        let call = client.member_promote(MemberPromoteRequest { id });
        match self.call("MemberPromote", RAFT_TIMEOUT, call).await {
            // This arm must come first: the error text with `NOT_IN_SYNC` also contains the text of the next arm.
            Err(error) if error.contains(NOT_IN_SYNC) => Err(error),
            Err(error) if error.contains("can only promote a learner member") => Ok(()),
            other => other.map(drop),
        }
    }

    /// Removes a member. Also succeeds if the member was removed before.
    pub async fn remove(&self, id: u64) -> Result<(), Error> {
        let mut client = ClusterClient::new(self.channel.clone());
        let call = client.member_remove(MemberRemoveRequest { id });
        match self.call("MemberRemove", RAFT_TIMEOUT, call).await {
            Err(error) if error.contains("member not found") => Ok(()),
            other => other.map(drop),
        }
    }

    /// Transfers the leadership to another member. Only the leader accepts this call.
    pub async fn move_leader(&self, to: u64) -> Result<(), Error> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        let call = client.move_leader(MoveLeaderRequest { target_id: to });
        self.call("MoveLeader", RAFT_TIMEOUT, call).await.map(drop)
    }

    pub async fn alarms(&self) -> Result<Vec<AlarmMember>, Error> {
        self.alarm(AlarmAction::Get, 0, AlarmType::None).await
    }

    pub async fn disarm(&self, member: u64, alarm: AlarmType) -> Result<(), Error> {
        let done = self.alarm(AlarmAction::Deactivate, member, alarm).await;
        done.map(drop)
    }

    async fn alarm(
        &self,
        action: AlarmAction,
        member: u64,
        alarm: AlarmType,
    ) -> Result<Vec<AlarmMember>, Error> {
        let request = AlarmRequest {
            action: action.into(),
            member_id: member,
            alarm: alarm.into(),
        };
        let mut client = MaintenanceClient::new(self.channel.clone());
        let response = self
            .call("Alarm", RAFT_TIMEOUT, client.alarm(request))
            .await?;
        Ok(response.alarms)
    }

    /// Compacts the history before `revision`. Also succeeds if it was compacted before.
    pub async fn compact(&self, revision: i64) -> Result<(), Error> {
        let request = CompactionRequest {
            revision,
            physical: true,
        };
        let mut client = KvClient::new(self.channel.clone());
        match self
            .call("Compact", LONG_TIMEOUT, client.compact(request))
            .await
        {
            Err(error) if error.contains("has been compacted") => Ok(()),
            other => other.map(drop),
        }
    }

    /// Streams a snapshot in etcd's file format. The timeout covers only the start of the stream; the
    /// caller needs a timeout for each message.
    pub async fn snapshot(&self) -> Result<Streaming<SnapshotResponse>, Error> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        let call = client.snapshot(SnapshotRequest::default());
        self.call("Snapshot", LONG_TIMEOUT, call).await
    }

    pub async fn auth_enabled(&self) -> Result<bool, Error> {
        let mut client = AuthClient::new(self.channel.clone());
        let call = client.auth_status(AuthStatusRequest::default());
        Ok(self.call("AuthStatus", LOCAL_TIMEOUT, call).await?.enabled)
    }

    /// Creates the user `root` with this password. Then creates the role `root`, grants it to the user, and enables
    /// authentication. Also succeeds if the user or the role exists already.
    pub async fn enable_auth(&self, password: &str) -> Result<(), Error> {
        let mut client = AuthClient::new(self.channel.clone());
        let name = || "root".to_owned();
        let user = AuthUserAddRequest {
            name: name(),
            password: password.to_owned(),
            ..AuthUserAddRequest::default()
        };
        let added = self
            .call("UserAdd", RAFT_TIMEOUT, client.user_add(user))
            .await;
        if was_already_done(added.map(drop), "user name already exists")? {
            self.set_root_password(password).await?;
        }
        let role = client.role_add(AuthRoleAddRequest { name: name() });
        let added = self.call("RoleAdd", RAFT_TIMEOUT, role).await;
        was_already_done(added.map(drop), "role name already exists")?;
        let grant = AuthUserGrantRoleRequest {
            user: name(),
            role: name(),
        };
        let call = client.user_grant_role(grant);
        self.call("UserGrantRole", RAFT_TIMEOUT, call).await?;
        let call = client.auth_enable(AuthEnableRequest::default());
        self.call("AuthEnable", RAFT_TIMEOUT, call).await.map(drop)
    }

    /// Disables authentication. Users and roles stay.
    pub async fn disable_auth(&self) -> Result<(), Error> {
        let mut client = AuthClient::new(self.channel.clone());
        let call = client.auth_disable(AuthDisableRequest::default());
        self.call("AuthDisable", RAFT_TIMEOUT, call).await.map(drop)
    }

    /// Tries a login to find out whether `password` is the password of `root`.
    pub async fn is_root_password(&self, password: &str) -> Result<bool, Error> {
        let request = AuthenticateRequest {
            name: "root".to_owned(),
            password: password.to_owned(),
        };
        let mut client = AuthClient::new(self.channel.clone());
        let call = client.authenticate(request);
        match self.call("Authenticate", RAFT_TIMEOUT, call).await {
            Ok(_) => Ok(true),
            Err(error) if error.contains(WRONG_PASSWORD) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Changes the password of `root`. Its tokens become invalid.
    pub async fn set_root_password(&self, password: &str) -> Result<(), Error> {
        let change = AuthUserChangePasswordRequest {
            name: "root".to_owned(),
            password: password.to_owned(),
            ..AuthUserChangePasswordRequest::default()
        };
        let mut client = AuthClient::new(self.channel.clone());
        let call = client.user_change_password(change);
        self.call("UserChangePassword", RAFT_TIMEOUT, call)
            .await
            .map(drop)
    }

    async fn call<T>(
        &self,
        call: &'static str,
        timeout: Duration,
        response: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Error> {
        match tokio::time::timeout(timeout, response).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(Error::Refused {
                host: self.host.clone(),
                call,
                code: status.code(),
                text: status.message().to_owned(),
            }),
            Err(_) => Err(Error::Timeout {
                host: self.host.clone(),
                call,
                timeout,
            }),
        }
    }
}

/// Treats an error that contains `error_text` as success, because an earlier attempt did the work. Returns true for such an
/// error.
fn was_already_done(outcome: Result<(), Error>, error_text: &str) -> Result<bool, Error> {
    match outcome {
        Ok(()) => Ok(false),
        Err(error) if error.contains(error_text) => Ok(true),
        Err(error) => Err(error),
    }
}
