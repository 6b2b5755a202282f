//! Remembers logins that have failed. A client that repeats an old password makes no new guess, so it must not use up
//! the attempts of the clients that have the right one.

use std::collections::{HashSet, VecDeque};
use std::hash::{BuildHasher, Hash, RandomState};

/// The oldest of more failures is forgotten.
const FAILURES_MAX: usize = 1024;

/// A keyed hash of the address, the user, its stored hash and the password that was tried.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Guess(u64);

#[derive(Default)]
pub struct WrongPasswords {
    key: RandomState,
    known: HashSet<Guess>,
    by_age: VecDeque<Guess>,
}

impl WrongPasswords {
    pub fn guess(&self, login: impl Hash) -> Guess {
        Guess(self.key.hash_one(login))
    }

    pub fn contains(&self, guess: Guess) -> bool {
        self.known.contains(&guess)
    }

    /// Returns false if the guess was known.
    pub fn insert(&mut self, guess: Guess) -> bool {
        if !self.known.insert(guess) {
            return false;
        }
        self.by_age.push_back(guess);
        if self.by_age.len() > FAILURES_MAX
            && let Some(oldest) = self.by_age.pop_front()
        {
            self.known.remove(&oldest);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_guess_is_forgotten() {
        let mut wrong = WrongPasswords::default();
        for number in 0..=FAILURES_MAX {
            assert!(wrong.insert(wrong.guess(number)));
        }
        assert!(!wrong.insert(wrong.guess(1_usize)));
        assert!(!wrong.contains(wrong.guess(0_usize)));
        assert_eq!(wrong.known.len(), FAILURES_MAX);
    }
}
