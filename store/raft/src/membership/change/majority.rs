//! After a change of the voters, those that can vote now must be a majority.
//!
//! Raft uses the new voters as soon as the entry is appended. If too few of them respond, the entry is never committed, and no
//! further change can undo it. An earlier contact proves nothing, so the leader waits for new responses.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::{MembershipChanger, RETRY_PAUSE};
use crate::leadership::quorum_of_each;
use crate::types::Membership;

/// The time in which the voters must respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(1500);

impl MembershipChanger {
    /// A voter counts if it accepts a further append or heartbeat, and has stored all entries that exist now.
    pub(super) async fn keeps_majority(&self, before: &Membership, after: &Membership) -> bool {
        if before.get_joint_config() == after.get_joint_config() {
            return true;
        }
        let (own_id, began) = (self.members.own_id(), Instant::now());
        let (_, last_index) = self.progress(own_id);
        let can_vote = |id: u64| {
            let has_responded = self.peers.link(id).contacts().ack >= Some(began);
            id == own_id || (has_responded && self.progress(id).0 >= last_index)
        };
        let majority = async {
            while !quorum_of_each(after.get_joint_config(), can_vote) {
                sleep(RETRY_PAUSE).await;
            }
        };
        let limit = self.peers.pace().stretch(RESPONSE_TIMEOUT);
        timeout(limit, majority).await.is_ok()
    }
}
