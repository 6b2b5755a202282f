//! Status, alarms, backups and other upkeep: etcd's Maintenance API.
//!
//! ```no_run
#![doc = include_str!("../examples/cluster.rs")]
//! ```
//!
//! [`Maintenance::status`], [`Maintenance::hash`], [`Maintenance::defragment`] and
//! [`Maintenance::snapshot`] concern only the member that gets the call. To choose it, build a client
//! with one endpoint.

mod responses;
mod snapshot;
mod usage;

use std::time::Duration;

use mainstay_proto::WITHOUT_QUORUM_HEADER;
use mainstay_proto::admin::{TopRequest, admin_client::AdminClient};
use mainstay_proto::etcdserverpb::alarm_request::AlarmAction;
use mainstay_proto::etcdserverpb::downgrade_request::DowngradeAction;
use mainstay_proto::etcdserverpb::maintenance_client::MaintenanceClient as Stub;
use mainstay_proto::etcdserverpb::{
    AlarmRequest, AlarmType, DefragmentRequest, DowngradeRequest, HashKvRequest, MoveLeaderRequest,
    SnapshotRequest, StatusRequest,
};
use tonic::Request;
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::calls::CallKind;
use crate::client::Client;
use crate::error::Error;

pub use mainstay_proto::admin::{Load, LoadRow};
pub use responses::{Alarm, AlarmKind, Hash, Status};
pub use snapshot::Snapshot;
pub use usage::{PrefixUsage, StoreUsage, Usage, UsageOptions};

/// Use [`Client::maintenance`] to create one.
#[derive(Clone, Debug)]
pub struct Maintenance {
    client: Client,
    /// Of the requests for a backup.
    backup_metadata: MetadataMap,
}

impl Client {
    pub fn maintenance(&self) -> Maintenance {
        Maintenance {
            client: self.clone(),
            backup_metadata: MetadataMap::new(),
        }
    }
}

impl Maintenance {
    /// Sets the deadline of each call. The default is the client's deadline.
    #[must_use]
    pub fn within(self, deadline: Duration) -> Maintenance {
        Maintenance {
            client: self.client.with_deadline(deadline),
            ..self
        }
    }

    /// For Mainstay's own commands, which ask for other forms of a backup.
    #[doc(hidden)]
    #[must_use]
    pub fn with_backup_metadata(self, backup_metadata: MetadataMap) -> Maintenance {
        Maintenance {
            backup_metadata,
            ..self
        }
    }

    /// The state of one member. This needs no quorum.
    pub async fn status(&self) -> Result<Status, Error> {
        let send = |channel| async move { Stub::new(channel).status(StatusRequest {}).await };
        self.client
            .call("Status", CallKind::Read, send)
            .await
            .map(Status::of)
    }

    /// The hash of all keys and their history up to `revision`; 0 means the newest revision.
    pub async fn hash(&self, revision: i64) -> Result<Hash, Error> {
        let request = HashKvRequest { revision };
        let send = |channel| async move { Stub::new(channel).hash_kv(request).await };
        self.client
            .call("HashKV", CallKind::Read, send)
            .await
            .map(Hash::of)
    }

    /// Who loads one member during `sample`, which is at most a minute. Prefixes have `depth` levels. etcd has no such call.
    pub async fn top(&self, sample: Duration, depth: u32) -> Result<Vec<LoadRow>, Error> {
        let sample_milliseconds = u32::try_from(sample.as_millis()).unwrap_or(u32::MAX);
        let request = TopRequest {
            sample_milliseconds,
            depth,
        };
        let send = |channel| async move { AdminClient::new(channel).top(request).await };
        let within = self.client.deadline() + Duration::from_millis(sample_milliseconds.into());
        Ok(self
            .client
            .calls()
            .call("Top", CallKind::LongRead, within, send)
            .await?
            .rows)
    }

    /// The active alarms of all members.
    pub async fn alarms(&self) -> Result<Vec<Alarm>, Error> {
        self.alarm(CallKind::Read, AlarmAction::Get, 0, AlarmType::None)
            .await
    }

    /// Raises an alarm, which makes the cluster refuse writes.
    pub async fn raise(&self, alarm: Alarm) -> Result<(), Error> {
        let (action, kind) = (AlarmAction::Activate, alarm.kind.into());
        self.alarm(CallKind::Write, action, alarm.member_id, kind)
            .await
            .map(drop)
    }

