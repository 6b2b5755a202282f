//! Random numbers, not for secrets. They come from the keys of the standard hasher, like those of tokio. So
//! `tests/simulation` has to replace only one source.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

pub fn number() -> u64 {
    RandomState::new().hash_one(())
}

/// A time between a half of `longest` and `longest`.
pub fn up_to(longest: Duration) -> Duration {
    longest.mul_f64(0.5 + 0.5 * number() as f64 / u64::MAX as f64)
}
