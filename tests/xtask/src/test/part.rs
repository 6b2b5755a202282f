//! Splits the suites of a run into parts, for machines that work side by side.

use std::cmp::Reverse;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::suites::{Kind, Suite};

/// The time limit of a compiler is for an empty cache on a slow machine. It counts with this time instead.
const COMPILER_TIME: Duration = Duration::from_secs(20 * 60);

/// Such as `2/6`. The first part has the number 1.
#[derive(Clone, Copy)]
pub struct Part {
    number: u8,
    count: u8,
}

impl FromStr for Part {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Part> {
        let (number, count) = text.split_once('/').context("expected a form like 2/6")?;
        let part = Part {
            number: number.parse()?,
            count: count.parse()?,
        };
        ensure!(
            (1..=part.count).contains(&part.number),
            "the parts have the numbers from 1 to {count}"
        );
        Ok(part)
    }
}

impl Part {
    /// Its share of the suites. The time limits of each part have about the same sum.
    pub fn of(self, mut suites: Vec<Suite>) -> Vec<Suite> {
        let mut sums = Vec::from_iter((1..=self.count).map(|number| (Duration::ZERO, number)));
        suites.sort_by_key(|suite| Reverse(weight(suite)));
        suites.retain(|suite| {
            sums.iter_mut().min().is_some_and(|(sum, number)| {
                *sum += weight(suite);
                *number == self.number
            })
        });
        suites
    }
}

fn weight(suite: &Suite) -> Duration {
    if suite.kind == Kind::Build {
        COMPILER_TIME
    } else {
        suite.time_limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suites::Tier;
    use crate::test::plan::choose;

    /// A job of GitHub has six hours. The rest is for its builds.
    const JOB_TIME: Duration = Duration::from_secs(280 * 60);

    #[test]
    fn the_parts_of_the_workflows_have_each_suite_once_and_fit_into_a_job() {
        for (workflow, tier) in [
            ("pull-request", Tier::Full),
            ("release", Tier::Full),
            ("nightly", Tier::All),
        ] {
            let text = xtask::paths::read(&format!(".github/workflows/{workflow}.yml")).unwrap();
            let list = text
                .lines()
                .find_map(|line| line.trim().strip_prefix("parts: "));
            let numbers: Vec<u8> = serde_json::from_str(list.unwrap().trim_matches('"')).unwrap();
            let suites = choose(tier, &[]).unwrap();
            let mut left = Vec::from_iter(suites.iter().map(|suite| suite.name));
            for number in &numbers {
                let part: Part = format!("{number}/{}", numbers.len()).parse().unwrap();
                let share = part.of(suites.clone());
                let time: Duration = share.iter().map(weight).sum();
                assert!(
                    !time.is_zero() && time <= JOB_TIME,
                    "{workflow} {number}: {time:?}"
                );
                for suite in share {
                    left.remove(left.iter().position(|name| *name == suite.name).unwrap());
                }
            }
            assert!(left.is_empty(), "{workflow} lacks {left:?}");
        }
    }

    #[test]
    fn a_part_that_does_not_exist_is_refused() {
        for text in ["", "2", "0/3", "4/3", "1/0", "-1/2", "1/2/3", "1/1000"] {
            assert!(text.parse::<Part>().is_err(), "{text}");
        }
    }
}
