//! The skip lists. They are the tables of the manual's page, so the page names every test that does not pass.

use anyhow::Result;
use xtask::paths;

use super::Suite;
use super::results::{Outcome, Verdict};

const PAGE: &str = "docs/reference/outside-tests.md";
const NOT_LISTED: &str = "skipped itself, but the manual does not list it";
const NOT_FOUND: &str = "the manual lists it as skipped, but no skipped test has this name";

/// Names of tests, in which `*` stands for any text.
pub struct Skips {
    /// The tests that we skip.
    ours: Vec<String>,
    /// The tests that skip themselves.
    theirs: Vec<String>,
}

impl Skips {
    pub fn read(suite: Suite, is_etcd: bool) -> Result<Skips> {
        let table = |anchor: &str| -> Result<Vec<String>> {
            let mut names = first_column(&paths::read_page(&format!("{PAGE}#{anchor}"))?);
            names.retain(|name| name.starts_with("common/") == (suite == Suite::Etcd));
            Ok(names)
        };
        Ok(Skips {
            ours: match is_etcd {
                true => Vec::new(),
                false => table("tests-that-we-skip")?,
            },
            theirs: table("tests-that-skip-themselves")?,
        })
    }

    pub fn excludes(&self, name: &str) -> bool {
        self.ours.iter().any(|pattern| matches(pattern, name))
    }

    /// An excluded subtest runs with its siblings, but its result is ignored.
    pub fn judge(&self, outcome: Outcome) -> Outcome {
        let is_listed = self.theirs.iter().any(|it| matches(it, &outcome.name));
        if self.excludes(&outcome.name) {
            Outcome::new(outcome.name, Verdict::Skipped)
        } else if outcome.verdict == Verdict::Skipped && !is_listed {
            Outcome::failure(outcome.name, NOT_LISTED)
        } else {
            outcome
        }
    }

    /// A failure for each entry that matches no skipped test of a whole run.
    pub fn unused(&self, outcomes: &[Outcome]) -> Vec<Outcome> {
        let skipped = || outcomes.iter().filter(|it| it.verdict == Verdict::Skipped);
        let patterns = self.ours.iter().chain(&self.theirs);
        patterns
            .filter(|pattern| !skipped().any(|outcome| matches(pattern, &outcome.name)))
            .map(|pattern| Outcome::failure(pattern.clone(), NOT_FOUND))
            .collect()
    }
}

/// The code spans in the first cells of a table.
fn first_column(section: &str) -> Vec<String> {
    let rows = section.lines().filter_map(|line| line.strip_prefix('|'));
    let cells = rows.filter_map(|row| row.split('|').next());
    let spans = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
    spans.map(str::to_owned).collect()
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else {
        return pattern == name;
    };
    name.strip_prefix(start).is_some_and(|name| {
        let mut tails = (0..=name.len()).filter_map(|index| name.get(index..));
        tails.any(|tail| matches(rest, tail))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn skips() -> Skips {
        Skips {
            ours: first_column("| test | why |\n|---|---|\n| `p/A`, `p/B/*/x` | `p/C` |\n"),
            theirs: vec!["p/D*".to_owned()],
        }
    }

    #[test]
    fn only_listed_tests_may_be_skipped() {
        for (name, verdict, expected) in [
            ("p/A", Verdict::Failed, Verdict::Skipped),
            ("p/AB", Verdict::Failed, Verdict::Failed),
            ("p/B/1/2/x", Verdict::Failed, Verdict::Skipped),
            ("p/B/1/xy", Verdict::Passed, Verdict::Passed),
            ("p/C", Verdict::Skipped, Verdict::Failed),
            ("p/D", Verdict::Skipped, Verdict::Skipped),
            ("p/D", Verdict::Failed, Verdict::Failed),
        ] {
            let judged = skips().judge(Outcome::new(name.to_owned(), verdict));
            assert_eq!(judged.verdict, expected, "{name}");
        }
    }

    #[test]
    fn an_entry_without_a_skipped_test_is_a_failure() {
        let outcomes = [("p/A", Verdict::Skipped), ("p/D", Verdict::Passed)];
        let outcomes = outcomes.map(|(name, verdict)| Outcome::new(name.to_owned(), verdict));
        let unused = skips().unused(&outcomes).into_iter().map(|it| it.name);
        assert_eq!(Vec::from_iter(unused), ["p/B/*/x", "p/D*"]);
    }

    #[test]
    fn the_page_has_the_tables() {
        let skips = Skips::read(Suite::Etcd, false).unwrap();
        assert!(skips.excludes("common/TestAuthority") && !skips.theirs.is_empty());
        assert!(Skips::read(Suite::Etcd, true).unwrap().ours.is_empty());
    }
}
