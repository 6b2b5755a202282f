//! The leader that this member followed before its restart.
//!
//! A leader may answer lease requests without asking a quorum, so a new leader must not be elected while
//! the old one still answers them. For this reason a member gives no vote while it hears from its leader.
//! After a restart the member does not know when it last heard from the leader. So before the member votes,
//! it asks whether the former leader still leads.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::types::Vote;

pub struct FormerLeader {
    /// `None` if this member followed nobody: it was new, was the leader, or had only voted for a candidate.
    leader: Option<u64>,
    /// After this time the former leader is no longer asked. By then, either raft has heard from that leader
    /// since the restart, or raft's leader lease has ended (see [`FormerLeader::new`]).
    ask_until: Instant,
}

impl FormerLeader {
    /// `vote` is the vote in the log at the start. `leader_lease` is the time for which raft
    /// refuses to vote after it has heard from a leader.
    pub fn new(vote: Option<&Vote>, own_id: u64, leader_lease: Duration) -> FormerLeader {
        let vote_for_leader =
            vote.filter(|vote| vote.committed && vote.leader_id.voted_for != own_id);
        FormerLeader {
            leader: vote_for_leader.map(|vote| vote.leader_id.voted_for),
            ask_until: Instant::now() + leader_lease,
        }
    }

    /// Whether the former leader still leads. `ask` sends this question to the member with the given id.
    /// A leader that is down or has restarted does not confirm that it leads, so restarting a whole cluster
    /// takes no extra time.
    pub async fn still_leads<F: Future<Output = bool>>(&self, ask: impl FnOnce(u64) -> F) -> bool {
        match self.leader {
            Some(leader) if Instant::now() < self.ask_until => {
                timeout_at(self.ask_until, ask(leader)).await == Ok(true)
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    const LEASE: Duration = Duration::from_millis(500);

    fn vote(member: u64, committed: bool) -> Vote {
        match committed {
            true => Vote::new_committed(3, member),
            false => Vote::new(3, member),
        }
    }

    #[tokio::test]
    async fn the_former_leader_is_treated_as_leading_only_while_it_confirms_that_it_leads() {
        let vote_for_leader = vote(2, true);
        let former = FormerLeader::new(Some(&vote_for_leader), 1, LEASE);
        assert!(former.still_leads(|leader| ready(leader == 2)).await);
        assert!(
            !former.still_leads(|_| ready(false)).await,
            "a restarted leader was treated as still leading"
        );
        assert!(
            !former.still_leads(|_| pending()).await,
            "an unreachable leader was treated as still leading"
        );
        assert!(Instant::now() >= former.ask_until);
        assert!(
            !former.still_leads(|_| ready(true)).await,
            "a leader was treated as still leading after the end of its lease"
        );
    }

    #[tokio::test]
    async fn a_member_without_a_former_leader_asks_nobody() {
        for saved_vote in [None, Some(vote(1, true)), Some(vote(2, false))] {
            let former = FormerLeader::new(saved_vote.as_ref(), 1, LEASE);
            assert!(!former.still_leads(|_| ready(true)).await, "{saved_vote:?}");
        }
    }
}
