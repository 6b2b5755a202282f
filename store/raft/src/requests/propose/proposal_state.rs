//! The state of a request that is waiting for its result.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{AcqRel, Acquire};

use super::ProposeError;

// The values of a `ProposalState`. A request that was appended has the value `TERM_BASE + term`.
const QUEUED: u64 = 0;
const SENDING: u64 = 1;
/// Raft has failed, or has not reported the result. The request may or may not be in the log.
const LOST: u64 = 2;
const TERM_BASE: u64 = 3;
/// Nobody waits for the request any more. No other state follows this one: a request that is
/// cancelled while it is being sent must not return to the queue. Otherwise it would be sent again,
/// perhaps hours later when there is a leader.
const CANCELLED: u64 = u64::MAX;

/// Shared by the client thread that waits for the request and the consensus thread that sends it.
#[derive(Clone, Default)]
pub(super) struct ProposalState(Arc<AtomicU64>);

impl ProposalState {
    /// Marks the request as being sent. Returns false if it was cancelled.
    pub fn start_sending(&self) -> bool {
        self.advance(SENDING)
    }

    /// Marks the request as queued: it was certainly not appended anywhere. Returns false if it was
    /// cancelled.
    pub fn return_to_queue(&self) -> bool {
        self.advance(QUEUED)
    }

    pub fn set_term(&self, term: u64) {
        self.advance(term.saturating_add(TERM_BASE));
    }

    pub fn set_lost(&self) {
        self.advance(LOST);
    }

    pub fn cancel(&self) {
        self.advance(CANCELLED);
    }

    /// If the request cannot succeed any more, cancels it and returns the error. `is_late` is true if
    /// the deadline has passed. The check and the cancellation are one atomic step, because `NoLeader`
    /// promises that the request is never sent.
    pub fn give_up(&self, applied_term: u64, is_late: bool) -> Option<ProposeError> {
        let error = |state| error_for_state(state, applied_term, is_late);
        let cancel = |state| error(state).map(|_| CANCELLED);
        error(self.0.fetch_update(AcqRel, Acquire, cancel).ok()?)
    }

    /// Cancels the request and returns the error, unless the request is still in the queue.
    pub fn give_up_if_sent(&self) -> Option<ProposeError> {
        let cancel = |state| (state != QUEUED).then_some(CANCELLED);
        let was_sent = self.0.fetch_update(AcqRel, Acquire, cancel).is_ok();
        was_sent.then_some(ProposeError::Timeout)
    }

    /// Returns false if the request was cancelled.
    fn advance(&self, next: u64) -> bool {
        let advance = |state| (state != CANCELLED).then_some(next);
        self.0.fetch_update(AcqRel, Acquire, advance).is_ok()
    }
}

fn error_for_state(state: u64, applied_term: u64, is_late: bool) -> Option<ProposeError> {
    match state {
        QUEUED => is_late.then_some(ProposeError::NoLeader),
        LOST => Some(ProposeError::TimeoutLeaderFail),
        // Terms never decrease in the log. Once an entry has been applied, a command of an earlier
        // term has either been applied or never will be.
        term if term >= TERM_BASE && applied_term > term - TERM_BASE => {
            Some(ProposeError::TimeoutLeaderFail)
        }
        _ => is_late.then_some(ProposeError::Timeout),
    }
}

#[cfg(test)]
mod tests {
    use shuttle::thread;

    use super::*;

    fn sent_in(term: u64) -> ProposalState {
        let state = ProposalState::default();
        assert!(state.start_sending());
        state.set_term(term);
        state
    }

    #[test]
    fn a_request_in_the_queue_fails_only_at_its_deadline() {
        let state = ProposalState::default();
        assert!(state.give_up(9, false).is_none());
        let error = state.give_up(9, true);
        assert!(matches!(error, Some(ProposeError::NoLeader)));
    }

    #[test]
    fn an_appended_request_fails_once_a_later_term_is_applied() {
        let state = sent_in(7);
        assert!(state.give_up(6, false).is_none());
        assert!(state.give_up(7, false).is_none());
        let error = state.give_up(8, false);
        assert!(matches!(error, Some(ProposeError::TimeoutLeaderFail)));
        let error = sent_in(7).give_up(7, true);
        assert!(matches!(error, Some(ProposeError::Timeout)));
    }

    #[test]
    fn a_request_that_is_being_sent_fails_only_at_its_deadline_or_when_lost() {
        let (late, lost) = (ProposalState::default(), ProposalState::default());
        assert!(late.start_sending() && lost.start_sending());
        assert!(late.give_up(u64::MAX, false).is_none());
        let error = late.give_up(u64::MAX, true);
        assert!(matches!(error, Some(ProposeError::Timeout)));
        lost.set_lost();
        let error = lost.give_up(0, false);
        assert!(matches!(error, Some(ProposeError::TimeoutLeaderFail)));
    }

    #[test]
    fn a_request_cancelled_while_it_was_sent_is_not_queued_again() {
        let state = ProposalState::default();
        assert!(state.start_sending());
        state.cancel();
        assert!(!state.return_to_queue());
        assert!(!state.start_sending());
    }

    /// Each method is one atomic step, so it is enough to switch threads between the calls.
    #[test]
    fn a_request_that_failed_without_a_leader_is_never_sent() {
        let scenario = || {
            let state = ProposalState::default();
            let shared_state = state.clone();
            let consensus = thread::spawn(move || shared_state.start_sending());
            thread::yield_now();
            let error = state.give_up(0, true);
            thread::yield_now();
            state.cancel();
            let is_sent = consensus.join().expect("the thread has finished");
            assert_eq!(matches!(error, Some(ProposeError::NoLeader)), !is_sent);
        };
        shuttle::check_dfs(scenario, None);
    }
}
