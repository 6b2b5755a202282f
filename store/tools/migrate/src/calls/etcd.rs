//! What a migration asks of etcd, beyond the usual calls.

use bytes::Bytes;
use mainstay_client::grpc::{CallKind, MemberChannel, Response, Status};
use mainstay_client::{Client, Error, EtcdError};
use mainstay_proto::admin::Users;
use mainstay_proto::authpb::Permission;
use mainstay_proto::etcdserverpb::alarm_request::AlarmAction;
use mainstay_proto::etcdserverpb::auth_client::AuthClient;
use mainstay_proto::etcdserverpb::kv_client::KvClient;
use mainstay_proto::etcdserverpb::lease_client::LeaseClient;
use mainstay_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use mainstay_proto::etcdserverpb::{
    AlarmRequest, AlarmResponse, AuthRoleGetRequest, AuthStatusRequest, LeaseLeasesRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest, RangeRequest, ResponseHeader,
};

/// Whether the alarm CORRUPT has its effect. etcd 3.5 can list the alarm, and accept writes.
pub async fn is_fenced(client: &Client) -> Result<bool, Error> {
    let send = |channel| async move {
        // No lease has the id 0.
        match LeaseClient::new(channel)
            .lease_revoke(LeaseRevokeRequest { id: 0 })
            .await
        {
            Ok(_) => Ok(Response::new(false)),
            Err(status) => match EtcdError::in_message(status.message()) {
                Some(EtcdError::Corrupt) => Ok(Response::new(true)),
                Some(EtcdError::LeaseNotFound) => Ok(Response::new(false)),
                _ => Err(status),
            },
        }
    };
    client.call("LeaseRevoke", CallKind::Read, send).await
}

/// The alarms, with the id of the cluster that lists them. The request passes through etcd's log, in order with all writes.
pub async fn alarms(client: &Client) -> Result<AlarmResponse, Error> {
    let send = |channel| async move {
        let request = AlarmRequest {
            action: AlarmAction::Get.into(),
            ..AlarmRequest::default()
        };
        MaintenanceClient::new(channel).alarm(request).await
    };
    client.call("Alarm", CallKind::Read, send).await
}

/// The state of the cluster with the [version](Users::version) of its users. `None` if the credentials no longer
/// suffice: a new login would take time in which etcd may stop.
pub async fn users_version(client: &Client) -> Result<Option<(ResponseHeader, u64)>, Error> {
    let send = |channel| async move {
        match AuthClient::new(channel)
            .auth_status(AuthStatusRequest {})
            .await
        {
            Ok(response) => Ok(response.map(|status| {
                Some((
                    status.header.unwrap_or_default(),
                    Users::version(status.auth_revision, status.enabled),
                ))
            })),
            Err(status) if shows_other_users(&status) => Ok(Response::new(None)),
            Err(status) => Err(status),
        }
    };
    client.call("AuthStatus", CallKind::Read, send).await
}

/// Whether a member refuses credentials that have worked. Unlike [`users_version`], it answers without a write to its log.
pub async fn is_denied(client: &Client) -> Result<bool, Error> {
    let send = |channel| async move {
        let range = RangeRequest {
            key: Bytes::from_static(b"\0"),
            count_only: true,
            serializable: true,
            ..RangeRequest::default()
        };
        match KvClient::new(channel).range(range).await {
            Err(status) if shows_other_users(&status) => Ok(Response::new(true)),
            read => read.map(|_| Response::new(false)),
        }
    };
    client.call("Range", CallKind::Read, send).await
}

/// Only a change of users, or of authentication, causes this error for credentials that have worked.
fn shows_other_users(status: &Status) -> bool {
    EtcdError::in_message(status.message()) == Some(EtcdError::NotPermitted)
}

/// The permissions of a role, as they are stored.
pub async fn permissions(client: &Client, role: &str) -> Result<Vec<Permission>, Error> {
    let send = |channel| async move {
        let mut stub = AuthClient::new(channel).max_decoding_message_size(usize::MAX);
        stub.role_get(AuthRoleGetRequest {
            role: role.to_owned(),
        })
        .await
    };
    Ok(client.call("RoleGet", CallKind::Read, send).await?.perm)
}

/// The ids of all leases. A member lists what it has applied, so the same member does a linearizable read first.
pub async fn lease_ids(client: &Client) -> Result<Vec<i64>, Error> {
    let send = |channel: MemberChannel| async move {
        let range = RangeRequest {
            key: Bytes::from_static(b"\0"),
            count_only: true,
            ..RangeRequest::default()
        };
        let read = KvClient::new(channel.clone())
            .range(range)
            .await?
            .into_inner();
        let mut stub = LeaseClient::new(channel).max_decoding_message_size(usize::MAX);
        let listed = stub.lease_leases(LeaseLeasesRequest {}).await?.into_inner();
        let member = |header: Option<ResponseHeader>| header.map(|header| header.member_id);
        match member(read.header) == member(listed.header) {
            true => Ok(Response::new(
                listed.leases.iter().map(|lease| lease.id).collect(),
            )),
            false => Err(Status::unavailable("two members answer at one endpoint")),
        }
    };
    client.call("LeaseLeases", CallKind::Read, send).await
}

pub async fn keys_of_lease(client: &Client, id: i64) -> Result<Vec<Bytes>, Error> {
    let send = |channel| async move {
        let mut stub = LeaseClient::new(channel).max_decoding_message_size(usize::MAX);
        stub.lease_time_to_live(LeaseTimeToLiveRequest { id, keys: true })
            .await
    };
    Ok(client
        .call("LeaseTimeToLive", CallKind::Read, send)
        .await?
        .keys)
}
