//! Runs suites of slow test cases like ordinary Rust tests, with filters, `--list` and `--exact`.
//!
//! All cases of a program would take hours, so it needs a filter. It fails if the command line selects no case.

mod shard;

use std::fmt;
use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::{Args, Parser};
pub use libtest_mimic::Conclusion;
use libtest_mimic::{Arguments, Completion, Trial};

use self::shard::Shard;
use crate::interrupt;

/// The exit code if this machine can run none of the selected cases.
pub const ALL_SKIPPED: u8 = 77;

/// A group of test cases. `F` has the flags of the command line. `P` has the programs and settings that
/// the cases use.
pub struct Suite<F, P> {
    pub name: &'static str,
    /// One line for the list of suites.
    pub about: &'static str,
    pub cases: fn(&F) -> Vec<Case<P>>,
}

type Run<P> = Box<dyn FnOnce(&P) -> Result<()> + Send>;

/// A test case. Its name is unique in its suite.
pub struct Case<P> {
    pub(crate) name: String,
    /// Something that the case needs but this machine does not have. If it is `Some`, the case is skipped.
    missing: Option<&'static str>,
    /// The case also runs after an interrupt.
    pub(crate) cleans_up: bool,
    /// The case shares state with the case before it, so both run in one process.
    pub(crate) shares_state: bool,
    pub(crate) run: Run<P>,
}

/// The error of a case that did not run, because a case that it needs has failed.
#[derive(Debug)]
pub(crate) struct Skipped;

impl fmt::Display for Skipped {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("needs a case that has failed")
    }
}

impl std::error::Error for Skipped {}

impl<P> Case<P> {
    pub fn new(
        name: impl Into<String>,
        run: impl FnOnce(&P) -> Result<()> + Send + 'static,
    ) -> Case<P> {
        Case {
            name: name.into(),
            missing: None,
            cleans_up: false,
            shares_state: false,
            run: Box::new(run),
        }
    }

    /// Skips the case unless `exists` is true. `need` is what the case needs, for example `root`.
    #[must_use]
    pub fn needs(mut self, need: &'static str, exists: bool) -> Case<P> {
        if !exists {
            self.missing = Some(need);
        }
        self
    }
}

/// The command line: the arguments of every Rust test, and the flags of the test program.
#[derive(Parser)]
#[command(after_help = "Without a FILTER, the program lists its suites and fails.")]
struct CommandLine<F: Args> {
    #[command(flatten)]
    test: Arguments,
    #[command(flatten)]
    flags: F,
    /// Run only this share of the cases
    #[arg(long, hide = true)]
    shard: Option<Shard>,
}

/// Runs the cases that the command line selects, one after another. With `--test-threads`, that many processes share
/// the cases. The function `prepare` gets the names of the suites that contain these cases. It finds or builds the
/// programs that the cases need.
///
/// After an interrupt, no further case starts, but the program still drops what the cases share: processes,
/// mounts and temporary folders.
pub fn run<F: Args, P: Send + Sync + 'static>(
    suites: &[Suite<F, P>],
    prepare: impl FnOnce(F, &[&str]) -> Result<P>,
) -> ExitCode {
    run_selected(CommandLine::parse(), suites, prepare).unwrap_or_else(|error| {
        eprintln!("{error:#}");
        ExitCode::FAILURE
    })
}

fn run_selected<F: Args, P: Send + Sync + 'static>(
    line: CommandLine<F>,
    suites: &[Suite<F, P>],
    prepare: impl FnOnce(F, &[&str]) -> Result<P>,
) -> Result<ExitCode> {
    let CommandLine {
        mut test,
        flags,
        shard,
    } = line;
    // The cases of a process share its ports and its output.
    let processes = test.test_threads.replace(1).unwrap_or(1);
    if test.filter.is_none() && !test.list {
        print_suites(suites);
        return Ok(ExitCode::FAILURE);
    }
    let (groups, suite_names) = select(&test, suites, &flags);
    // Otherwise `cargo xtask test` would not notice that a suite was renamed.
    ensure!(!groups.is_empty(), "no test is selected; see `--list`");
    let processes = processes.min(groups.len());
    if shard.is_none() && processes > 1 && !test.list {
        interrupt::listen()?;
        return shard::run_side_by_side(processes);
    }
    let selected = shard.unwrap_or(Shard::WHOLE).of(groups);
    if test.list {
        let trial = |case: Case<P>| Trial::test(case.name, || Ok(()));
        return Ok(
            libtest_mimic::run(&test, selected.into_iter().map(trial).collect()).exit_code(),
        );
    }
    interrupt::listen()?;
    let programs = Arc::new(prepare(flags, &suite_names).context("cannot prepare the tests")?);
    let trial = |case| trial(case, Arc::clone(&programs));
    let conclusion = libtest_mimic::run(&test, selected.into_iter().map(trial).collect());
    if conclusion.num_passed + conclusion.num_failed == 0 {
        eprintln!("no test has run");
        return Ok(ExitCode::from(ALL_SKIPPED));
    }
    Ok(conclusion.exit_code())
}

