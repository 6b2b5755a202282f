//! Prints and counts the results of the test cases of a suite.

use std::fmt::Debug;
use std::time::Instant;

use anyhow::{Context, Result, bail};
use serde_json::Value;

/// A test case that uses `T`, such as a cluster.
pub type Case<T> = fn(&T) -> Result<()>;

/// Counts passed and failed test cases and prints a line for each.
#[derive(Debug)]
pub struct Tally {
    passed: usize,
    failed: usize,
    started: Instant,
    only: Vec<String>,
}

impl Default for Tally {
    fn default() -> Self {
        Self {
            passed: 0,
            failed: 0,
            started: Instant::now(),
            only: Vec::new(),
        }
    }
}

impl Tally {
    /// Runs only the cases whose name contains one of these texts, or all cases if there is no text.
    pub fn only(texts: &[String]) -> Self {
        Self {
            only: texts.to_vec(),
            ..Self::default()
        }
    }

    /// Runs a test case if it is selected. Returns its result, or `None` if it failed or did not run.
    pub fn case<T>(&mut self, name: &str, case: impl FnOnce() -> Result<T>) -> Option<T> {
        let is_selected = self.only.is_empty() || self.only.iter().any(|text| name.contains(text));
        is_selected.then(|| self.step(name, case))?
    }

    /// Like [`Tally::case`], for a case that always runs, because other cases need it.
    pub fn step<T>(&mut self, name: &str, case: impl FnOnce() -> Result<T>) -> Option<T> {
        let started = Instant::now();
        match case() {
            Ok(value) => {
                self.passed += 1;
                println!("ok    {name} ({:.1} s)", started.elapsed().as_secs_f64());
                Some(value)
            }
            Err(error) => {
                self.failed += 1;
                println!("FAIL  {name}\n{error:#}");
                None
            }
        }
    }

    /// Runs the test cases of a table, one after another.
    pub fn cases<T>(&mut self, context: &T, cases: &[(&str, Case<T>)]) {
        for (name, case) in cases {
            self.case(name, || case(context));
        }
    }

    /// Prints the totals. Returns true if no case failed and at least one passed.
    pub fn close(&self) -> bool {
        println!("time {:.1} s", self.started.elapsed().as_secs_f64());
        println!("{} passed, {} failed", self.passed, self.failed);
        self.failed == 0 && self.passed > 0
    }
}

/// Returns an error unless `result` is an error whose text contains `expected`.
pub fn expect_error<T: Debug>(result: Result<T>, expected: &str) -> Result<()> {
    match result {
        Ok(value) => bail!("expected the error {expected:?}, but got {value:?}"),
        Err(error) if format!("{error:#}").contains(expected) => Ok(()),
        Err(error) => Err(error.context(format!("expected the error {expected:?}"))),
    }
}

/// Returns an error unless the API server rejects each spec. `cases` is a list of pairs: a spec, and a
/// part of the expected message.
pub fn expect_rejected(cases: Value, apply: impl Fn(&Value) -> Result<()>) -> Result<()> {
    let cases: Vec<(Value, String)> = serde_json::from_value(cases)?;
    for (spec, message) in cases {
        expect_error(apply(&spec), &message).with_context(|| spec.to_string())?;
    }
    Ok(())
}
