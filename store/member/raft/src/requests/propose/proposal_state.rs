//! The state of one attempt to get a command into the log. It decides what is known of an attempt that has no reply.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::requests::write_error::Doubt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Certainly not appended anywhere.
    Queued,
    /// Appended in this term, or not at all.
    Bound(u64),
    /// Raft has failed. The command may or may not be in the log.
    Unknown,
}

/// Why an attempt has ended.
#[derive(Debug, PartialEq)]
pub(super) enum End {
    /// No leader has the command, and none will get it.
    NotSent,
    /// Unless the waiter has its reply or was closed, no member will ever apply it.
    TermIsOver,
    Unknown(Doubt),
}

/// Shared by the client thread that waits for the request and the consensus thread that sends it.
#[derive(Clone)]
pub(super) struct ProposalState(Arc<Mutex<State>>);

struct State {
    stage: Stage,
    /// `None` once it is withdrawn. No queue has a copy, so nobody can send it then, and its memory is free.
    command: Option<Bytes>,
    is_applied: bool,
}

impl ProposalState {
    pub fn new(command: Bytes) -> ProposalState {
        ProposalState(Arc::new(Mutex::new(State {
            stage: Stage::Queued,
            command: Some(command),
            is_applied: false,
        })))
    }

    /// The size of the command. `None` if it is withdrawn.
    pub fn bytes(&self) -> Option<usize> {
        self.0.lock().command.as_ref().map(Bytes::len)
    }

    /// Returns the command unless it is withdrawn. The caller must pass it on without a wait.
    pub fn send(&self, next: Stage) -> Option<Bytes> {
        let mut state = self.0.lock();
        let command = state.command.clone()?;
        state.stage = next;
        Some(command)
    }

    /// For a command that was [sent](Self::send).
    pub fn advance(&self, next: Stage) {
        self.0.lock().stage = next;
    }

    /// Call this when the waiter has its reply.
    pub fn record_applied(&self) {
        self.0.lock().is_applied = true;
    }

    pub fn is_applied(&self) -> bool {
        self.0.lock().is_applied
    }

    /// Ends an attempt that cannot succeed any more. The check and the withdrawal are one step, so that
    /// [`End::NotSent`] stays true.
    pub fn give_up(&self, answered_term: u64, is_late: bool) -> Option<End> {
        let mut state = self.0.lock();
        let end = match state.stage {
            Stage::Queued if is_late || state.command.is_none() => End::NotSent,
            // Terms never decrease in the log.
            Stage::Bound(term) if answered_term > term => End::TermIsOver,
            Stage::Unknown => End::Unknown(Doubt::LeaderLost),
            _ if is_late => End::Unknown(Doubt::Timeout),
            _ => return None,
        };
        state.command = None;
        Some(end)
    }

    /// From now on the command is not sent. Returns the stage that it has reached.
    pub fn withdraw(&self) -> Stage {
        let mut state = self.0.lock();
        state.command = None;
        state.stage
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_command_that_was_not_sent_or_whose_term_is_over_has_a_known_outcome() {
        let (timeout, leader_lost) = (Doubt::Timeout, Doubt::LeaderLost);
        for (stage, term, is_late, expected) in [
            (Stage::Queued, 9, false, None),
            (Stage::Queued, 9, true, Some(End::NotSent)),
            (Stage::Bound(7), 7, false, None),
            (Stage::Bound(7), 7, true, Some(End::Unknown(timeout))),
            (Stage::Bound(7), 8, false, Some(End::TermIsOver)),
            (Stage::Unknown, 0, false, Some(End::Unknown(leader_lost))),
        ] {
            let state = ProposalState::new("put".into());
            state.advance(stage);
            assert_eq!(state.give_up(term, is_late), expected, "{stage:?}");
            assert_eq!(
                state.send(Stage::Bound(term)).is_some(),
                expected.is_none(),
                "an attempt that has ended is never sent"
            );
        }
    }

    #[test]
    fn a_withdrawn_command_is_freed_and_not_sent_again_after_a_refusal() {
        let command = Bytes::from(vec![0; 100]);
        let state = ProposalState::new(command.clone());
        assert!(state.send(Stage::Bound(7)).is_some());
        assert_eq!(state.withdraw(), Stage::Bound(7));
        assert!(command.is_unique());
        assert_eq!(state.give_up(7, false), None, "it may still be applied");
        state.advance(Stage::Queued);
        assert_eq!(state.send(Stage::Bound(7)), None);
        assert_eq!(state.give_up(7, false), Some(End::NotSent));
    }
}
