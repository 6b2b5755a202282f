//! Takes memory back from slow readers when others wait for it.
//!
//! Nothing runs a response while its client does not read. So the response leaves what it holds in a [`Loan`] meanwhile.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::{Account, Memory};
use crate::Owner;

/// A reader is slow if it holds the same memory for this many [intervals](super::INTERVAL): about a second.
const SLOW_INTERVALS: u32 = 4;
/// A reader has stopped if it reads nothing for a minute.
const STOPPED_INTERVALS: u32 = 240;

/// Memory whose content can be read again.
pub trait Rereadable: Send + 'static {
    /// Frees as much as it can. If its reader has stopped, it may also end the response.
    fn give_back(&mut self, has_stopped: bool);
}

impl<T: Send + 'static> Rereadable for Option<T> {
    fn give_back(&mut self, _: bool) {
        *self = None;
    }
}

/// A place in which the watchdog can reach a value.
pub struct Loan<T>(Arc<Mutex<Slot<T>>>);

struct Slot<T> {
    value: Option<T>,
    age: u32,
    idle: u32,
}

trait Checked: Send + Sync {
    fn check(&self, is_needed: bool);
}

#[derive(Default)]
pub(super) struct Watchdog(Mutex<Vec<(Owner, Weak<dyn Checked>)>>);

impl<T: Rereadable> Loan<T> {
    pub fn new(account: &Account, value: T) -> Loan<T> {
        let slot = Arc::new(Mutex::new(Slot {
            value: Some(value),
            age: 0,
            idle: 0,
        }));
        let checked: Arc<dyn Checked> = slot.clone();
        let mut slots = account.memory().0.watchdog.0.lock();
        slots.push((account.owner(), Arc::downgrade(&checked)));
        Loan(slot)
    }

    /// Returns the value after its reader has made progress. The age of the loan stays.
    pub fn put(&self, value: T) {
        let mut slot = self.0.lock();
        (slot.value, slot.idle) = (Some(value), 0);
    }

    pub fn take(&self) -> Option<T> {
        self.0.lock().value.take()
    }
}

impl<T: Rereadable> Checked for Mutex<Slot<T>> {
    fn check(&self, is_needed: bool) {
        let slot = &mut *self.lock();
        (slot.age, slot.idle) = (slot.age.saturating_add(1), slot.idle.saturating_add(1));
        if let Some(value) = &mut slot.value
            && is_needed
            && slot.age > SLOW_INTERVALS
        {
            value.give_back(slot.idle > STOPPED_INTERVALS);
        }
    }
}

impl Memory {
    /// Asks slow readers for their memory if others wait for it.
    pub fn reclaim(&self) {
        let mut slots = std::mem::take(&mut *self.0.watchdog.0.lock());
        let mut needs: HashMap<Owner, bool> = HashMap::new();
        slots.retain(|(owner, slot)| {
            let is_needed = || self.is_needed_from(*owner);
            let check =
                |slot: Arc<dyn Checked>| slot.check(*needs.entry(*owner).or_insert_with(is_needed));
            slot.upgrade().map(check).is_some()
        });
        self.0.watchdog.0.lock().append(&mut slots);
    }
}
