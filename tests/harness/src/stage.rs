//! Test cases that build on each other: one starts a node, the next creates a cluster on it, and so on.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use anyhow::{Result, bail};
use parking_lot::Mutex;

use crate::suite::{self, Conclusion, Skipped};

/// A case in a table.
pub type Case<T> = fn(&T) -> Result<()>;

/// The value that a case will return. The cases that are added to the stage get this value. They are skipped if that
/// case fails, and left out if it is not selected. The value is dropped after the last of them.
///
/// The cases of all stages run in the order in which they were added.
pub struct Stage<T> {
    list: Rc<List>,
    slot: Arc<Mutex<Slot<T>>>,
    is_selected: bool,
}

struct List {
    only: Vec<String>,
    cases: RefCell<Vec<suite::Case<()>>>,
}

/// Whether `only` selects the case with this name. With it, a program leaves out what only other cases need.
pub fn selects(only: &[String], name: &str) -> bool {
    only.is_empty() || only.iter().any(|text| name.contains(text))
}

type Derive<T> = Box<dyn FnOnce(&T) + Send>;

struct Slot<T> {
    value: Option<T>,
    /// Each fills the slot of a stage from [`Stage::map`].
    derived: Vec<Derive<T>>,
}

impl<T> Slot<T> {
    fn empty() -> Arc<Mutex<Slot<T>>> {
        Arc::new(Mutex::new(Slot {
            value: None,
            derived: Vec::new(),
        }))
    }

    fn fill(&mut self, value: T) {
        self.derived.drain(..).for_each(|derive| derive(&value));
        self.value = Some(value);
    }
}

/// Runs the cases that `add` adds. If `only` is not empty, it selects the cases whose name contains one of its texts.
pub fn run(only: &[String], add: impl FnOnce(&Stage<()>)) -> Conclusion {
    suite::run_cases(collect(only, add))
}

fn collect(only: &[String], add: impl FnOnce(&Stage<()>)) -> Vec<suite::Case<()>> {
    let list = List {
        only: only.to_vec(),
        cases: RefCell::default(),
    };
    let first = Stage {
        list: Rc::new(list),
        slot: Slot::empty(),
        is_selected: true,
    };
    add(&first);
    let cases = first.list.cases.take();
    let is_unused = |text: &&String| !cases.iter().any(|case| case.name.contains(*text));
    if let Some(text) = only.iter().find(is_unused).cloned() {
        return vec![suite::Case::new("--only", move |()| {
            bail!("{text:?} selects no test")
        })];
    }
    first.slot.lock().fill(());
    cases
}

impl<T: Send + 'static> Stage<T> {
    /// Adds a case if it is selected.
    pub fn case<U: Send + 'static>(
        &self,
        name: &str,
        run: impl FnOnce(&mut T) -> Result<U> + Send + 'static,
    ) -> Stage<U> {
        if selects(&self.list.only, name) {
            self.step(name, run)
        } else {
            self.next(false)
        }
    }

    pub fn cases(&self, table: &[(&str, Case<T>)]) {
        for &(name, case) in table {
            self.case(name, move |value| case(value));
        }
    }

    /// Adds a case whatever its name is, because other cases need it.
    pub fn step<U: Send + 'static>(
        &self,
        name: &str,
        run: impl FnOnce(&mut T) -> Result<U> + Send + 'static,
    ) -> Stage<U> {
        let next = self.next(self.is_selected);
        let input = Arc::clone(&self.slot);
        let output = Arc::clone(&next.slot);
        self.push(suite::Case::new(name, move |()| {
            let value = run(input.lock().value.as_mut().ok_or(Skipped)?)?;
            output.lock().fill(value);
            Ok(())
        }));
        next
    }

    /// Adds a step that takes the value. It also runs after an interrupt, so it can clean up.
    pub fn finish(self, name: &str, run: impl FnOnce(T) -> Result<()> + Send + 'static) {
        let input = Arc::clone(&self.slot);
        let mut case = suite::Case::new(name, move |()| {
            run(input.lock().value.take().ok_or(Skipped)?)
        });
        case.cleans_up = true;
        self.push(case);
    }

    /// A stage whose value is made from the value of this one, as soon as that exists.
    pub fn map<U: Send + 'static>(&self, make: impl FnOnce(&T) -> U + Send + 'static) -> Stage<U> {
        let next = self.next(self.is_selected);
        let output = Arc::clone(&next.slot);
        let derive = move |value: &T| output.lock().fill(make(value));
        self.slot.lock().derived.push(Box::new(derive));
        next
    }

    fn next<U>(&self, is_selected: bool) -> Stage<U> {
        Stage {
            list: Rc::clone(&self.list),
            slot: Slot::empty(),
            is_selected,
        }
    }

    fn push(&self, case: suite::Case<()>) {
        if self.is_selected {
            self.list.cases.borrow_mut().push(case);
        }
    }
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    /// The error of each case, or "ok".
    fn outcomes(only: &[String]) -> Vec<String> {
        let cases = collect(only, |first| {
            let one = first.step("one", |()| Ok(1));
            let failed = one.case("fails", |one| -> Result<()> { bail!("got {one}") });
            failed.step("after the failure", |()| Ok(()));
            one.map(|one| one + 1)
                .finish("two", |two| bail!("got {two}"));
        });
        let outcome = |case: suite::Case<()>| match (case.run)(&()) {
            Ok(()) => "ok".to_owned(),
            Err(error) => error.to_string(),
        };
        cases.into_iter().map(outcome).collect()
    }

    #[test]
    fn only_the_cases_that_need_a_failed_one_are_skipped() {
        let skipped = Skipped.to_string();
        assert_eq!(outcomes(&[]), ["ok", "got 1", skipped.as_str(), "got 2"]);
    }

    #[test]
    fn a_step_is_left_out_only_with_the_case_that_it_needs() {
        assert_eq!(outcomes(&["one".to_owned()]), ["ok", "got 2"]);
    }

    #[test]
    fn a_text_that_selects_nothing_is_an_error() {
        for only in [&["other"][..], &["one", "other"], &["other", "fails"]] {
            let only = Vec::from_iter(only.iter().map(ToString::to_string));
            assert_eq!(outcomes(&only), [r#""other" selects no test"#]);
        }
    }
}
