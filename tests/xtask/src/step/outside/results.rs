//! Reads the results from the output of a Go test.

use std::collections::BTreeMap;
use std::fmt;

/// With `-test.v=test2json`, Go puts this character before each line of its own.
const MARKER: char = '\x16';

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Passed,
    Failed,
    Skipped,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// Such as `common/TestKVPut/NoTLS`.
    pub name: String,
    pub verdict: Verdict,
    /// The reason for a failure that Go's output does not explain.
    pub remark: Option<&'static str>,
}

impl Outcome {
    pub fn new(name: String, verdict: Verdict) -> Outcome {
        Outcome {
            name,
            verdict,
            remark: None,
        }
    }

    pub fn failure(name: String, remark: &'static str) -> Outcome {
        Outcome {
            name,
            verdict: Verdict::Failed,
            remark: Some(remark),
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.remark {
            Some(remark) => write!(formatter, "{}: {remark}", self.name),
            None => write!(formatter, "{}", self.name),
        }
    }
}

/// The outcomes of the innermost subtests. An outer test has an outcome only if it failed while its subtests did not.
pub fn parse(package: &str, function: &str, log: &str, has_succeeded: bool) -> Vec<Outcome> {
    let mut verdicts = BTreeMap::from([(function, None)]);
    for line in log.split(MARKER).skip(1) {
        let mut words = line.split_whitespace();
        let verdict = match (words.next(), words.next()) {
            (Some("==="), Some("RUN")) => None,
            (Some("---"), Some("PASS:")) => Some(Verdict::Passed),
            (Some("---"), Some("FAIL:")) => Some(Verdict::Failed),
            (Some("---"), Some("SKIP:")) => Some(Verdict::Skipped),
            _ => continue,
        };
        verdicts.extend(words.next().map(|name| (name, verdict)));
    }
    let mut outcomes = Vec::new();
    for (name, verdict) in &verdicts {
        let prefix = format!("{name}/");
        let inner = verdicts.iter().filter(|(it, _)| it.starts_with(&prefix));
        let inner = Vec::from_iter(inner.map(|(_, verdict)| *verdict));
        let is_counted = match verdict {
            Some(Verdict::Failed) => !inner.contains(verdict),
            _ => inner.is_empty(),
        };
        let name = format!("{package}/{name}");
        match verdict {
            None => outcomes.push(Outcome::failure(name, "did not finish")),
            Some(verdict) if is_counted => outcomes.push(Outcome::new(name, *verdict)),
            Some(_) => {}
        }
    }
    let has_panicked = log.lines().any(|line| line.starts_with("panic: "));
    let is_explained = outcomes.iter().any(|it| it.verdict == Verdict::Failed) && !has_panicked;
    if !has_succeeded && !is_explained {
        let name = format!("{package}/{function}");
        outcomes.push(Outcome::failure(name, "the test program failed"));
    }
    outcomes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(log: &str, has_succeeded: bool) -> String {
        let outcomes = parse("p", "T", &log.replace('^', "\x16"), has_succeeded);
        let lines = outcomes.iter().map(|it| format!("{:?} {it}", it.verdict));
        Vec::from_iter(lines).join(", ")
    }

    #[test]
    fn only_the_innermost_tests_count() {
        let log = "^=== RUN   T\n^=== RUN   T/a\n--- FAIL: quoted (0s)\n^--- PASS: T/a (1s)\n\
            ^--- SKIP: T/ab (0s)\n^--- FAIL: T/b/c (0s)\n^--- FAIL: T/b (0s)\n^--- FAIL: T (1s)\n^FAIL\n";
        let expected = "Passed p/T/a, Skipped p/T/ab, Failed p/T/b/c";
        assert_eq!(summary(log, false), expected);
    }

    #[test]
    fn a_failure_outside_the_subtests_counts() {
        let log = "^--- PASS: T/a (1s)\n^--- FAIL: T (1s)\n";
        assert_eq!(summary(log, false), "Failed p/T, Passed p/T/a");
        let expected = "Passed p/T, Failed p/T: the test program failed";
        assert_eq!(summary("^--- PASS: T (1s)\n", false), expected);
        assert_eq!(summary("^--- PASS: T (1s)\n", true), "Passed p/T");
    }

    #[test]
    fn a_test_that_does_not_finish_has_failed() {
        assert_eq!(summary("^PASS\n", true), "Failed p/T: did not finish");
        // The panic ends the later subtests too, so it fails the test even if `T/a` is on the skip list.
        let log = "^--- FAIL: T/a (1s)\n^--- FAIL: T (1s)\npanic: nil\n";
        let expected = "Failed p/T/a, Failed p/T: the test program failed";
        assert_eq!(summary(log, false), expected);
    }
}
