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
/// A standby with more forgets them as usual.
const KEPT_MAX: usize = 10_000;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Match([u8; 32]);

#[derive(Default)]
pub struct RightPasswords(Mutex<Known>);

#[derive(Default)]
struct Known {
    since: HashMap<Match, Instant>,
    is_standby: bool,
}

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
        if !known.is_standby || known.since.len() > KEPT_MAX {
            known.since.retain(|_, since| since.elapsed() < MEMORY_TIME);
        }
        known.since.contains_key(&found)
    }

    /// In a standby, the time begins only with the first login after the opening.
    pub fn set_standby(&self, is_standby: bool) {
        let mut known = self.0.lock();
        if std::mem::replace(&mut known.is_standby, is_standby) && !is_standby {
            known
                .since
                .values_mut()
                .for_each(|since| *since = Instant::now());
        }
    }

    pub fn insert(&self, found: Match) {
        self.0.lock().since.insert(found, Instant::now());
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
        right.set_standby(true);
        tokio::time::advance(MEMORY_TIME * 100).await;
        for is_standby in [true, false] {
            right.set_standby(is_standby);
            assert!(right.contains(Match::of(b"hash", b"secret")));
        }
        tokio::time::advance(MEMORY_TIME).await;
        assert!(!right.contains(Match::of(b"hash", b"secret")));
    }
}
