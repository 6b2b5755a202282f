use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use mainstay_harness::member::Member;
use mainstay_proto::etcdserverpb as pb;
use parking_lot::Mutex;
use pb::cluster_client::ClusterClient;
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::maintenance_client::MaintenanceClient;
use pb::watch_client::WatchClient;
use tonic::transport::{Channel, Endpoint};

use crate::api::tls::client;
use crate::compare::normalise::Ids;
use crate::support::certificates::Certificates;
use crate::support::cluster::Cluster;

/// Maximum size of a response. etcd's own clients have no limit.
pub const MAX_RESPONSE: usize = 256 << 20;

/// Connections to one member.
#[derive(Clone, Debug)]
pub struct Connection {
    pub channel: Channel,
    pub kv: KvClient<Channel>,
    pub watch: WatchClient<Channel>,
    pub lease: LeaseClient<Channel>,
    pub cluster: ClusterClient<Channel>,
    pub maintenance: MaintenanceClient<Channel>,
}

impl Connection {
    pub async fn open(peer: &Member, certificates: Option<&Certificates>) -> Result<Self> {
        let url = peer.client_url();
        if let Some(certificates) = certificates {
            // No timeout for responses, because a call may wait for a lock.
            let endpoint = Endpoint::from_static("http://127.0.0.1");
            let channel = client::channel_with_endpoint(
                endpoint,
                peer.client_port,
                certificates.config.clone(),
            );
            return Ok(Self::over(channel.await.context(url)?));
        }
        let endpoint = Endpoint::from_shared(url.clone())?;
        let endpoint = endpoint
            .connect_timeout(Duration::from_secs(5))
            .tcp_nodelay(true);
        let channel = endpoint
            .connect()
            .await
            .with_context(|| format!("connect to {url}"))?;
        Ok(Self::over(channel))
    }

    fn over(channel: Channel) -> Self {
        Self {
            kv: KvClient::new(channel.clone()).max_decoding_message_size(MAX_RESPONSE),
            watch: WatchClient::new(channel.clone()).max_decoding_message_size(MAX_RESPONSE),
            lease: LeaseClient::new(channel.clone()),
            cluster: ClusterClient::new(channel.clone()),
            maintenance: MaintenanceClient::new(channel.clone()),
            channel,
        }
    }
}

/// One of the two compared clusters, with its connections and ids. Requests select a member by its position.
/// Position 0 is the member that was the leader when [`Target::open`] was called.
#[derive(Debug)]
pub struct Target {
    pub label: &'static str,
    pub connections: Vec<Connection>,
    /// Shared with the tasks that read watch streams.
    pub ids: Arc<Mutex<Ids>>,
}

impl Target {
    pub async fn open(cluster: &Cluster) -> Result<Self> {
        let mut members = Vec::new();
        for (at, peer) in cluster.members.iter().enumerate() {
            let connection = cluster.connect(at).await?;
            let status = connection
                .maintenance
                .clone()
                .status(pb::StatusRequest {})
                .await;
            let status = status.context("status")?.into_inner();
            let header = status.header.unwrap_or_default();
            let is_follower = header.member_id != status.leader;
            members.push((is_follower, header, peer, connection));
        }
        // Put the leader first. The sort is stable, so the followers keep the order of their names.
        members.sort_by_key(|member| member.0);
        let mut connections = Vec::new();
        let mut ids = Ids::default();
        for (at, (_, header, peer, connection)) in members.into_iter().enumerate() {
            ids.cluster = header.cluster_id;
            ids.members.push((header.member_id, peer.name.clone()));
            ids.urls.push((peer.peer_url(), format!("peer-url-{at}")));
            ids.urls
                .push((peer.client_url(), format!("client-url-{at}")));
            connections.push(connection);
        }
        Ok(Self {
            label: cluster.label,
            connections,
            ids: Arc::new(Mutex::new(ids)),
        })
    }

    pub fn at(&self, member: usize) -> &Connection {
        &self.connections[member % self.connections.len()]
    }

    /// Waits until `member` has applied everything acknowledged before this call.
    pub async fn barrier(&self, member: usize) {
        let request = pb::RangeRequest {
            key: "barrier".into(),
            ..Default::default()
        };
        // An error can be ignored: if this read fails, the caller's next request fails too.
        let _ = self.at(member).kv.clone().range(request).await;
    }
}
