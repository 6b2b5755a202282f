//! Keeps a client from repeating a call whose write may take effect.
//!
//! Client libraries send a call again after certain codes and texts, without asking the application
//! (`docs/internals/requests.md#failed-writes-and-retries`). So every write of a call is [tracked](CallWrites::track), and every error of the call passes
//! [`CallWrites::answer`], wherever it has come from.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use futures::FutureExt;
use mainstay_raft::WriteError;
use tonic::{Code, Status};

use crate::error::Error;

/// Some clients repeat a call after these texts, whatever the code is.
const REPEATED_BY_TEXT: [Error; 8] = [
    Error::InvalidAuthToken,
    Error::AuthOldRevision,
    Error::UserEmpty,
    Error::Standby,
    Error::TryAnotherMember,
    Error::TooManyRequests,
    Error::NotLeader,
    Error::NotSupportedForLearner,
];

/// Counts the writes of one call that were applied, or may still be. Clones share the count.
#[derive(Clone, Debug, Default)]
pub struct CallWrites(Arc<AtomicU32>);

impl CallWrites {
    /// The write counts unless it ends with the proof that it was not applied. So it also counts if the call is interrupted.
    pub fn track<T, F>(&self, write: F) -> impl Future<Output = F::Output>
    where
        F: Future<Output = Result<T, WriteError>>,
    {
        self.0.fetch_add(1, Relaxed);
        write.inspect(|result| {
            if let Err(WriteError::NotApplied(_)) = result {
                self.0.fetch_sub(1, Relaxed);
            }
        })
    }

    /// For a call whose writes are applied, and would be taken over by its repetition.
    pub fn allow_repetition(&self) {
        self.0.store(0, Relaxed);
    }

    /// The error that the client gets. After a write it has the code `Unknown`, which neither invites a repetition nor says that
    /// nothing has changed. It keeps etcd's text where it can, because etcd's Go client knows errors by their text.
    pub fn answer(&self, error: Status) -> Status {
        if self.0.load(Relaxed) == 0 {
            return error;
        }
        let text = error.message();
        if text == Error::DeadlineExceeded.text() {
            Status::unknown(Error::Timeout.text())
        } else if REPEATED_BY_TEXT.iter().any(|error| text == error.text()) {
            Error::OutcomeUnknown.into()
        } else if error.code() == Code::Unknown {
            error
        } else {
            Status::unknown(text)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use mainstay_raft::{Doubt, Refusal};

    use super::*;

    fn after(results: impl IntoIterator<Item = Result<(), WriteError>>) -> CallWrites {
        let writes = CallWrites::default();
        for result in results {
            assert!(writes.track(ready(result)).now_or_never().is_some());
        }
        writes
    }

    /// The rules of `docs/internals/requests.md#failed-writes-and-retries`, written a second time.
    fn some_client_repeats(status: &Status) -> bool {
        let texts = "invalid auth token,revision of auth store is old,user name is empty,no address available,\
                     no connection available,too many requests,not capable,etcdserver: not leader,not supported for learner";
        [Code::Unavailable, Code::DeadlineExceeded, Code::Cancelled].contains(&status.code())
            || texts.split(',').any(|text| status.message().contains(text))
    }

    #[test]
    fn no_error_invites_a_repetition_after_a_write_that_may_take_effect() {
        let interrupted = CallWrites::default();
        drop(interrupted.track(pending::<Result<(), WriteError>>()));
        for writes in [
            interrupted,
            after([Ok(())]),
            after([Err(Doubt::Timeout.into())]),
            after([Ok(()), Err(Refusal::NoLeader.into())]),
        ] {
            for error in Error::ALL {
                let answer = writes.answer((*error).into());
                assert!(!some_client_repeats(&answer), "{error}: {answer}");
                assert_eq!(answer.code(), Code::Unknown, "{error}");
            }
            let timeout = writes.answer(Error::DeadlineExceeded.into());
            assert_eq!(timeout.message(), "etcdserver: request timed out");
        }
    }

    #[test]
    fn a_call_that_has_changed_nothing_keeps_its_error() {
        let repeatable = after([Ok(())]);
        repeatable.allow_repetition();
        for writes in [
            after([]),
            after([Err(Refusal::NoLeader.into())]),
            repeatable,
        ] {
            for error in Error::ALL {
                let answer = writes.answer((*error).into());
                assert_eq!(
                    (answer.code(), answer.message()),
                    (error.code(), error.text())
                );
            }
        }
    }
}
