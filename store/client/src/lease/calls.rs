//! Leases by their ID, without a task that renews them.

use std::time::Duration;

use bytes::Bytes;
use mainstay_proto::etcdserverpb::lease_client::LeaseClient;
use mainstay_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseLeasesRequest, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
};
use tokio::time::Instant;

use super::ttl_from_seconds;
use crate::calls::{CallKind, MemberChannel};
use crate::client::Client;
use crate::error::Error;

/// The result of [`Client::lease_info`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaseInfo {
    pub granted_ttl: Duration,
    /// The time until the lease expires, rounded down to seconds.
    pub remaining: Duration,
    /// The attached keys within the client's namespace, in order.
    pub keys: Vec<Bytes>,
}

fn seconds_rounded_up(ttl: Duration) -> u64 {
    ttl.as_secs()
        .saturating_add(u64::from(ttl.subsec_nanos() > 0))
}

impl Client {
    /// Grants a lease that nobody renews, and returns its ID for [`crate::kv::Put::lease`]. The TTL is rounded up to seconds; a
    /// member may grant a longer one.
    pub async fn grant_lease(&self, ttl: Duration) -> Result<i64, Error> {
        Ok(self.send_grant(seconds_rounded_up(ttl)).await?.0.id)
    }

    /// Like [`Client::grant_lease`], with an ID that several programs agree on. The ID must not be 0. Fails if that lease exists.
    pub async fn grant_lease_with_id(&self, id: i64, ttl: Duration) -> Result<(), Error> {
        self.send_grant_of(id, seconds_rounded_up(ttl))
            .await
            .map(drop)
    }

    /// The IDs of all leases.
    pub async fn leases(&self) -> Result<Vec<i64>, Error> {
        let send = |channel| async move {
            self.lease_stub(channel)
                .lease_leases(LeaseLeasesRequest {})
                .await
        };
        let found = self.call("LeaseLeases", CallKind::Read, send).await?;
        Ok(found.leases.iter().map(|lease| lease.id).collect())
    }

    /// The time and the keys of a lease; `None` if it has expired or was revoked.
    pub async fn lease_info(&self, id: i64) -> Result<Option<LeaseInfo>, Error> {
        let found = self.time_to_live(id, true).await?;
        let prefix = self.namespace().key(&[]);
        let own = found
            .keys
            .into_iter()
            .filter(|key| key.starts_with(&prefix));
        let mut keys = Vec::from_iter(own.map(|key| self.namespace().strip(key)));
        keys.sort();
        Ok(u64::try_from(found.ttl).ok().map(|seconds| LeaseInfo {
            granted_ttl: ttl_from_seconds(found.granted_ttl),
            remaining: Duration::from_secs(seconds),
            keys,
        }))
    }

    /// Like every write, the grant is sent once. If the response is lost, the call fails, but the lease may exist until its TTL ends.
    pub(super) async fn send_grant(
        &self,
        seconds: u64,
    ) -> Result<(LeaseGrantResponse, Instant), Error> {
        self.send_grant_of(rand::random_range(1..i64::MAX), seconds)
            .await
    }

    async fn send_grant_of(
        &self,
        id: i64,
        seconds: u64,
    ) -> Result<(LeaseGrantResponse, Instant), Error> {
        let request = LeaseGrantRequest {
            ttl: i64::try_from(seconds).unwrap_or(i64::MAX).max(1),
            id,
        };
        let send = |channel| async move {
            let sent_at = Instant::now();
            Ok(self
                .lease_stub(channel)
                .lease_grant(request)
                .await?
                .map(|granted| (granted, sent_at)))
        };
        self.call("LeaseGrant", CallKind::Write, send).await
    }

    pub(crate) async fn time_to_live(
        &self,
        id: i64,
        keys: bool,
    ) -> Result<LeaseTimeToLiveResponse, Error> {
        let request = LeaseTimeToLiveRequest { id, keys };
        let send =
            |channel| async move { self.lease_stub(channel).lease_time_to_live(request).await };
        self.call("LeaseTimeToLive", CallKind::Read, send).await
    }

    fn lease_stub(&self, channel: MemberChannel) -> LeaseClient<MemberChannel> {
        LeaseClient::new(channel).max_decoding_message_size(self.max_response_bytes())
    }
}
