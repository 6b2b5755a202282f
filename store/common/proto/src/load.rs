//! Sums for the call `Top`.

use crate::admin::Load;

/// A call costs about as much as sending this many bytes.
const CALL_BYTES: u64 = 4096;

impl Load {
    /// Orders rows by what they cost.
    pub fn weight(&self) -> u64 {
        let of_calls = self
            .calls
            .saturating_add(self.streams)
            .saturating_mul(CALL_BYTES);
        of_calls
            .saturating_add(self.sent_bytes)
            .saturating_add(self.received_bytes)
    }
}

impl std::ops::AddAssign for Load {
    fn add_assign(&mut self, other: Load) {
        for (sum, more) in [
            (&mut self.calls, other.calls),
            (&mut self.errors, other.errors),
            (&mut self.received_bytes, other.received_bytes),
            (&mut self.sent_bytes, other.sent_bytes),
            (&mut self.microseconds, other.microseconds),
            (&mut self.streams, other.streams),
        ] {
            *sum = sum.saturating_add(more);
        }
    }
}
