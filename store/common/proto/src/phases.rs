//! The phases of a store in a migration, and the steps between them. Commands compute each new state here, and members
//! refuse any other change of the phase.

use crate::admin::StandbyState;
use crate::admin::standby_state::Phase::{self, Closed, Complete, Following, Serving, Switching};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The standby learns its source, or a closed store its successor.
    Follow { source: u64 },
    /// A switch begins, or takes over from an earlier one. It may raise this fence afterwards.
    Claim { fence: u64, endpoints: u64 },
    /// The standby has all that its fenced source had.
    Finish,
    /// The source serves no more.
    Open,
    /// The other copy may have later writes. Without the number of the fence, no command takes that copy for an old one.
    OpenAlone,
    /// No running command can continue with the state that it has read.
    Hold,
    /// The switch is over, and the standby stays closed.
    Release,
    /// The fence of a source. `migrate back` uses the number 0.
    Close { fence: u64 },
    /// Lifts that fence.
    Reopen,
}

impl Step {
    const KINDS: [Step; 9] = [
        Step::Follow { source: 0 },
        Step::Claim {
            fence: 0,
            endpoints: 0,
        },
        Step::Finish,
        Step::Open,
        Step::OpenAlone,
        Step::Hold,
        Step::Release,
        Step::Close { fence: 0 },
        Step::Reopen,
    ];
}

impl StandbyState {
    /// The state after a step, with this new version. `None` if the phase does not allow the step.
    pub fn after(self, step: Step, version: u64) -> Option<StandbyState> {
        let blank = StandbyState::default();
        let (phase, rest) = match (self.phase(), step) {
            (Following, Step::Follow { source }) => (Following, StandbyState { source, ..self }),
            (Closed, Step::Follow { source }) => (Following, StandbyState { source, ..blank }),
            (Following | Switching | Complete, Step::Claim { fence, endpoints }) => (
                Switching,
                StandbyState {
                    fence,
                    endpoints,
                    ..self
                },
            ),
            (Switching, Step::Finish) => (Complete, self),
            (Complete, Step::Open) => (Serving, self),
            (Following | Switching | Complete | Closed, Step::OpenAlone) => (Serving, blank),
            (Switching | Complete, Step::Hold) => (Switching, self),
            (phase @ (Following | Serving), Step::Hold) => (phase, self),
            (Following | Switching | Complete | Closed, Step::Release) => (Following, self),
            (Serving | Closed, Step::Close { fence }) => (Closed, StandbyState { fence, ..blank }),
            (Closed, Step::Reopen) => (Serving, blank),
            _ => return None,
        };
        Some(StandbyState {
            phase: phase.into(),
            version,
            ..rest
        })
    }

    pub fn can_enter(self, phase: Phase) -> bool {
        let mut next = Step::KINDS
            .into_iter()
            .filter_map(|step| self.after(step, 0));
        next.any(|state| state.phase() == phase)
    }
}
