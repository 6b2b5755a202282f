//! Triggers all objects, a few at a time. So the queue stays small, and a change does not wait behind all objects.

use std::sync::Arc;
use std::time::Instant;

use super::Queue;

const NAMES_PER_STEP: usize = 128;

pub(super) struct Sweep<N> {
    all_names: N,
    /// The names of the current sweep that are not in the queue yet.
    rest: std::vec::IntoIter<Arc<str>>,
    due: Instant,
    /// When the next sweep is due. It begins after the current one, so that frequent requests do not starve the last names.
    requested: Option<Instant>,
    /// The last name of the previous step.
    last: Option<Arc<str>>,
}

impl<N: Fn() -> Vec<Arc<str>>> Sweep<N> {
    pub(super) fn new(all_names: N) -> Sweep<N> {
        Sweep {
            all_names,
            rest: Vec::new().into_iter(),
            due: Instant::now(),
            requested: None,
            last: None,
        }
    }

    pub(super) fn request(&mut self, due: Instant) {
        self.requested.get_or_insert(due);
    }

    pub(super) fn waiting(&self) -> usize {
        self.rest.len()
    }

    /// Adds the next names if the previous ones have left the queue.
    pub(super) fn feed(&mut self, queue: &mut Queue) {
        if self.waiting() == 0 {
            self.rest = Vec::new().into_iter();
            let Some(due) = self.requested.take() else {
                return;
            };
            (self.rest, self.due, self.last) = ((self.all_names)().into_iter(), due, None);
        }
        while self.waiting() > 0
            && !self
                .last
                .as_ref()
                .is_some_and(|last| queue.is_waiting(last))
        {
            // The names go behind those that are already due.
            let due = self.due.max(Instant::now());
            for name in self.rest.by_ref().take(NAMES_PER_STEP) {
                queue.add(&name, due);
                self.last = Some(name);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::controller::{Action, Limits, Next};

    #[test]
    fn neither_changes_nor_further_requests_starve_each_other() {
        let names = Vec::from_iter((0..1000).map(|number| Arc::<str>::from(number.to_string())));
        let (mut queue, mut sweep) = (Queue::new(Limits::default()), Sweep::new(|| names.clone()));
        let (mut started, mut busy_starts) = (BTreeSet::new(), 0);
        for _ in 0..1100 {
            sweep.request(Instant::now());
            sweep.feed(&mut queue);
            queue.add("busy", Instant::now());
            assert!(queue.waiting() <= 2 * NAMES_PER_STEP + 1);
            let Next::Start(name) = queue.next(Instant::now()) else {
                panic!("nothing is due")
            };
            queue.done(&name, Action::AwaitChange, Instant::now());
            busy_starts += usize::from(name == "busy");
            started.insert(name);
        }
        assert_eq!(started.len(), 1001);
        assert!(busy_starts >= 1000 / NAMES_PER_STEP, "{busy_starts}");
    }
}
