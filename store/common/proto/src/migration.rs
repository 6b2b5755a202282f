//! What the member and `mainstay migrate` share about the service `Migration`.

use bytes::Bytes;
use prost::{DecodeError, Message};

use crate::admin::{ReplayRequest, StandbyState, standby_state::Phase};
use crate::mvccpb::Event;

impl StandbyState {
    /// The state after a restore.
    pub const RESTORED: StandbyState = StandbyState {
        phase: Phase::Following as i32,
        version: 0,
        fence: 0,
        source: 0,
        endpoints: 0,
    };

    pub fn is_standby(&self) -> bool {
        self.phase != Phase::Serving as i32
    }

    /// Whether the other copy may not serve either.
    pub fn is_switching(&self) -> bool {
        matches!(
            self.phase(),
            Phase::Switching | Phase::Complete | Phase::Closed
        )
    }

    /// Whether the store takes the changes of a source.
    pub fn follows(&self) -> bool {
        matches!(
            self.phase(),
            Phase::Following | Phase::Switching | Phase::Complete
        )
    }
}

impl ReplayRequest {
    /// A revision cannot be split, and a record of the log has at most 64 MiB.
    pub const BYTES_MAX: usize = 60 << 20;

    /// Decodes the field `events`. It ends after an error.
    pub fn decode_events(mut events: Bytes) -> impl Iterator<Item = Result<Event, DecodeError>> {
        std::iter::from_fn(move || {
            let next = (!events.is_empty()).then(|| Event::decode_length_delimited(&mut events))?;
            Some(next.inspect_err(|_| events.clear()))
        })
    }
}
