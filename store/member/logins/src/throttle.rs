//! Limits how many failed logins per minute reach the password hasher.
//!
//! Failures count for one user at one address, so guesses from other addresses do not lock the user
//! out. They also count for all untrusted users of an address, so guesses with many names are
//! limited too. A user is trusted at an address after the first successful login from there.
//!
//! A password that has failed before counts against a limit of its own, and is not hashed again.

use std::collections::{HashMap, VecDeque};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use mainstay_transport::host_network;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::hashing_queues::{HashingQueue, HashingQueues};
use super::leaky_buckets::{LeakyBuckets, WINDOW};
use super::passwords;
use super::wrong_passwords::{Guess, WrongPasswords};
use crate::limits::{HASHING_QUEUES, THROTTLED_NETWORKS, THROTTLED_USERS, TRUSTED_USERS};

/// The limit for the failures of all untrusted users of an address is the limit for one user, multiplied
/// by this factor.
const UNTRUSTED_FACTOR: u32 = 4;
/// Longer user names are cut to this many characters before they are compared.
const NAME_CHARACTERS: usize = 64;

/// A user name and the address it is used from.
type UserAtAddress = (IpAddr, Arc<str>);

pub struct Throttle {
    attempts_per_minute: u32,
    /// The queues of trusted users.
    trusted_queues: Arc<HashingQueues>,
    /// The queues of untrusted users.
    untrusted_queues: Arc<HashingQueues>,
    state: Mutex<State>,
}

struct State {
    failures_by_user: LeakyBuckets<UserAtAddress>,
    untrusted_failures_by_address: LeakyBuckets<IpAddr>,
    wrong_passwords: WrongPasswords,
    repetitions_by_user: LeakyBuckets<UserAtAddress>,
    /// Each trusted user has its own queue.
    trusted_users: HashMap<UserAtAddress, Arc<HashingQueue>>,
    /// The trusted users by age. The oldest is removed first.
    trusted_order: VecDeque<UserAtAddress>,
    /// For each address, the queue that its untrusted users share. A queue exists only while it is in use.
    queues_by_address: HashMap<IpAddr, Weak<HashingQueue>>,
}

/// A login that is running. It counts as failed unless `record_success` is called.
pub struct Attempt<'a> {
    throttle: &'a Throttle,
    user_at_address: UserAtAddress,
    is_untrusted: bool,
    queue: Arc<HashingQueue>,
}

/// The address under which failures are counted: the IPv4 address, or the /64 network of an IPv6 address.
/// A listener for IPv4 and IPv6 reports an IPv4 address as `::ffff:a.b.c.d`, so that form is converted first.
fn network(address: Option<IpAddr>) -> IpAddr {
    let address = address.unwrap_or(IpAddr::V6(Ipv6Addr::UNSPECIFIED));
    host_network(address.to_canonical())
}

fn user_at_address(user: &str, address: Option<IpAddr>) -> UserAtAddress {
    let name: String = user.chars().take(NAME_CHARACTERS).collect();
    (network(address), name.into())
}

impl Throttle {
    /// If `attempts_per_minute` is 0, there is no limit.
    pub fn new(attempts_per_minute: u32) -> Throttle {
        Throttle {
            attempts_per_minute,
            trusted_queues: HashingQueues::new(HASHING_QUEUES),
            // Untrusted users can use all threads. While they do, further untrusted logins wait in these
            // queues, not for a thread. So a login of a trusted user gets the next free thread.
            untrusted_queues: HashingQueues::new(passwords::threads()),
            state: Mutex::new(State {
                failures_by_user: LeakyBuckets::new(THROTTLED_USERS),
                untrusted_failures_by_address: LeakyBuckets::new(THROTTLED_NETWORKS),
                wrong_passwords: WrongPasswords::default(),
                repetitions_by_user: LeakyBuckets::new(THROTTLED_USERS),
                trusted_users: HashMap::new(),
                trusted_order: VecDeque::new(),
                queues_by_address: HashMap::new(),
            }),
        }
    }

    /// `hash` is the stored hash of the user, so a password is a new guess after each change.
    pub fn guess(
        &self,
        user: &str,
        address: Option<IpAddr>,
        hash: Option<&[u8]>,
        password: &[u8],
    ) -> Guess {
        let login = (network(address), user, hash, password);
        self.state.lock().wrong_passwords.guess(login)
    }

    pub fn has_failed_before(&self, guess: Guess) -> bool {
        self.state.lock().wrong_passwords.contains(guess)
    }

    /// Counts a guess that has failed before. Returns false after too many.
    pub fn count_repetition(&self, user: &str, address: Option<IpAddr>) -> bool {
        let (key, mut state) = (user_at_address(user, address), self.state.lock());
        let add = |amount| state.repetitions_by_user.add(&key, Instant::now(), amount);
        self.amount_per_failure().is_none_or(add)
    }

