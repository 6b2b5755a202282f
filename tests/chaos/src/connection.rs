//! gRPC clients of one member, without load balancing and retries.

use std::time::Duration;

use mainstay_proto::etcdserverpb::{
    self as pb, cluster_client::ClusterClient, kv_client::KvClient, lease_client::LeaseClient,
    maintenance_client::MaintenanceClient, watch_client::WatchClient,
};
use tonic::{
    Status, Streaming,
    transport::{Channel, Endpoint},
};

use crate::{convert, stores::Identity};

/// The time limit for a TCP connection to loopback.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// The time limit for a connection with its TLS handshake, which needs CPU time on both sides.
const TLS_CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

/// The largest accepted response. etcd does not limit the size of watch responses.
pub const MAX_MESSAGE_BYTES: usize = 256 << 20;

/// One connection to one member. The first request opens it, and it reconnects after a loss.
#[derive(Clone, Debug)]
pub struct Connection {
    pub member: u32,
    channel: Channel,
}

impl Connection {
    /// # Errors
    /// Never in practice: every port gives a valid URL.
    pub fn new(member: u32, port: u16) -> anyhow::Result<Connection> {
        Connection::with(member, port, None)
    }

    /// Like [`Connection::new`]. With an identity, the connection uses TLS.
    ///
    /// # Errors
    /// See [`Connection::new`].
    pub fn with(member: u32, port: u16, identity: Option<&Identity>) -> anyhow::Result<Connection> {
        let limit = identity.map_or(CONNECT_TIMEOUT, |_| TLS_CONNECT_TIMEOUT);
        let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}"))?
            .connect_timeout(limit)
            .tcp_nodelay(true);
        let channel = identity.map_or_else(
            || endpoint.connect_lazy(),
            |identity| identity.channel(&endpoint, port),
        );
        Ok(Connection::over(member, channel))
    }

    /// Uses an existing channel.
    #[must_use]
    pub fn over(member: u32, channel: Channel) -> Connection {
        Connection { member, channel }
    }

    #[must_use]
    pub fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    #[must_use]
    pub fn watch(&self) -> WatchClient<Channel> {
        WatchClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Watches all keys from a revision on.
    ///
    /// # Errors
    /// If the member does not accept the request.
    pub async fn watch_all(&self, from: i64) -> Result<Streaming<pb::WatchResponse>, Status> {
        let create = pb::WatchCreateRequest {
            key: convert::text("\0"),
            range_end: convert::text("\0"),
            start_revision: from,
            ..Default::default()
        };
        let responses = self.watch().watch(convert::watch(create)).await?;
        Ok(responses.into_inner())
    }

    #[must_use]
    pub fn lease(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel.clone())
    }

    #[must_use]
    pub fn cluster(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel.clone())
    }

    /// The channel itself, for requests that the typed clients cannot send.
    #[must_use]
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    #[must_use]
    pub fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel.clone())
    }
}