/// The selected cases, in groups that share state, and the names of their suites.
fn select<F, P>(
    test: &Arguments,
    suites: &[Suite<F, P>],
    flags: &F,
) -> (Vec<Vec<Case<P>>>, Vec<&'static str>) {
    let mut groups = vec![Vec::new()];
    let mut suite_names = Vec::new();
    for suite in suites {
        for mut case in (suite.cases)(flags) {
            case.name = format!("{}::{}", suite.name, case.name);
            if !case.shares_state {
                groups.push(Vec::new());
            }
            if is_selected(test, suites, suite.name, &case.name)
                && let Some(group) = groups.last_mut()
            {
                suite_names.push(suite.name);
                group.push(case);
            }
        }
    }
    groups.retain(|group| !group.is_empty());
    suite_names.dedup();
    (groups, suite_names)
}

/// Runs these cases one after another, for a program that has its own command line.
pub(crate) fn run_cases(cases: Vec<Case<()>>) -> Conclusion {
    let test = Arguments {
        test_threads: Some(1),
        ..Arguments::default()
    };
    let trial = |case| trial(case, Arc::new(()));
    libtest_mimic::run(&test, cases.into_iter().map(trial).collect())
}

/// Whether the filter of the command line selects `case`. The filter is the name of a suite, or a part of the
/// name of a case.
fn is_selected<F, P>(test: &Arguments, suites: &[Suite<F, P>], suite: &str, case: &str) -> bool {
    let is_other_suite =
        |other: &Suite<F, P>| other.name != suite && test.filter.as_deref() == Some(other.name);
    !suites.iter().any(is_other_suite) && !test.is_filtered_out(&Trial::test(case, || Ok(())))
}

fn trial<P: Send + Sync + 'static>(case: Case<P>, programs: Arc<P>) -> Trial {
    let Case {
        name,
        missing,
        cleans_up,
        run,
        ..
    } = case;
    if let Some(need) = missing {
        println!("skipped, needs {need}: {name}");
    }
    let run_and_print_time = move || {
        if interrupt::requested() && !cleans_up {
            return Err("interrupted".into());
        }
        let begin = Instant::now();
        let result = run(&programs);
        // libtest-mimic has already printed the name of the case on this line. It adds the result after our
        // text.
        print!("({:.1} s) ", begin.elapsed().as_secs_f64());
        std::io::stdout().flush()?;
        match result {
            Ok(()) => Ok(Completion::Completed),
            Err(error) if error.is::<Skipped>() => Ok(Completion::ignored_with(error)),
            Err(error) => Err(format!("{error:#}").into()),
        }
    };
    Trial::ignorable_test(name, run_and_print_time).with_ignored_flag(missing.is_some())
}

fn print_suites<F, P>(suites: &[Suite<F, P>]) {
    println!(
        "These tests run only with a filter: the name of a suite, or a part of the name of a test."
    );
    println!(
        "`cargo xtask test --all` runs all of them. `--list` lists the tests. The suites are:"
    );
    for suite in suites {
        println!("  {:<20} {}", suite.name, suite.about);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::SharedCases;

    #[derive(Args)]
    struct NoFlags {}

    fn passes(arguments: &str) -> bool {
        let suites = [Suite::<NoFlags, ()> {
            name: "one",
            about: "",
            cases: |_| {
                vec![
                    Case::new("plain", |()| Ok(())),
                    Case::new("mounts", |()| Ok(())).needs("root", false),
                ]
            },
        }];
        let line = format!("program --logfile /dev/null {arguments}");
        let outcome = run_selected(
            CommandLine::parse_from(line.split_whitespace()),
            &suites,
            |_, _| Ok(()),
        );
        outcome.is_ok_and(|code| code == ExitCode::SUCCESS)
    }

    #[test]
    fn the_shards_have_each_selected_case_once_and_keep_shared_state_together() {
        let suites = [Suite::<NoFlags, ()> {
            name: "one",
            about: "",
            cases: |_| {
                let mut shared = SharedCases::new(|()| Ok(()));
                for name in ["skipped", "b", "c"] {
                    shared.add(name, |(), ()| Ok(()));
                }
                let [a, d, e] = ["a", "d", "e"].map(|name| Case::new(name, |()| Ok(())));
                Vec::from_iter([a].into_iter().chain(shared.into_cases()).chain([d, e]))
            },
        }];
        let test = Arguments::from_iter(["program", "one", "--skip", "skipped"]);
        let names = |shard: &str| {
            let (groups, _) = select(&test, &suites, &NoFlags {});
            let cases = shard.parse::<Shard>().unwrap().of(groups);
            Vec::from_iter(cases.into_iter().map(|case| case.name.replace("one::", ""))).concat()
        };
        assert_eq!(["0/3", "1/3", "2/3"].map(names), ["ae", "bc", "d"]);
        assert_eq!(names("0/1"), "abcde");
    }

    #[test]
    fn a_program_that_runs_no_case_fails() {
        for arguments in ["one", "plain"] {
            assert!(passes(arguments), "{arguments}");
        }
        for arguments in ["", "typo", "one --skip one", "mounts"] {
            assert!(!passes(arguments), "{arguments}");
        }
    }
}
