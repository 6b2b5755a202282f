//! The first start after a restore. The member must not take the place of one that the others remember.

use std::time::Duration;

use tokio::time::sleep;

use super::{Bootstrap, ROUND_PAUSE, ROUNDS_PER_LOG};
use crate::handler::serve::{PeerServer, Stranger, claimed_by};
use crate::member_lists::list_members;
use crate::peer::first_data::ADVICE;
use crate::types::Peer;

/// Members try to connect several times in this time.
pub const FIRST_SILENCE: Duration = Duration::from_secs(1);

impl Bootstrap {
    /// Returns once a member that was just restored may take part: a majority responds, and none of them has known it
    /// before. Otherwise it has forgotten its votes and entries, like a member without data. The marks do not show that
    /// if the cluster has none, or began with the same backup.
    pub async fn confirm_restore(&self, server: &PeerServer) {
        let members = list_members(&self.bootstrap_state.applied_state).into_iter();
        let members = Vec::from_iter(members.map(|member| {
            let peer = Peer {
                name: member.name,
                peer_urls: member.peer_urls,
                joining: false,
                lasting: false,
            };
            (member.id, peer)
        }));
        if members.len() == 1 {
            return self.wait_for_silence(server, FIRST_SILENCE).await;
        }
        for round in (0..ROUNDS_PER_LOG).cycle() {
            let responses = self.probe(&members).await;
            let witness = responses.iter().find(|response| response.bootstrapped);
            match witness {
                None if responses.len() >= members.len() / 2 && !self.has_older_member() => return,
                _ if round > 0 => {}
                None => tracing::info!("waiting for a majority of the restored cluster"),
                Some(witness) => tracing::error!(
                    "this member was restored, but member {:x} was not, so this one stays out while that one runs. {ADVICE}",
                    witness.member
                ),
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    /// The only member of a cluster has nobody to ask, but its old cluster keeps connecting to it.
    pub async fn wait_for_silence(&self, server: &PeerServer, silence: Duration) {
        let take_stranger = || server.last_stranger.lock().take();
        sleep(self.peers.pace().stretch(silence)).await;
        while let Some(stranger) = take_stranger() {
            let stranger = match stranger {
                Stranger::Mainstay { member } => format!("member {member}"),
                Stranger::Etcd => "an etcd that connects to it".to_owned(),
            };
            tracing::error!("{}", claimed_by(&stranger));
            sleep(ROUND_PAUSE * ROUNDS_PER_LOG).await;
        }
    }
}
