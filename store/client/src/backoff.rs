//! Exponential back-off with jitter. The wait doubles with each attempt, up to a maximum. Because of the
//! jitter, clients that failed together do not retry together.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};

#[derive(Debug)]
pub(crate) struct Backoff {
    builder: ExponentialBuilder,
    waits: ExponentialBackoff,
}

impl Backoff {
    /// Each wait is between half and all of its step. The steps double from `first` to `max`.
    pub(crate) fn new(first: Duration, max: Duration) -> Backoff {
        // backon's jitter adds up to 100%.
        let builder = ExponentialBuilder::new().with_jitter().without_max_times();
        let builder = builder.with_min_delay(first / 2).with_max_delay(max / 2);
        Backoff {
            builder,
            waits: builder.build(),
        }
    }

    pub(crate) fn next(&mut self) -> Duration {
        self.waits.next().unwrap_or_default()
    }

    pub(crate) fn reset(&mut self) {
        self.waits = self.builder.build();
    }
}

/// The wait without jitter: `first * 2^attempts`, but at most `max`.
pub(crate) fn step(first: Duration, max: Duration, attempts: u32) -> Duration {
    let factor = 2_u32.checked_pow(attempts);
    let step = factor.and_then(|factor| first.checked_mul(factor));
    step.map_or(max, |step| step.min(max))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_doubles_up_to_the_maximum() {
        let (first, max) = (Duration::from_millis(10), Duration::from_secs(1));
        assert_eq!(step(first, max, 0), first);
        assert_eq!(step(first, max, 3), Duration::from_millis(80));
        assert_eq!(step(first, max, 7), max);
        assert_eq!(step(first, max, 4_000_000_000), max);
    }

    #[test]
    fn the_wait_is_between_half_and_all_of_its_step() {
        let (first, max) = (Duration::from_millis(64), Duration::from_secs(1));
        for _ in 0..100 {
            let mut backoff = Backoff::new(first, max);
            backoff.next();
            let second = backoff.next();
            assert!((63..=128).contains(&second.as_millis()));
        }
    }
}
