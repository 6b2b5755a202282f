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
        Duration::try_from_secs_f64(limit.as_secs_f64() * self.0).unwrap_or(Duration::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_limit_stays_no_limit() {
        for (millis, seconds) in [(100, 2), (1000, 2), (5000, 10)] {
            let pace = Pace::new(Duration::from_millis(millis));
            assert_eq!(pace.stretch(Duration::from_secs(2)).as_secs(), seconds);
            assert_eq!(pace.stretch(Duration::MAX), Duration::MAX);
        }
    }
}