    /// Returns `None` after too many failures.
    pub fn attempt(&self, user: &str, address: Option<IpAddr>) -> Option<Attempt<'_>> {
        self.attempt_at(Instant::now(), user, address)
    }

    fn attempt_at(&self, now: Instant, user: &str, address: Option<IpAddr>) -> Option<Attempt<'_>> {
        let user_at_address = user_at_address(user, address);
        let mut state = self.state.lock();
        let own_queue = state.trusted_users.get(&user_at_address).cloned();
        let is_untrusted = own_queue.is_none();
        if let Some(amount) = self.amount_per_failure()
            && !state.count_failure(&user_at_address, is_untrusted, now, amount)
        {
            return None;
        }
        let queue =
            own_queue.unwrap_or_else(|| state.queue(user_at_address.0, &self.untrusted_queues));
        drop(state);
        Some(Attempt {
            throttle: self,
            user_at_address,
            is_untrusted,
            queue,
        })
    }

    /// What one failure adds to a bucket. `None` without a limit.
    fn amount_per_failure(&self) -> Option<Duration> {
        WINDOW.checked_div(self.attempts_per_minute)
    }
}

impl State {
    /// Counts the login as a failure in advance; a successful login subtracts it again. Returns false
    /// if a limit refuses the login. A refused login is not stored in any table.
    fn count_failure(
        &mut self,
        user_at_address: &UserAtAddress,
        is_untrusted: bool,
        now: Instant,
        amount: Duration,
    ) -> bool {
        let address_amount = amount / UNTRUSTED_FACTOR;
        if is_untrusted
            && !self
                .untrusted_failures_by_address
                .add(&user_at_address.0, now, address_amount)
        {
            return false;
        }
        let is_allowed = self.failures_by_user.add(user_at_address, now, amount);
        if !is_allowed && is_untrusted {
            self.untrusted_failures_by_address
                .subtract(&user_at_address.0, now, address_amount);
        }
        is_allowed
    }

    /// The queue of an address. It exists while it is used.
    fn queue(
        &mut self,
        network: IpAddr,
        untrusted_queues: &Arc<HashingQueues>,
    ) -> Arc<HashingQueue> {
        if let Some(queue) = self.queues_by_address.get(&network).and_then(Weak::upgrade) {
            return queue;
        }
        if self.queues_by_address.len() > 2 * HASHING_QUEUES {
            self.queues_by_address
                .retain(|_, queue| queue.strong_count() > 0);
        }
        let queue = untrusted_queues.queue();
        self.queues_by_address
            .insert(network, Arc::downgrade(&queue));
        queue
    }

    fn trust(&mut self, user_at_address: UserAtAddress, trusted_queues: &Arc<HashingQueues>) {
        if self.trusted_users.contains_key(&user_at_address) {
            return;
        }
        self.trusted_users
            .insert(user_at_address.clone(), trusted_queues.queue());
        self.trusted_order.push_back(user_at_address);
        if self.trusted_order.len() > TRUSTED_USERS
            && let Some(oldest) = self.trusted_order.pop_front()
        {
            self.trusted_users.remove(&oldest);
        }
    }
}

