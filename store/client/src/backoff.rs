//! Exponential back-off with jitter. The wait doubles with each attempt, up to a maximum. Because of the
//! jitter, clients that failed together do not retry together.

use std::time::Duration;

use rand::Rng;

#[derive(Clone, Debug)]
pub(crate) struct Backoff {
    first: Duration,
    max: Duration,
    attempts: u32,
}

impl Backoff {
    pub(crate) const fn new(first: Duration, max: Duration) -> Backoff {
        Backoff {
            first,
            max,
            attempts: 0,
        }
    }

    /// The next wait: a random time between 50% and 100% of what `step` returns for this attempt.
    pub(crate) fn next(&mut self) -> Duration {
        let step = step(self.first, self.max, self.attempts);
        self.attempts = self.attempts.saturating_add(1);
        step.mul_f64(rand::rng().random_range(0.5..=1.0))
    }

    pub(crate) fn reset(&mut self) {
        self.attempts = 0;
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
            assert!((Duration::from_millis(64)..=Duration::from_millis(128)).contains(&second));
        }
    }
}
