//! A member that hears from no leader asks the others for their member list. Its own may lack the leader: the member is
//! new, or it has missed a change. If that leader cannot connect, it needs a spare connection to send the missing entries.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use mainstay_apply::AppliedState;
use mainstay_ids::{ClusterId, MemberId};
use mainstay_proto::peer;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::identity::Identity;
use crate::leadership::Leadership;
use crate::member_lists::Members;
use crate::peer::handshake::fetch_members;
use crate::peer::peers::Peers;
use crate::types::Peer;

const INTERVAL: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

pub struct NewerList {
    pub identity: Identity,
    /// Those of `--initial-cluster`. They are used until the log names this member.
    pub initial_urls: Vec<String>,
    pub members: Arc<Members>,
    pub applied_state: AppliedState,
    pub fetched: Mutex<peer::MembersResponse>,
}

impl NewerList {
    /// The other members, from the newest list. `None` while the cluster is being formed.
    pub fn others(&self) -> Option<Vec<(MemberId, Peer)>> {
        let fetched = self.fetched.lock();
        if fetched.applied_index <= self.own_index() {
            return self.members.is_known().then(|| self.members.others());
        }
        let rows = fetched.members.iter();
        let others = rows
            .filter(|row| MemberId(row.id) != self.identity.member)
            .map(|row| {
                let peer = Peer {
                    name: row.name.clone(),
                    peer_urls: row.peer_urls.clone(),
                    joining: false,
                    lasting: false,
                };
                (MemberId(row.id), peer)
            });
        Some(others.collect())
    }

    /// Runs until the member stops.
    pub async fn run(self: Arc<Self>, leadership: Arc<Leadership>, peers: Arc<Peers>) {
        loop {
            sleep(INTERVAL).await;
            for url in self.urls() {
                if leadership.leader().is_some() {
                    break;
                }
                let limit = peers.pace().stretch(REQUEST_TIMEOUT);
                match timeout(limit, fetch_members(peers.dialler(), &url)).await {
                    Ok(Ok(list)) => self.keep_if_newer(list, &peers),
                    failure => tracing::debug!(url, ?failure, "cannot fetch the member list"),
                }
            }
        }
    }

    fn own_index(&self) -> u64 {
        self.applied_state.applied_index().max(self.members.index())
    }

    fn urls(&self) -> BTreeSet<String> {
        let others = self.others().into_iter().flatten();
        let mut urls: BTreeSet<String> = others.flat_map(|(_, peer)| peer.peer_urls).collect();
        if self.members.peer(self.identity.member).is_none() {
            urls.extend(self.initial_urls.iter().cloned());
        }
        urls
    }

    fn keep_if_newer(&self, list: peer::MembersResponse, peers: &Peers) {
        let Identity { member, cluster } = self.identity;
        let mut fetched = self.fetched.lock();
        if ClusterId(list.cluster) == cluster
            && list.applied_index > fetched.applied_index
            && list.members.iter().any(|row| MemberId(row.id) == member)
            && peers
                .dialler()
                .first_data
                .fits(list.first_data)
                .is_ok_and(|fits| fits)
        {
            *fetched = list;
        }
    }
}
