//! Tokens of logged-in users. They are only in the memory of this member, and only as hashes.
//!
//! The log entry of a login gives every member the hash of the token, so a client can use the token
//! with any member. Each member computes the expiry for itself, outside apply. Using a token renews
//! it only on the member that receives the request.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

/// Maximum number of tokens. If there are more, the token that expires first is removed.
pub const TOKENS_MAX: usize = 100_000;

/// A sweep removes all expired tokens. No sweep runs while there are fewer tokens than this.
const SWEEP_AT_MIN: usize = 1024;

/// SHA-256 of the secret part of a token.
pub type TokenHash = [u8; 32];

/// Returns monotonic time since an arbitrary fixed start.
pub type Now = Arc<dyn Fn() -> Duration + Send + Sync>;

pub struct Tokens {
    now: Now,
    ttl: Duration,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    tokens: HashMap<TokenHash, Token>,
    /// The tokens of a user share its name, which can be long.
    names: HashSet<Arc<str>>,
    /// Expired tokens are removed when there are this many tokens.
    sweep_at: usize,
}

struct Token {
    user: Arc<str>,
    expires_at: Duration,
}

impl Tokens {
    pub(crate) fn new(now: Now, ttl: Duration) -> Tokens {
        let table = Table {
            sweep_at: SWEEP_AT_MIN,
            ..Table::default()
        };
        Tokens {
            now,
            ttl,
            table: Mutex::new(table),
        }
    }

    /// Returns the user of a token and renews the token.
    pub fn user(&self, hash: &TokenHash) -> Option<Arc<str>> {
        let now = (self.now)();
        let mut table = self.table.lock();
        let token = table.tokens.get_mut(hash)?;
        if token.expires_at <= now {
            table.tokens.remove(hash);
            return None;
        }
        token.expires_at = now.saturating_add(self.ttl);
        Some(token.user.clone())
    }

    /// Number of tokens, including expired ones that are not removed yet.
    pub fn len(&self) -> usize {
        self.table.lock().tokens.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn add(&self, hash: TokenHash, user: &str) {
        let now = (self.now)();
        let mut table = self.table.lock();
        table.make_room(now);
        let user = table
            .names
            .get(user)
            .cloned()
            .unwrap_or_else(|| user.into());
        table.names.insert(user.clone());
        let token = Token {
            user,
            expires_at: now.saturating_add(self.ttl),
        };
        table.tokens.insert(hash, token);
    }

    pub(crate) fn remove_of_user(&self, user: &str) {
        let mut table = self.table.lock();
        table.tokens.retain(|_, token| token.user.as_ref() != user);
        table.names.remove(user);
    }

    pub(crate) fn clear(&self) {
        let mut table = self.table.lock();
        table.tokens.clear();
        table.names.clear();
    }
}

impl Table {
    /// Removes expired tokens if a sweep is due. If the table is still full, also removes the token that
    /// expires first. The next sweep is due when the number of tokens has doubled or the table is full.
    /// So the average cost per token is constant while the table is not full.
    fn make_room(&mut self, now: Duration) {
        if self.tokens.len() < self.sweep_at.min(TOKENS_MAX) {
            return;
        }
        self.tokens.retain(|_, token| token.expires_at > now);
        self.sweep_at = self.tokens.len().saturating_mul(2).max(SWEEP_AT_MIN);
        if self.tokens.len() >= TOKENS_MAX {
            let first = self.tokens.iter().min_by_key(|(_, token)| token.expires_at);
            if let Some(hash) = first.map(|(hash, _)| *hash) {
                self.tokens.remove(&hash);
            }
        }
    }
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tokens")
            .field("ttl", &self.ttl)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    fn tokens(ttl: u64) -> (Arc<AtomicU64>, Tokens) {
        let seconds = Arc::new(AtomicU64::new(0));
        let clock = seconds.clone();
        let now: Now = Arc::new(move || Duration::from_secs(clock.load(Ordering::Relaxed)));
        (seconds, Tokens::new(now, Duration::from_secs(ttl)))
    }

    fn hash(number: usize) -> TokenHash {
        let mut hash = [0; 32];
        hash[..8].copy_from_slice(&number.to_be_bytes());
        hash
    }

    #[test]
    fn a_token_stays_valid_while_it_is_used() {
        let (seconds, tokens) = tokens(10);
        tokens.add(hash(1), "a");
        for at in [9, 18, 27] {
            seconds.store(at, Ordering::Relaxed);
            assert_eq!(tokens.user(&hash(1)).as_deref(), Some("a"));
        }
        seconds.store(37, Ordering::Relaxed);
        assert_eq!(tokens.user(&hash(1)), None);
        assert!(tokens.is_empty());
    }

    #[test]
    fn only_the_tokens_of_one_user_are_removed() {
        let (_, tokens) = tokens(10);
        for (number, user) in [(1, "a"), (2, "b"), (3, "a")] {
            tokens.add(hash(number), user);
        }
        tokens.remove_of_user("a");
        assert_eq!(tokens.user(&hash(1)), None);
        assert_eq!(tokens.user(&hash(2)).as_deref(), Some("b"));
        tokens.clear();
        assert_eq!(tokens.user(&hash(2)), None);
    }

    #[test]
    fn the_number_of_tokens_is_limited_and_expired_ones_are_removed_first() {
        let (seconds, tokens) = tokens(10);
        for number in 0..SWEEP_AT_MIN {
            tokens.add(hash(number), "old");
        }
        seconds.store(11, Ordering::Relaxed);
        tokens.add(hash(SWEEP_AT_MIN), "new");
        assert_eq!(tokens.len(), 1);
        for number in 0..TOKENS_MAX + 9 {
            tokens.add(hash(number), "many");
        }
        assert_eq!(tokens.len(), TOKENS_MAX);
    }
}
