//! Runs suites of slow test cases like ordinary Rust tests, with filters, `--list` and `--exact`.
//!
//! A test program has two targets with the same content: `cargo test` runs the one in `tests/`, and
//! `cargo xtask test` runs the one in `src/main.rs`. Without a filter, each target only lists its suites. If it
//! ran all cases, `cargo test --workspace` would take hours.

use std::fmt;
use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Instant;

use anyhow::Result;
use clap::{Args, Parser};
pub use libtest_mimic::Conclusion;
use libtest_mimic::{Arguments, Completion, Trial};

use crate::interrupt;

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
    name: String,
    /// Something that the case needs but this machine does not have. If it is `Some`, the case is skipped.
    missing: Option<&'static str>,
    /// The case also runs after an interrupt.
    pub(crate) cleans_up: bool,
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
#[command(after_help = "Without a FILTER, the program only lists its suites.")]
struct CommandLine<F: Args> {
    #[command(flatten)]
    test: Arguments,
    #[command(flatten)]
    flags: F,
}

/// Runs the cases that the command line selects, one after another. The function `prepare` gets the names of
/// the suites that contain these cases. It finds or builds the programs that the cases need. If `prepare` fails,
/// the test program exits.
///
/// After an interrupt, no further case starts, but the program still drops what the cases share: processes,
/// mounts and temporary folders.
pub fn run<F: Args, P: Send + Sync + 'static>(
    suites: &[Suite<F, P>],
    prepare: impl FnOnce(F, &[&str]) -> Result<P>,
) -> Conclusion {
    let CommandLine { mut test, flags } = CommandLine::<F>::parse();
    // Each case starts several servers, and some cases measure time.
    test.test_threads = Some(1);
    if test.filter.is_none() && !test.list {
        print_suites(suites);
        return libtest_mimic::run(&test, Vec::new());
    }
    let (mut selected, mut suite_names, mut filtered_out) = (Vec::new(), Vec::new(), 0);
    for suite in suites {
        for mut case in (suite.cases)(&flags) {
            case.name = format!("{}::{}", suite.name, case.name);
            if is_selected(&test, suites, suite.name, &case.name) {
                suite_names.push(suite.name);
                selected.push(case);
            } else {
                filtered_out += 1;
            }
        }
    }
    suite_names.dedup();
    if test.list {
        let trial = |case: Case<P>| Trial::test(case.name, || Ok(()));
        return libtest_mimic::run(&test, selected.into_iter().map(trial).collect());
    }
    if selected.is_empty() {
        let mut conclusion = libtest_mimic::run(&test, Vec::new());
        conclusion.num_filtered_out = filtered_out;
        return conclusion;
    }
    let programs = match interrupt::listen().and_then(|()| prepare(flags, &suite_names)) {
        Ok(programs) => Arc::new(programs),
        Err(error) => {
            eprintln!("cannot prepare the tests: {error:#}");
            std::process::exit(1);
        }
    };
    let trial = |case| trial(case, Arc::clone(&programs));
    libtest_mimic::run(&test, selected.into_iter().map(trial).collect())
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

/// The exit code of a test program. Unlike in `cargo test`, a filter that selects nothing is an error:
/// otherwise `cargo xtask test` would not notice that a suite was renamed.
pub fn exit_code(conclusion: &Conclusion) -> ExitCode {
    let case_count = conclusion.num_passed + conclusion.num_failed + conclusion.num_ignored;
    if case_count == 0 && conclusion.num_filtered_out > 0 {
        eprintln!("no test has this name");
        return ExitCode::FAILURE;
    }
    conclusion.exit_code()
}

/// Whether the filter of the command line selects `case`. The filter is the name of a suite, or a part of the
/// name of a case.
fn is_selected<F, P>(test: &Arguments, suites: &[Suite<F, P>], suite: &str, case: &str) -> bool {
    match &test.filter {
        None => true,
        Some(filter) if test.exact => case == filter,
        Some(filter) if suites.iter().any(|suite| suite.name == filter) => suite == filter,
        Some(filter) => case.contains(filter.as_str()),
    }
}

fn trial<P: Send + Sync + 'static>(case: Case<P>, programs: Arc<P>) -> Trial {
    let Case {
        name,
        missing,
        cleans_up,
        run,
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
        println!("  {:<14} {}", suite.name, suite.about);
    }
}
