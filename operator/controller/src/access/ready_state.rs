//! The content of the condition `Ready` of a user, a role or a store.

use super::reason;
use crate::reconciler::sessions::{HIBERNATED, SessionError};

/// The reason and message of the condition `Ready`.
#[derive(Debug)]
pub struct ReadyState {
    pub reason: &'static str,
    pub message: String,
}

impl ReadyState {
    pub fn new(reason: &'static str, message: impl Into<String>) -> ReadyState {
        ReadyState {
            reason,
            message: message.into(),
        }
    }

    pub fn is_reconciled(&self) -> bool {
        self.reason == reason::RECONCILED
    }

    /// Whether the condition `Ready` is `True`.
    pub fn is_ready(&self) -> bool {
        self.is_reconciled() || self.reason == HIBERNATED
    }
}

impl From<SessionError> for ReadyState {
    fn from(error: SessionError) -> ReadyState {
        ReadyState::new(error.reason, error.message)
    }
}
