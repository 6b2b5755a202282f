//! Asks the other members which versions they know.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use mainstay_ids::MemberId;
use mainstay_proto::peer;

use super::Node;
use crate::member_lists::Members;
use crate::membership::versions::{ClusterVersions, Versions};
use crate::peer::frame::MessageKind;
use crate::types::Peer;

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

impl Node {
    /// Asks every voter and learner for its versions. Takes up to a second if one does not respond.
    pub async fn ask_versions(&self) -> ClusterVersions {
        let own_id = self.member_id();
        let request = &peer::ProbeRequest {
            member: own_id.0,
            ..Default::default()
        };
        let responses = self
            .other_members()
            .into_iter()
            .map(|(id, node)| async move {
                let client = self.0.peers.client(id, &node);
                let response = client
                    .call(MessageKind::Probe, request, PROBE_TIMEOUT)
                    .await;
                let versions = response.map(|response: peer::ProbeResponse| response.versions);
                (id, versions.ok().flatten().map(Versions::decode))
            });
        let mut versions = BTreeMap::from_iter(join_all(responses).await);
        versions.insert(own_id, Some(Versions::OWN));
        // A member may have been added in the meantime.
        for id in self.other_members().into_keys() {
            versions.entry(id).or_default();
        }
        ClusterVersions(versions)
    }

    /// The members in the log and the applied ones: a change that is not committed may be undone.
    fn other_members(&self) -> BTreeMap<MemberId, Peer> {
        let applied = self.members().into_iter().map(|member| {
            let peer = Peer {
                name: member.name,
                peer_urls: member.peer_urls,
                joining: false,
                lasting: false,
            };
            (member.id, peer)
        });
        let in_log = Members::new(self.member_id(), &self.0.raft).others();
        let all = applied.chain(in_log);
        all.filter(|(id, _)| *id != self.member_id()).collect()
    }
}
