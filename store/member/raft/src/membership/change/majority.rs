//! After a change of the voters, those that can vote now must be a majority.
//!
//! Raft uses the new voters as soon as the entry is appended. If too few of them store it, the entry is never committed, and no
//! further change can undo it. A heartbeat does not show a hung disk, so the leader first lets them store a trial entry.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use mainstay_ids::MemberId;
use mainstay_mvcc::DEFAULT_STORE;
use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::AlarmRequest;
use tokio::time::{Instant, sleep};

use super::{MembershipChanger, RETRY_PAUSE};
use crate::leadership::quorum_of_each;
use crate::types::Membership;

/// The future voters may need this much longer for the trial entry than twice the time of the present ones.
const EXTRA_TIME: Duration = Duration::from_millis(1500);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Majority {
    Kept,
    Lacking,
    /// This member has stopped leading, or raft has refused the trial entry.
    Unproved,
}

impl MembershipChanger {
    pub(super) async fn majority_after(
        &self,
        term: u64,
        before: &Membership,
        after: &Membership,
    ) -> Majority {
        let own_id = self.members.own_id();
        let answers = |id: MemberId| id == own_id || self.connectivity.is_reachable(id);
        let voters: BTreeSet<MemberId> = after.voter_ids().collect();
        let gains_voter = voters
            .iter()
            .any(|id| before.voter_ids().all(|old| old != *id));
        let loses_vote = before
            .voter_ids()
            .any(|id| !voters.contains(&id) && answers(id));
        if !gains_voter && !loses_vote {
            return Majority::Kept;
        }
        let (_, last_index) = self.progress(own_id);
        let has_stored = |id: MemberId| self.progress(id).0 > last_index;
        let mut trial_ends = pin!(async {
            let began = Instant::now();
            // A request for the list of alarms changes nothing, in every release.
            let trial = (DEFAULT_STORE, Body::Alarm(AlarmRequest::default()));
            self.proposer.propose_as_leader(term, vec![trial]).await;
            if self.applied_state.applied_index() <= last_index {
                return Majority::Unproved;
            }
            sleep(began.elapsed() + self.peers.pace().stretch(EXTRA_TIME)).await;
            Majority::Lacking
        });
        while self.leadership.leading_term() == Some(term) {
            if quorum_of_each(after.get_joint_config(), has_stored) {
                return Majority::Kept;
            }
            if !quorum_of_each(after.get_joint_config(), answers) {
                return Majority::Lacking;
            }
            tokio::select! {
                majority = &mut trial_ends => return majority,
                () = sleep(RETRY_PAUSE) => {}
            }
        }
        Majority::Unproved
    }
}
