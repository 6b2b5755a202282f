//! Remembers for a short time that a password has matched its hash. After a switch or a restart, all clients log in at once,
//! and etcd's client does so for each stream. One hash for each login would take longer than their leases last.
//!
//! Ask only after the throttle has counted the login. Otherwise this would answer guesses without a limit.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

/// The speed of the hasher limits how many passwords arrive in this time.
const MEMORY_TIME: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Match([u8; 32]);

#[derive(Default)]
pub struct RightPasswords(Mutex<HashMap<Match, Instant>>);

impl Match {
    /// The stored hash has a salt, and changes with the password.
    pub fn of(hash: &[u8], password: &[u8]) -> Match {
        Match(
            Sha256::new_with_prefix(Sha256::digest(hash))
                .chain_update(password)
                .finalize()
                .into(),
        )
    }
}

impl RightPasswords {
    pub fn contains(&self, found: Match) -> bool {
        let mut known = self.0.lock();
        known.retain(|_, since| since.elapsed() < MEMORY_TIME);
        known.contains_key(&found)
    }

    pub fn insert(&self, found: Match) {
        self.0.lock().insert(found, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_match_holds_for_one_hash_and_one_password_and_not_for_long() {
        let right = RightPasswords::default();
        right.insert(Match::of(b"hash", b"secret"));
        assert!(right.contains(Match::of(b"hash", b"secret")));
        for (hash, password) in [("new", "secret"), ("hash", "other"), ("hashs", "ecret")] {
            assert!(!right.contains(Match::of(hash.as_bytes(), password.as_bytes())));
        }
        tokio::time::advance(MEMORY_TIME).await;
        assert!(!right.contains(Match::of(b"hash", b"secret")));
    }
}
