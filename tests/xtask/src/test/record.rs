//! The record of the last run, for `cargo xtask test --failed`. It is written when a run begins and whenever a suite
//! passes. So it is also right after a run that was killed.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result, bail};

use super::plan::Plan;
use crate::suites::{SUITES, Tier};

const FILE: &str = "last-run";
/// The first line of the file says which form the suites had. Each further line is the name of a suite.
const QUICK: &str = "short forms, quick build";
const SHORT: &str = "short forms";
const LONG: &str = "long forms";

#[derive(Debug, PartialEq, Eq)]
pub struct Record {
    pub tier: Tier,
    /// The suites that have not passed: they failed, were skipped, or did not start or end.
    pub open: Vec<String>,
}

impl Record {
    /// The record of a run in which no suite has passed yet.
    pub fn of(plan: &Plan) -> Record {
        let skipped = plan.skipped.iter().map(|(suite, _)| suite);
        let suites = plan.suites.iter().chain(skipped);
        Record {
            tier: plan.tier,
            open: suites.map(|suite| suite.name.to_owned()).collect(),
        }
    }

    /// Adds the open suites of an earlier run. A run of a few suites must not hide that others have failed.
    pub fn keep_open(&mut self, earlier: Record) {
        for name in earlier.open {
            let exists = SUITES.iter().any(|suite| suite.name == name);
            if exists && !self.open.contains(&name) {
                self.open.push(name);
                self.tier = self.tier.max(earlier.tier);
            }
        }
    }

    pub fn read(folder: &Path) -> Result<Record> {
        let path = folder.join(FILE);
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                bail!("there is no earlier run to repeat; run `cargo xtask test` first")
            }
            text => text.with_context(|| format!("cannot read {}", path.display()))?,
        };
        let mut lines = text.lines();
        let tier = match lines.next() {
            Some(QUICK) => Tier::Test,
            Some(SHORT) => Tier::Full,
            Some(LONG) => Tier::All,
            _ => bail!("{} is damaged; run `cargo xtask test`", path.display()),
        };
        let open = lines.map(str::to_owned).collect();
        Ok(Record { tier, open })
    }

    pub fn write(&self, folder: &Path) -> Result<()> {
        let form = match self.tier {
            Tier::All => LONG,
            Tier::Full => SHORT,
            _ => QUICK,
        };
        let path = folder.join(FILE);
        let temporary = path.with_extension("new");
        fs::write(&temporary, format!("{form}\n{}", self.open.join("\n")))
            .and_then(|()| fs::rename(&temporary, &path))
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_of_a_few_suites_keeps_the_other_failures() {
        let record = |tier, names: &[&str]| Record {
            tier,
            open: names.iter().map(|name| (*name).to_owned()).collect(),
        };
        let mut new = record(Tier::Test, &["fmt"]);
        new.keep_open(record(Tier::All, &["half", "fmt", "renamed"]));
        assert_eq!(new, record(Tier::All, &["fmt", "half"]));
    }

    #[test]
    fn the_record_has_the_form_and_the_suites_that_did_not_pass() -> Result<()> {
        let folder = std::env::temp_dir().join(format!("xtask-record-{}", std::process::id()));
        fs::create_dir_all(&folder)?;
        let error = Record::read(&folder).unwrap_err().to_string();
        assert!(error.contains("no earlier run"), "{error}");

        let only = ["half".to_owned(), "disks".to_owned()];
        for tier in [Tier::Test, Tier::Full, Tier::All] {
            let mut record = Record::of(&Plan::new(tier, &only, |_| false)?);
            assert_eq!(record.open, ["programs", "half", "disks"]);
            for open in [3, 1, 0] {
                record.open.truncate(open);
                record.write(&folder)?;
                assert_eq!(Record::read(&folder)?, record);
            }
        }

        fs::write(folder.join(FILE), "")?;
        assert!(Record::read(&folder).is_err());
        Ok(fs::remove_dir_all(&folder)?)
    }
}