impl Attempt<'_> {
    /// The queue in which the login waits for the hasher.
    pub fn queue(&self) -> Arc<HashingQueue> {
        self.queue.clone()
    }

    pub fn record_success(self) {
        self.record_success_at(Instant::now());
    }

    fn record_success_at(self, now: Instant) {
        let mut state = self.throttle.state.lock();
        self.uncount(&mut state, now);
        state.trust(self.user_at_address, &self.throttle.trusted_queues);
    }

    /// Logins that have tried the same password at the same time count once.
    pub fn record_failure(self, guess: Guess) {
        let mut state = self.throttle.state.lock();
        if !state.wrong_passwords.insert(guess) {
            self.uncount(&mut state, Instant::now());
        }
    }

    fn uncount(&self, state: &mut State, now: Instant) {
        let Some(amount) = self.throttle.amount_per_failure() else {
            return;
        };
        state
            .failures_by_user
            .subtract(&self.user_at_address, now, amount);
        if self.is_untrusted {
            let (address, amount) = (&self.user_at_address.0, amount / UNTRUSTED_FACTOR);
            state
                .untrusted_failures_by_address
                .subtract(address, now, amount);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> Option<IpAddr> {
        Some(IpAddr::from([192, 0, 2, last]))
    }

    /// Tries logins that all fail. Returns how many of them the throttle has allowed.
    fn fail_logins(
        (throttle, now): (&Throttle, Instant),
        user: &str,
        address: Option<IpAddr>,
        tries: u32,
    ) -> u32 {
        let allowed = (0..tries).filter(|_| throttle.attempt_at(now, user, address).is_some());
        allowed.count() as u32
    }

    fn log_in((throttle, now): (&Throttle, Instant), user: &str, address: Option<IpAddr>) {
        let attempt = throttle.attempt_at(now, user, address);
        attempt
            .expect("the login is allowed")
            .record_success_at(now);
    }

    #[test]
    fn failures_of_one_user_at_one_address_are_limited() {
        let (throttle, now) = (Throttle::new(6), Instant::now());
        let at = (&throttle, now);
        assert_eq!(fail_logins(at, "a", address(1), 1000), 6);
        assert_eq!(fail_logins(at, "a", address(2), 1), 1, "another address");
        assert_eq!(fail_logins(at, "b", address(1), 1), 1, "another user");
        let later = (&throttle, now + Duration::from_secs(21));
        assert_eq!(fail_logins(later, "a", address(1), 1000), 2);
    }

    #[test]
    fn successful_logins_are_not_limited() {
        let (throttle, unlimited) = (Throttle::new(6), Throttle::new(0));
        let now = Instant::now();
        let at = (&throttle, now);
        (0..1000).for_each(|_| log_in(at, "a", address(1)));
        assert_eq!(fail_logins(at, "a", address(1), 1000), 6);
        assert_eq!(fail_logins((&unlimited, now), "a", None, 1000), 1000);
    }

    #[test]
    fn guesses_with_many_names_are_limited_per_address() {
        let throttle = Throttle::new(6);
        let at = (&throttle, Instant::now());
        log_in(at, "friend", address(1));
        let allowed: u32 = (0..1000)
            .map(|number| fail_logins(at, &number.to_string(), address(1), 1))
            .sum();
        assert_eq!(allowed, 6 * UNTRUSTED_FACTOR);
        assert_eq!(
            throttle.state.lock().failures_by_user.len(),
            allowed as usize
        );
        assert_eq!(fail_logins(at, "friend", address(1), 1), 1);
        assert_eq!(fail_logins(at, "newcomer", address(2), 1), 1);
    }

    #[test]
    fn all_forms_of_an_address_share_one_bucket() {
        let parsed = |text: &str| Some(text.parse::<IpAddr>().unwrap());
        for (flood, same, other) in [
            ("192.0.2.1", "::ffff:192.0.2.1", "::ffff:192.0.2.2"),
            ("2001:db8::1", "2001:db8::ffff:0:0:2", "2001:db8:0:1::1"),
        ] {
            let throttle = Throttle::new(6);
            let at = (&throttle, Instant::now());
            for number in 0..1000 {
                fail_logins(at, &number.to_string(), parsed(flood), 1);
            }
            assert_eq!(fail_logins(at, "newcomer", parsed(same), 1), 0, "{same}");
            assert_eq!(fail_logins(at, "newcomer", parsed(other), 1), 1, "{other}");
        }
    }

    #[test]
    fn untrusted_users_of_an_address_share_a_queue_and_trusted_users_have_their_own() {
        let throttle = Throttle::new(0);
        let now = Instant::now();
        let queue = |user, address| throttle.attempt_at(now, user, address).unwrap().queue();
        let first = queue("a", address(1));
        assert!(Arc::ptr_eq(&first, &queue("b", address(1))));
        assert!(!Arc::ptr_eq(&first, &queue("a", address(2))));
        log_in((&throttle, now), "a", address(1));
        let trusted = queue("a", address(1));
        assert!(!Arc::ptr_eq(&first, &trusted));
        assert!(Arc::ptr_eq(&trusted, &queue("a", address(1))));
    }

    #[test]
    fn the_tables_have_a_maximum_size() {
        let throttle = Throttle::new(1_000_000);
        let at = (&throttle, Instant::now());
        let hosts = THROTTLED_USERS.max(THROTTLED_NETWORKS) as u32 + 9;
        for host in 0..hosts {
            fail_logins(at, "a", Some(IpAddr::from(host.to_be_bytes())), 1);
        }
        for number in 0..TRUSTED_USERS + 9 {
            log_in(at, &number.to_string(), address(2));
        }
        let state = throttle.state.lock();
        assert!(state.failures_by_user.len() <= THROTTLED_USERS);
        assert!(state.untrusted_failures_by_address.len() <= THROTTLED_NETWORKS);
        assert!(state.queues_by_address.len() <= 2 * HASHING_QUEUES + 1);
        assert_eq!(
            (state.trusted_users.len(), state.trusted_order.len()),
            (TRUSTED_USERS, TRUSTED_USERS)
        );
    }
}
