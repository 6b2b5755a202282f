//! Follows the README and the pages of `docs/use` as a new user does, and compares what they show with what happens.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result, bail, ensure};
use mainstay_harness::manual::section;
use mainstay_harness::manual::shown::{Step, steps};
use xtask::paths;

use super::computer::{self, Computer};
use super::terminal::Terminal;
use crate::support::case::Case;
use crate::support::options::Options;

const FOLDER: &str = "docs/use";
/// This page starts the cluster for the other ones.
const OVERVIEW: &str = "docs/concepts/overview.md";
/// These pages do not continue the overview.
const OTHER_PAGES: &[&str] = &["client.md", "commands.md", "controller.md"];
const READ_A_KEY: &str = "docs/use/commands.md#read-a-key-now-or-earlier";
/// The programs that the README names, besides cargo. No other one is on the `PATH`.
pub const README_PROGRAMS: &[&str] = &["c++", "make", "curl"];
/// What the overview names too, and the standard tools that the examples use.
const MORE_PROGRAMS: &[&str] = &["etcdctl", "jq", "base64", "cut", "echo", "sh"];

/// The section of the README that starts a cluster. Other pages continue with that cluster.
pub const STORE: &str = "Run the store";
const CONTROLLER: &str = "Write a controller";

/// A section of the README, as a page for [`follow_texts`].
pub fn readme(heading: &str) -> Result<(&'static str, String)> {
    Ok(("README.md", section(&paths::read("README.md")?, heading)?))
}

/// Cases for the README, and one for each page with examples.
pub fn cases() -> Vec<Case> {
    let mut cases = vec![
        Case::new("the README: the store", |options| {
            follow_texts(&Computer::new(options, README_PROGRAMS)?, &[readme(STORE)?])
        }),
        Case::new("the README: the demo", |options| {
            follow_texts(
                &Computer::new(options, README_PROGRAMS)?,
                &[readme(CONTROLLER)?],
            )
        }),
        Case::new(READ_A_KEY, |options| {
            let pages = [readme(STORE)?, (READ_A_KEY, paths::read_page(READ_A_KEY)?)];
            follow_texts(&Computer::new(options, README_PROGRAMS)?, &pages)
        }),
    ];
    match pages_with_examples() {
        Ok(names) => cases.extend(names.into_iter().map(page_case)),
        Err(error) => cases.push(Case::new(FOLDER, |_| Err(error))),
    }
    let can_run = computer::is_possible();
    let with_need = |case: Case| case.needs("network namespaces", can_run);
    cases.into_iter().map(with_need).collect()
}

fn pages_with_examples() -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(paths::checkout()?.join(FOLDER))? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if !OTHER_PAGES.contains(&name.as_str())
            && paths::read(&format!("{FOLDER}/{name}"))?.contains("```sh")
        {
            names.push(name);
        }
    }
    ensure!(!names.is_empty(), "no page of {FOLDER} has an example");
    names.sort();
    Ok(names)
}

fn page_case(name: String) -> Case {
    let page = format!("{FOLDER}/{name}");
    Case::new(page.clone(), move |options| {
        let programs = [README_PROGRAMS, MORE_PROGRAMS].concat();
        follow(options, &programs, &[OVERVIEW, &page])
    })
}

fn follow(options: &Options, programs: &[&str], pages: &[&str]) -> Result<()> {
    let read = pages.iter().map(|page| Ok((*page, paths::read(page)?)));
    follow_texts(
        &Computer::new(options, programs)?,
        &read.collect::<Result<Vec<_>>>()?,
    )
}

/// Takes the name and the text of each page.
pub fn follow_texts(computer: &Computer, pages: &[(&str, String)]) -> Result<()> {
    let mut reader = Reader {
        computer,
        first: Terminal::shell(computer)?,
        others: BTreeMap::new(),
    };
    for (page, text) in pages {
        let steps = steps(text).with_context(|| page.to_string())?;
        ensure!(!steps.is_empty(), "{page} has no example");
        for (line, step) in steps {
            let outcome = reader.perform(step);
            outcome.with_context(|| format!("{page}:{line}"))?;
        }
    }
    Ok(())
}

struct Reader<'a> {
    computer: &'a Computer,
    first: Terminal,
    others: BTreeMap<String, Terminal>,
}

impl Reader<'_> {
    fn perform(&mut self, step: Step) -> Result<()> {
        match step {
            Step::Run { script, shown } => self.first.run(&script, shown.as_deref()),
            Step::Start { terminal, script } => {
                if let Some(mut earlier) = self.others.remove(&terminal) {
                    earlier.press_ctrl_c()?;
                }
                let started = Terminal::start(self.computer, &script)?;
                self.others.insert(terminal, started);
                Ok(())
            }
            Step::Expect { terminal, shown } => self.other(&terminal)?.wait_for(&shown),
            Step::CtrlC { terminal } => self.other(&terminal)?.press_ctrl_c(),
        }
    }

    fn other(&mut self, name: &str) -> Result<&mut Terminal> {
        match self.others.get_mut(name) {
            Some(terminal) => Ok(terminal),
            None => bail!("no command was started in terminal {name}"),
        }
    }
}
