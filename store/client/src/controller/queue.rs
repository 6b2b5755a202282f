//! The work queue: names of objects to reconcile, with back-off and a rate limit. The queue contains
//! each name at most once. While an object is being reconciled, the queue does not return its name again.
//!
//! The queue does not read the clock: callers pass the time, so that tests need not wait.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Action;
use crate::backoff::step;

/// Back-off and rate limit of a queue. Set the fields that you need, and add `..Limits::default()`.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The wait after the first failed reconcile of an object. It doubles with each further failure, up to
    /// `max_back_off`.
    pub initial_back_off: Duration,
    pub max_back_off: Duration,
    /// How many reconciles may start per second on average. 0 means no limit.
    pub per_second: u32,
    /// How many reconciles may start immediately after a pause, if `per_second` is set.
    pub burst: u32,
}

impl Default for Limits {
    /// The back-off starts as in controller-runtime's default queue, but grows to at most five minutes. There is
    /// no rate limit.
    fn default() -> Limits {
        Limits {
            initial_back_off: Duration::from_millis(5),
            max_back_off: Duration::from_secs(300),
            per_second: 0,
            burst: 0,
        }
    }
}

/// The result of [`Queue::next`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// Reconcile this object now, and call [`Queue::done`] afterwards.
    Start(String),
    /// Nothing is due before this time.
    Wait(Instant),
    /// No name is queued.
    Idle,
}

/// The queue of a controller. Use it directly if [`Controller`](super::Controller) does not fit.
///
/// ```
/// use std::time::{Duration, Instant};
/// use mainstay_client::controller::{Action, Limits, Next, Queue};
///
/// let (mut queue, now) = (Queue::new(Limits::default()), Instant::now());
/// queue.add("blue", now);
/// queue.add("blue", now);
/// assert_eq!(queue.next(now), Next::Start("blue".to_owned()));
/// // A change during the reconcile: the name is returned again when the first reconcile is done.
/// queue.add("blue", now);
/// assert_eq!(queue.next(now), Next::Idle);
/// queue.done("blue", Action::AwaitChange, now);
/// assert_eq!(queue.next(now), Next::Start("blue".to_owned()));
/// ```
#[derive(Debug)]
pub struct Queue {
    limits: Limits,
    /// The due time and sequence number of each queued name.
    due: HashMap<Arc<str>, (Instant, u64)>,
    /// The same entries in the order in which they are returned.
    order: BTreeMap<(Instant, u64), Arc<str>>,
    /// The names that are being reconciled, with the due time of the next reconcile if there was a change
    /// in the meantime.
    running: BTreeMap<String, Option<Instant>>,
    failures: HashMap<String, u32>,
    next_sequence: u64,
    /// The rate limit is a token bucket: each started reconcile takes one token.
    tokens: f64,
    refilled_at: Option<Instant>,
}

impl Queue {
    pub fn new(limits: Limits) -> Queue {
        Queue {
            limits,
            due: HashMap::new(),
            order: BTreeMap::new(),
            running: BTreeMap::new(),
            failures: HashMap::new(),
            next_sequence: 0,
            tokens: f64::from(limits.burst.max(1)),
            refilled_at: None,
        }
    }

    /// Queues a name. `at` is the time when the name is due. If the name is queued already, the earlier of the two
    /// times counts.
    pub fn add(&mut self, name: &str, at: Instant) {
        if let Some(next_due) = self.running.get_mut(name) {
            *next_due = Some(next_due.map_or(at, |due| due.min(at)));
            return;
        }
        if let Some((due, sequence)) = self.due.get(name) {
            if *due <= at {
                return;
            }
            self.order.remove(&(*due, *sequence));
        }
        self.next_sequence += 1;
        let name = Arc::<str>::from(name);
        self.due.insert(name.clone(), (at, self.next_sequence));
        self.order.insert((at, self.next_sequence), name);
    }

    /// The next name to reconcile, or the time when one is due.
    pub fn next(&mut self, now: Instant) -> Next {
        let Some(((due, _), _)) = self.order.first_key_value() else {
            return Next::Idle;
        };
        if *due > now {
            return Next::Wait(*due);
        }
        if let Some(until) = self.take_token(now) {
            return Next::Wait(until);
        }
        let Some((_, name)) = self.order.pop_first() else {
            return Next::Idle;
        };
        self.due.remove(&name);
        self.running.insert(name.to_string(), None);
        Next::Start(name.to_string())
    }

    /// Takes a token of the rate limit. If none is left, returns the time when the next one is available.
    fn take_token(&mut self, now: Instant) -> Option<Instant> {
        if self.limits.per_second == 0 {
            return None;
        }
        let rate = f64::from(self.limits.per_second);
        if let Some(refilled_at) = self.refilled_at {
            let new_tokens = now.saturating_duration_since(refilled_at).as_secs_f64() * rate;
            let max = f64::from(self.limits.burst.max(1));
            self.tokens = (self.tokens + new_tokens).min(max);
        }
        self.refilled_at = Some(now);
        if self.tokens >= 1.0 {
            self.tokens -= 1.0;
            return None;
        }
        let wait = Duration::from_secs_f64((1.0 - self.tokens) / rate);
        Some(now + wait.max(Duration::from_micros(1)))
    }

