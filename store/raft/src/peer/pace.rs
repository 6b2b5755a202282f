//! The time limits of this crate are constants for the default election timeout. A longer timeout says that the network or
//! the disks are slow, so it stretches them all.

use std::time::Duration;

const DEFAULT_ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub struct Pace(f64);

impl Pace {
    pub fn new(election_timeout: Duration) -> Pace {
        Pace(
            election_timeout
                .div_duration_f64(DEFAULT_ELECTION_TIMEOUT)
                .max(1.0),
        )
    }

    pub fn stretch(self, limit: Duration) -> Duration {
        limit.mul_f64(self.0)
    }
}
