//! The connections to the other members: one control connection each, shared by elections,
//! heartbeats, read index and forwarded requests.

use std::collections::HashMap;
use std::sync::Arc;

use mainstay_ids::{ClusterId, MemberId};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use crate::peer::client::PeerClient;
use crate::peer::dial::{Target, Urls};
use crate::peer::handshake::Dialler;
use crate::peer::links::Link;
use crate::peer::pace::Pace;
use crate::peer::reachability::{OtherClusters, Reachability};
use crate::peer::spare::Spare;
use crate::peer::{SharedTraffic, Traffic};
use crate::process::removal::Removal;
use crate::types::Peer;

pub struct Peers {
    dialler: Dialler,
    other_clusters: OtherClusters,
    cluster: ClusterId,
    own_id: MemberId,
    removal: Removal,
    runtime: Handle,
    clients: Mutex<HashMap<MemberId, PeerClient>>,
    /// The link to each member. An entry stays when the member's client is removed from `clients`.
    /// The reason is that openraft may still use the old client, which records its acks in that entry. The
    /// entries of removed members do no harm, because ids are never reused.
    links: Mutex<HashMap<MemberId, Arc<Link>>>,
}

impl Peers {
    /// All connections will run on the runtime of the caller.
    pub fn new(dialler: Dialler, cluster: ClusterId, own_id: MemberId, removal: Removal) -> Peers {
        Peers {
            dialler,
            other_clusters: OtherClusters::default(),
            cluster,
            own_id,
            removal,
            runtime: Handle::current(),
            clients: Mutex::new(HashMap::new()),
            links: Mutex::new(HashMap::new()),
        }
    }

    /// Returns the client of a member and sets the URLs that it connects to.
    pub fn client(&self, id: MemberId, node: &Peer) -> PeerClient {
        let mut clients = self.clients.lock();
        if let Some(client) = clients.get(&id) {
            client.target().urls.set(&node.peer_urls);
            return client.clone();
        }
        let urls = Urls::default();
        urls.set(&node.peer_urls);
        let target = Target {
            dialler: self.dialler.clone(),
            cluster: self.cluster,
            from: self.own_id,
            to: id,
            urls,
            removal: self.removal.clone(),
            reachability: Reachability::new(self.other_clusters.clone()),
            spare: Spare::default(),
        };
        let traffic = SharedTraffic::new(Traffic {
            link: self.link(id),
            ..Traffic::default()
        });
        let client = PeerClient::new(target, traffic, self.runtime.clone());
        clients.insert(id, client.clone());
        client
    }

    /// The client of a member that this one knows. `id` may be any number.
    pub fn existing(&self, id: MemberId) -> Option<PeerClient> {
        self.clients.lock().get(&id).cloned()
    }

    pub fn ids(&self) -> Vec<MemberId> {
        self.clients.lock().keys().copied().collect()
    }

    pub fn dialler(&self) -> &Dialler {
        &self.dialler
    }

    pub fn pace(&self) -> Pace {
        self.dialler.pace
    }

    /// Whether a member of another cluster answers at the URL of one of our members.
    pub fn reaches_other_cluster(&self) -> bool {
        self.other_clusters.any()
    }

    /// Updates the addresses of the members and drops the clients of removed ones.
    pub fn update(&self, members: &[(MemberId, Peer)]) {
        // `members` does not contain this member.
        self.other_clusters.set_member_count(members.len() + 1);
        for (id, node) in members {
            self.client(*id, node);
        }
        let mut clients = self.clients.lock();
        clients.retain(|id, _| members.iter().any(|(member, _)| member == id));
    }

    /// Call this only with the id of a member, because the entry stays.
    pub fn link(&self, id: MemberId) -> Arc<Link> {
        self.links.lock().entry(id).or_default().clone()
    }

    /// The members that have not answered the last probe of `id`, which may be this member.
    pub fn unreached_by(&self, id: MemberId) -> Vec<MemberId> {
        if id != self.own_id {
            return self.link(id).unreached().unwrap_or_default();
        }
        let mut ids = self.ids();
        ids.retain(|id| self.link(*id).contacts().probe.is_none());
        ids
    }

    /// Records that a request has arrived. `id` may be any number.
    pub fn record_request(&self, id: MemberId) {
        if let Some(link) = self.links.lock().get(&id) {
            link.record_request();
        }
    }

    /// Metrics of each member.
    pub fn metrics(&self) -> Vec<PeerMetrics> {
        let clients = self.clients.lock();
        let mut metrics: Vec<_> = clients
            .iter()
            .map(|(id, client)| PeerMetrics {
                id: *id,
                traffic: client.traffic().clone(),
                is_unreachable: client.target().reachability.is_unreachable(),
                outages: client.target().reachability.outages(),
            })
            .collect();
        metrics.sort_by_key(|peer| peer.id);
        metrics
    }
}

#[derive(Clone, Debug)]
pub struct PeerMetrics {
    pub id: MemberId,
    pub traffic: SharedTraffic,
    /// The last connection attempt failed.
    pub is_unreachable: bool,
    /// How often this peer has become unreachable.
    pub outages: u64,
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use mainstay_transport::Resolver;
    use tokio::time::Instant;

    use super::*;

    fn peer(port: u16) -> Peer {
        Peer {
            name: "other".into(),
            peer_urls: vec![format!("http://127.0.0.1:{port}")],
            joining: false,
            lasting: false,
        }
    }

    #[tokio::test]
    async fn acks_are_kept_when_a_client_is_dropped() {
        let dialler = Dialler::new(
            Resolver::system().unwrap(),
            None,
            std::time::Duration::from_secs(1),
        );
        let peers = Peers::new(dialler, ClusterId(1), MemberId(1), Removal::default());
        let last_ack = |id| peers.link(id).contacts().ack;
        assert_eq!(last_ack(MemberId(2)), None);
        let old_client = peers.client(MemberId(2), &peer(1));
        peers.update(&[]);
        let new_client = peers.client(MemberId(2), &peer(1));

        let early = Instant::now();
        old_client.traffic().link.record_ack(early);
        assert_eq!(
            last_ack(MemberId(2)),
            Some(early),
            "recorded by the old client"
        );
        let late = early + Duration::from_secs(1);
        new_client.traffic().link.record_ack(late);
        old_client.traffic().link.record_ack(early);
        assert_eq!(
            last_ack(MemberId(2)),
            Some(late),
            "an older response changes nothing"
        );
        assert_eq!(last_ack(MemberId(3)), None);
    }
}