    /// Reports a finished reconcile. Queues the name again if the object has changed in the meantime or if
    /// `action` requests another reconcile. If both are true, the earlier time counts.
    pub fn done(&mut self, name: &str, action: Action, now: Instant) {
        let due_after_change = self.running.remove(name).flatten();
        let requested_due = match action {
            Action::AwaitChange => {
                self.failures.remove(name);
                None
            }
            Action::RequeueAfter(wait) => {
                self.failures.remove(name);
                Some(now + wait)
            }
            Action::BackOff => Some(now + self.back_off(name)),
        };
        for at in [due_after_change, requested_due].into_iter().flatten() {
            self.add(name, at);
        }
    }

    fn back_off(&mut self, name: &str) -> Duration {
        let failures = self.failures.entry(name.to_owned()).or_insert(0);
        let wait = step(
            self.limits.initial_back_off,
            self.limits.max_back_off,
            *failures,
        );
        *failures = failures.saturating_add(1);
        wait
    }

    /// The number of queued names, including those that are not due yet.
    pub fn waiting(&self) -> usize {
        self.due.len()
    }

    pub(super) fn is_waiting(&self, name: &str) -> bool {
        self.due.contains_key(name)
    }

    pub fn running(&self) -> usize {
        self.running.len()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn queue() -> (Queue, Instant) {
        (Queue::new(Limits::default()), Instant::now())
    }

    fn start_next(queue: &mut Queue, now: Instant) -> String {
        match queue.next(now) {
            Next::Start(name) => name,
            other => panic!("expected Next::Start, got {other:?}"),
        }
    }

    #[test]
    fn a_name_is_queued_once() {
        let (mut queue, now) = queue();
        for name in ["a", "b", "a", "a"] {
            queue.add(name, now);
        }
        assert_eq!(queue.waiting(), 2);
        assert_eq!(start_next(&mut queue, now), "a");
        assert_eq!(start_next(&mut queue, now), "b");
        assert_eq!(queue.next(now), Next::Idle);
    }

    #[test]
    fn a_change_during_a_reconcile_triggers_another_one() {
        let (mut queue, now) = queue();
        queue.add("a", now);
        assert_eq!(start_next(&mut queue, now), "a");
        queue.add("a", now);
        assert_eq!(
            queue.next(now),
            Next::Idle,
            "the reconcile of `a` is still running"
        );
        queue.done("a", Action::RequeueAfter(Duration::from_secs(60)), now);
        assert_eq!(start_next(&mut queue, now), "a");
        queue.done("a", Action::AwaitChange, now);
        assert_eq!(queue.next(now), Next::Idle);
    }

    #[test]
    fn the_back_off_doubles_with_each_failure() {
        let (mut queue, now) = queue();
        queue.add("a", now);
        let mut at = now;
        let mut waits = Vec::new();
        for _ in 0..4 {
            assert_eq!(start_next(&mut queue, at), "a");
            queue.done("a", Action::BackOff, at);
            let Next::Wait(due) = queue.next(at) else {
                panic!("the retry must wait for the back-off");
            };
            waits.push((due - at).as_millis());
            at = due;
        }
        assert_eq!(waits, [5, 10, 20, 40]);
        assert_eq!(start_next(&mut queue, at), "a");
        queue.done("a", Action::AwaitChange, at);
        queue.add("a", at);
        assert_eq!(start_next(&mut queue, at), "a");
        queue.done("a", Action::BackOff, at);
        assert_eq!(queue.next(at), Next::Wait(at + Duration::from_millis(5)));
    }

    #[test]
    fn a_change_does_not_wait_for_the_requeue_time() {
        let (mut queue, now) = queue();
        queue.add("a", now);
        start_next(&mut queue, now);
        queue.done("a", Action::RequeueAfter(Duration::from_secs(9)), now);
        queue.add("a", now);
        assert_eq!(start_next(&mut queue, now), "a");
    }

    #[test]
    fn the_rate_limit_delays_reconciles() {
        let limits = Limits {
            per_second: 10,
            burst: 2,
            ..Limits::default()
        };
        let (mut queue, now) = (Queue::new(limits), Instant::now());
        for name in ["a", "b", "c"] {
            queue.add(name, now);
        }
        start_next(&mut queue, now);
        start_next(&mut queue, now);
        let Next::Wait(until) = queue.next(now) else {
            panic!("the third reconcile must wait for the rate limit");
        };
        assert_eq!((until - now).as_millis(), 100);
        assert_eq!(start_next(&mut queue, until), "c");
    }

    proptest! {
        /// In any order of events: no name runs twice at the same time, none is queued twice, and each
        /// change is followed by a reconcile that starts after it.
        #[test]
        fn no_change_is_lost_or_duplicated(steps in prop::collection::vec((0..3_u8, 0..4_u8), 1..200)) {
            let (mut queue, now) = queue();
            let (mut pending, mut running) = (BTreeSet::new(), BTreeSet::new());
            for (step, index) in steps {
                let name = format!("n{index}");
                match step {
                    0 => {
                        queue.add(&name, now);
                        pending.insert(name);
                    }
                    1 => if let Next::Start(name) = queue.next(now) {
                        prop_assert!(running.insert(name.clone()), "{} runs twice", name);
                        prop_assert!(pending.remove(&name), "{} was not queued", name);
                    },
                    _ => if running.remove(&name) {
                        queue.done(&name, Action::AwaitChange, now);
                    },
                }
            }
            for name in running {
                queue.done(&name, Action::AwaitChange, now);
            }
            while let Next::Start(name) = queue.next(now) {
                prop_assert!(pending.remove(&name));
                queue.done(&name, Action::AwaitChange, now);
            }
            prop_assert!(pending.is_empty(), "lost: {pending:?}");
        }
    }
}
