//! Counts and prints the results of checks.

use std::fmt::Display;

/// At most this many problems are printed for a failed check. All violations that the checkers find are in
/// `violations.txt` in the directory of the run.
const MAX_LINES: usize = 5;

/// Longer lines are cut off after this many characters.
const MAX_LINE_CHARS: usize = 900;

/// Counts passed and failed checks.
#[derive(Debug, Default)]
pub struct Tally {
    pub passed: u32,
    pub failed: u32,
    /// The run has a planted fault, so failed checks are expected.
    pub expects_failure: bool,
    /// If this is `Some`, lines are collected here and not printed.
    pub held_lines: Option<Vec<String>>,
}

impl Tally {
    /// A tally that prints nothing, for a run beside other runs.
    #[must_use]
    pub fn quiet() -> Tally {
        Tally {
            held_lines: Some(Vec::new()),
            ..Tally::default()
        }
    }

    /// Prints a line that is not a check.
    pub fn note(&mut self, line: String) {
        match &mut self.held_lines {
            Some(lines) => lines.push(line),
            None => println!("{line}"),
        }
    }

    /// Records a check. The check has passed if `problems` is empty. Returns true if it has passed.
    pub fn check<T: Display>(&mut self, name: &str, problems: &[T]) -> bool {
        if problems.is_empty() {
            self.passed += 1;
            self.note(format!("ok      {name}"));
            return true;
        }
        self.failed += 1;
        let (word, lines) = match self.expects_failure {
            true => ("broken", 1),
            false => ("FAILED", MAX_LINES),
        };
        self.note(format!("{word}  {name}: {} found", problems.len()));
        for problem in problems.iter().take(lines) {
            // With `#` the text of an error contains its causes.
            let line: String = format!("{problem:#}")
                .chars()
                .take(MAX_LINE_CHARS)
                .collect();
            self.note(format!("        {line}"));
        }
        false
    }

    /// Records a check that returned a `Result`.
    pub fn outcome<E: Display>(&mut self, name: &str, outcome: Result<(), E>) -> bool {
        match outcome {
            Ok(()) => self.check::<&str>(name, &[]),
            Err(reason) => self.check(name, &[reason]),
        }
    }

    /// # Errors
    /// If a check failed, or there was none.
    pub fn result(&self) -> anyhow::Result<()> {
        let (passed, failed) = (self.passed, self.failed);
        println!("{passed} checks passed, {failed} failed");
        anyhow::ensure!(failed == 0, "{failed} checks failed");
        anyhow::ensure!(passed > 0, "there was no check");
        Ok(())
    }
}
