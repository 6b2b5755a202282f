//! The state of one attempt to get a request into the log.

use std::sync::Arc;

use parking_lot::Mutex;

use super::ProposeError;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Stage {
    /// Certainly not appended anywhere.
    #[default]
    Queued,
    Sending,
    /// Appended in this term, or not at all.
    Bound(u64),
    /// Sent to the leader of this term. It is of an earlier release, and could append it in a later one.
    Unbound(u64),
    /// Raft has failed. The request may or may not be in the log.
    Unknown,
    /// Nobody waits any more. No other stage follows: otherwise the request could be sent hours later, when there is a leader.
    Cancelled,
}

/// Why an attempt has ended.
#[derive(Debug)]
pub(super) enum End {
    /// Unless the waiter has its reply or was closed, no member will ever apply it.
    TermIsOver,
    Failed(ProposeError),
}

/// Shared by the client thread that waits for the request and the consensus thread that sends it.
#[derive(Clone, Default)]
pub(super) struct ProposalState(Arc<Mutex<Stage>>);

impl ProposalState {
    /// Returns false if the request was cancelled.
    pub fn advance(&self, next: Stage) -> bool {
        let mut stage = self.0.lock();
        let is_awaited = *stage != Stage::Cancelled;
        if is_awaited {
            *stage = next;
        }
        is_awaited
    }

    /// For a request that the leader of `term` may have appended.
    pub fn end_sending(&self, term: u64) {
        let mut stage = self.0.lock();
        if *stage == Stage::Sending {
            *stage = Stage::Unbound(term);
        }
    }

    /// Cancels an attempt that cannot succeed any more. That is one step with the check, because `NoLeader` promises that the
    /// request is never sent.
    pub fn give_up(&self, answered_term: u64, is_late: bool) -> Option<End> {
        let mut stage = self.0.lock();
        let end = match *stage {
            // Terms never decrease in the log.
            Stage::Bound(term) if answered_term > term => End::TermIsOver,
            Stage::Unbound(term) if answered_term > term => {
                End::Failed(ProposeError::TimeoutLeaderFail)
            }
            Stage::Unknown => End::Failed(ProposeError::TimeoutLeaderFail),
            _ if !is_late => return None,
            Stage::Queued => End::Failed(ProposeError::NoLeader),
            _ => End::Failed(ProposeError::Timeout),
        };
        *stage = Stage::Cancelled;
        Some(end)
    }

    /// Returns the last stage.
    pub fn cancel(&self) -> Stage {
        std::mem::replace(&mut self.0.lock(), Stage::Cancelled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_that_is_bound_to_a_past_term_may_be_repeated() {
        for (stage, term, is_late, expected) in [
            (Stage::Queued, 9, false, "None"),
            (Stage::Queued, 9, true, "Some(Failed(NoLeader))"),
            (Stage::Sending, 9, false, "None"),
            (Stage::Sending, 9, true, "Some(Failed(Timeout))"),
            (Stage::Bound(7), 7, false, "None"),
            (Stage::Bound(7), 7, true, "Some(Failed(Timeout))"),
            (Stage::Bound(7), 8, false, "Some(TermIsOver)"),
            (Stage::Unbound(7), 7, false, "None"),
            (
                Stage::Unbound(7),
                8,
                false,
                "Some(Failed(TimeoutLeaderFail))",
            ),
            (Stage::Unknown, 0, false, "Some(Failed(TimeoutLeaderFail))"),
        ] {
            let state = ProposalState::default();
            assert!(state.advance(stage));
            let end = state.give_up(term, is_late);
            assert_eq!(format!("{end:?}"), expected, "{stage:?}");
            assert_eq!(
                state.advance(Stage::Sending),
                end.is_none(),
                "an attempt that has ended is never sent"
            );
        }
    }

    #[test]
    fn a_request_cancelled_while_it_was_sent_is_not_queued_again() {
        let state = ProposalState::default();
        assert!(state.advance(Stage::Sending));
        assert_eq!(state.cancel(), Stage::Sending);
        assert!(!state.advance(Stage::Queued));
        assert!(!state.advance(Stage::Sending));
    }
}
