//! Test cases that share state, for example a running cluster.

use std::sync::Arc;

use anyhow::{Context, Result, bail};
use parking_lot::Mutex;

use crate::interrupt;
use crate::suite::Case;

type Start<P, S> = Box<dyn FnOnce(&P) -> Result<S> + Send>;
type Step<P, S> = Box<dyn FnOnce(&P, &mut S) -> Result<()> + Send>;

/// Builds cases that share the state `S`. The first case that runs creates the state. The state is dropped
/// after the last case. `P` is the argument that every [`Case`] receives.
pub struct SharedCases<P, S> {
    shared: Arc<Mutex<Shared<P, S>>>,
    cases: Vec<Case<P>>,
}

struct Shared<P, S> {
    start: Option<Start<P, S>>,
    /// The state, or the reason why it could not be created.
    state: Option<Result<S, String>>,
    /// One step for each case. `None` once the step has started.
    steps: Vec<Option<Step<P, S>>>,
    /// `None` for steps that have not run, and for those that panicked.
    results: Vec<Option<Result<(), String>>>,
}

impl<P: 'static, S: Send + 'static> SharedCases<P, S> {
    pub fn new(start: impl FnOnce(&P) -> Result<S> + Send + 'static) -> SharedCases<P, S> {
        let shared = Shared {
            start: Some(Box::new(start)),
            state: None,
            steps: Vec::new(),
            results: Vec::new(),
        };
        SharedCases {
            shared: Arc::new(Mutex::new(shared)),
            cases: Vec::new(),
        }
    }

    /// Adds a case that does not depend on the other ones.
    pub fn add(
        &mut self,
        name: impl Into<String>,
        step: impl FnOnce(&P, &mut S) -> Result<()> + Send + 'static,
    ) {
        let first_step = self.cases.len();
        self.push(name.into(), first_step, Box::new(step));
    }

    /// Adds a case that needs the effects of all cases before it. If a filter selects only this case, the
    /// earlier cases still run first.
    pub fn add_dependent(
        &mut self,
        name: impl Into<String>,
        step: impl FnOnce(&P, &mut S) -> Result<()> + Send + 'static,
    ) {
        self.push(name.into(), 0, Box::new(step));
    }

    fn push(&mut self, name: String, first_step: usize, step: Step<P, S>) {
        let last_step = self.cases.len();
        {
            let mut shared = self.shared.lock();
            shared.steps.push(Some(step));
            shared.results.push(None);
        }
        let shared = Arc::clone(&self.shared);
        let run = move |programs: &P| shared.lock().run(programs, first_step, last_step);
        let mut case = Case::new(name, run);
        case.shares_state = last_step > 0;
        self.cases.push(case);
    }

    pub fn into_cases(self) -> Vec<Case<P>> {
        self.cases
    }
}

impl<P, S> Shared<P, S> {
    /// Runs the steps with the indexes `first..=last`, except those that have already run. Returns the result of the
    /// step with the index `last`.
    fn run(&mut self, programs: &P, first: usize, last: usize) -> Result<()> {
        if let Some(start) = self.start.take() {
            let state = start(programs);
            self.state = Some(state.map_err(|error| format!("{error:#}")));
        }
        let state = match &mut self.state {
            Some(Ok(state)) => state,
            Some(Err(error)) => bail!("cannot start: {error}"),
            None => bail!("the function that creates the shared state panicked"),
        };
        for index in first..=last {
            if interrupt::requested() {
                bail!("interrupted");
            }
            if let Some(step) = self.steps.get_mut(index).and_then(Option::take)
                && let Some(result) = self.results.get_mut(index)
            {
                *result = Some(step(programs, state).map_err(|error| format!("{error:#}")));
            }
        }
        let result = self.results.get(last).cloned().flatten();
        result
            .context("the case panicked")?
            .map_err(anyhow::Error::msg)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds the number to the shared list, and fails with the list as its error.
    fn push(number: u32) -> impl FnOnce(&(), &mut Vec<u32>) -> Result<()> + Send + 'static {
        move |(), list| {
            list.push(number);
            bail!("{list:?}")
        }
    }

    /// Three cases. The last one needs the others.
    fn cases() -> Vec<Case<()>> {
        let mut cases = SharedCases::new(|()| Ok(Vec::new()));
        cases.add("1", push(1));
        cases.add("2", push(2));
        cases.add_dependent("3", push(3));
        cases.into_cases()
    }

    fn run(cases: Vec<Case<()>>, order: &[usize]) -> Vec<String> {
        let mut cases: Vec<_> = cases.into_iter().map(Some).collect();
        let run = |at: &usize| {
            (cases[*at].take().unwrap().run)(&())
                .unwrap_err()
                .to_string()
        };
        order.iter().map(run).collect()
    }

    #[test]
    fn a_dependent_case_runs_the_earlier_ones_first_and_only_once() {
        assert_eq!(run(cases(), &[2, 0]), ["[1, 2, 3]", "[1]"]);
        assert_eq!(run(cases(), &[1, 2]), ["[2]", "[2, 1, 3]"]);
    }

    #[test]
    fn without_the_shared_state_every_case_fails() {
        let mut cases = SharedCases::new(|()| -> Result<()> { bail!("no server") });
        cases.add("1", |(), ()| Ok(()));
        cases.add("2", |(), ()| Ok(()));
        let expected = "cannot start: no server";
        assert_eq!(run(cases.into_cases(), &[0, 1]), [expected, expected]);
    }
}
