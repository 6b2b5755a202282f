//! Lets `tests/simulation` run several members on one thread, in an order that it can repeat.
//!
//! While a [`Machine`] is set, work that would go to another thread becomes a task of the current runtime. The
//! server never sets one.

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;

use crate::Work;

pub trait Machine: Send + Sync {
    /// Ends when the machine would have done such work.
    fn wait_for(&self, work: Work) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

thread_local! {
    static MACHINE: RefCell<Option<Arc<dyn Machine>>> = const { RefCell::new(None) };
}

/// Sets the machine on which the code of this thread runs from now on.
pub fn set_machine(machine: Arc<dyn Machine>) {
    MACHINE.set(Some(machine));
}

pub fn machine() -> Option<Arc<dyn Machine>> {
    // `try_with` fails while this thread ends.
    MACHINE.try_with(|machine| machine.borrow().clone()).ok()?
}