    /// Ends an alarm. It is no error if the alarm is not active.
    pub async fn disarm(&self, alarm: Alarm) -> Result<(), Error> {
        let (action, kind) = (AlarmAction::Deactivate, alarm.kind.into());
        self.alarm(CallKind::Write, action, alarm.member_id, kind)
            .await
            .map(drop)
    }

    async fn alarm(
        &self,
        kind: CallKind,
        action: AlarmAction,
        member_id: u64,
        alarm: AlarmType,
    ) -> Result<Vec<Alarm>, Error> {
        let request = AlarmRequest {
            action: action.into(),
            member_id,
            alarm: alarm.into(),
        };
        let send = |channel| async move { Stub::new(channel).alarm(request).await };
        let response = self.client.call("Alarm", kind, send).await?;
        Ok(response.alarms.iter().filter_map(Alarm::of).collect())
    }

    /// Like [`Client::compact`], but returns only when the member has removed the old revisions.
    pub async fn compact(&self, revision: i64) -> Result<(), Error> {
        self.client.send_compaction(revision, true).await
    }

    /// Gives the free space of one member's store back to its file system.
    pub async fn defragment(&self) -> Result<(), Error> {
        let send =
            |channel| async move { Stub::new(channel).defragment(DefragmentRequest {}).await };
        self.client
            .call("Defragment", CallKind::Write, send)
            .await
            .map(drop)
    }

    /// Makes this voter the leader. Only the current leader accepts the call, so it must be one of the endpoints.
    pub async fn move_leader(&self, target_id: u64) -> Result<(), Error> {
        let request = MoveLeaderRequest { target_id };
        let send = |channel| async move { Stub::new(channel).move_leader(request).await };
        self.client
            .call("MoveLeader", CallKind::Write, send)
            .await
            .map(drop)
    }

    /// Starts a backup in etcd's file format. The deadline applies to the start and to each message of the
    /// member. A quorum confirms that the backup contains every acknowledged write; etcd does not check that.
    pub async fn snapshot(&self) -> Result<Snapshot, Error> {
        self.start_snapshot(self.backup_metadata.clone()).await
    }

    /// Like [`Maintenance::snapshot`], for a member that has lost its quorum. The backup can lack acknowledged writes.
    pub async fn snapshot_without_quorum(&self) -> Result<Snapshot, Error> {
        let mut metadata = self.backup_metadata.clone();
        metadata.insert(WITHOUT_QUORUM_HEADER, MetadataValue::from_static("true"));
        self.start_snapshot(metadata).await
    }

    async fn start_snapshot(&self, metadata: MetadataMap) -> Result<Snapshot, Error> {
        let send = |channel| {
            let mut request = Request::new(SnapshotRequest {});
            *request.metadata_mut() = metadata.clone();
            async move { Stub::new(channel).snapshot(request).await }
        };
        let stream = self
            .client
            .call(snapshot::CALL, CallKind::Read, send)
            .await?;
        Ok(Snapshot::new(stream, self.client.deadline()))
    }

    /// Checks that the cluster could downgrade to this version of etcd, such as `3.6`.
    pub async fn validate_downgrade(&self, version: &str) -> Result<(), Error> {
        self.downgrade(CallKind::Read, DowngradeAction::Validate, version)
            .await
    }

    /// Lowers the cluster version, so that backups can be restored into this version of etcd.
    pub async fn enable_downgrade(&self, version: &str) -> Result<(), Error> {
        self.downgrade(CallKind::Write, DowngradeAction::Enable, version)
            .await
    }

    pub async fn cancel_downgrade(&self) -> Result<(), Error> {
        self.downgrade(CallKind::Write, DowngradeAction::Cancel, "")
            .await
    }

    async fn downgrade(
        &self,
        kind: CallKind,
        action: DowngradeAction,
        version: &str,
    ) -> Result<(), Error> {
        let send = |channel| {
            let request = DowngradeRequest {
                action: action.into(),
                version: version.to_owned(),
            };
            async move { Stub::new(channel).downgrade(request).await }
        };
        self.client.call("Downgrade", kind, send).await.map(drop)
    }
}
