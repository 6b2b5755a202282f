//! A frame to the leader that gets no response unless it is refused.
//!
//! The response to a forward frees a permit, which limits the frames that wait at the leader. A follower with few writes needs
//! no such limit, so it may send one frame without a permit. It sends the next one of this kind when it has applied a command of
//! the last one. Until then its frames take permits. So a frame that never arrives delays no other write.

use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::proposal_state::ProposalState;
use crate::leadership::KnownLeader;
use crate::peer::client::LONG_WAIT;

pub(super) struct LoneForward {
    pub leader: KnownLeader,
    pub sent_at: Instant,
    pub commands: Vec<ProposalState>,
    /// Ends with a refusal, or with the connection.
    pub refusal: AbortOnDropHandle<()>,
}

impl LoneForward {
    /// True if the frame may still wait at this leader.
    ///
    /// Otherwise nobody needs its refusal: the commands of an earlier term are proposed again when a later term is applied.
    pub fn may_wait_at(&self, leader: KnownLeader) -> bool {
        self.leader == leader
            && !self.refusal.is_finished()
            && !self.commands.iter().any(ProposalState::is_applied)
            && self.sent_at.elapsed() < LONG_WAIT
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use mainstay_ids::MemberId;

    use super::*;

    const LEADER: KnownLeader = KnownLeader {
        id: MemberId(1),
        term: 7,
    };

    fn sent() -> LoneForward {
        LoneForward {
            leader: LEADER,
            sent_at: Instant::now(),
            commands: Vec::from(["a", "b"].map(|put| ProposalState::new(put.into()))),
            refusal: AbortOnDropHandle::new(tokio::spawn(pending())),
        }
    }

    #[tokio::test]
    async fn only_an_applied_command_proves_that_the_leader_has_taken_the_frame() {
        let forward = sent();
        for command in &forward.commands {
            command.withdraw();
        }
        assert!(
            forward.may_wait_at(LEADER),
            "callers that leave must not open the way for more frames"
        );
        forward.commands[1].record_applied();
        assert!(!forward.may_wait_at(LEADER));
    }

    #[tokio::test(start_paused = true)]
    async fn a_frame_that_never_arrives_ends_with_its_term_its_connection_or_its_time() {
        let (forward, mut lost) = (sent(), sent());
        assert!(!forward.may_wait_at(KnownLeader { term: 8, ..LEADER }));
        lost.refusal = AbortOnDropHandle::new(tokio::spawn(async {}));
        (&mut lost.refusal).await.unwrap();
        assert!(!lost.may_wait_at(LEADER));
        assert!(forward.may_wait_at(LEADER));
        tokio::time::advance(LONG_WAIT).await;
        assert!(!forward.may_wait_at(LEADER));
    }
}
