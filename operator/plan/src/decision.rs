//! What a rule returns: a step, or the decision to wait. A rule returns `None` if it has nothing to
//! do; then the next rule is asked.

use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::status::Phase;

use crate::step::Step;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Decision {
    pub step: Option<Step>,
    /// What the operator is doing, for the status. Without it, the status says nothing about the step.
    pub activity: Option<Activity>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Activity {
    pub phase: Phase,
    pub reason: Reason,
    pub message: String,
    /// The operator cannot continue until a person does something.
    pub stalled: bool,
}

pub(crate) fn activity(phase: Phase, reason: Reason, message: impl Into<String>) -> Activity {
    Activity {
        phase,
        reason,
        message: message.into(),
        stalled: false,
    }
}

impl Activity {
    pub fn stalled(mut self, reason: Reason) -> Activity {
        self.stalled = true;
        self.reason = reason;
        self
    }

    pub fn with(self, step: Step) -> Option<Decision> {
        Some(Decision {
            step: Some(step),
            activity: Some(self),
        })
    }

    pub fn wait(self) -> Option<Decision> {
        Some(Decision {
            step: None,
            activity: Some(self),
        })
    }
}

/// A step that does not appear in the status, because it is only a small part of a change.
pub(crate) fn step_without_status(step: Step) -> Option<Decision> {
    Some(Decision {
        step: Some(step),
        activity: None,
    })
}
