//! Runs tests that other projects wrote for etcd, with Mainstay in etcd's place. `docs/reference/outside-tests.md`
//! describes them.

mod build;
mod results;
mod sandbox;
mod skips;

use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use mainstay_harness::interrupt;
use xtask::tools::Tool;
use xtask::{peers, server, setup};

use self::build::Package;
use self::results::{Outcome, Verdict};
use self::sandbox::Sandbox;
use self::skips::Skips;

#[derive(Args)]
pub struct Options {
    /// Run only the tests whose names contain one of these texts, such as common/TestKV
    filters: Vec<String>,
    /// Run only this suite
    #[arg(long)]
    suite: Option<Suite>,
    /// Test etcd itself, also with the tests that Mainstay skips
    #[arg(long)]
    etcd: bool,
    /// How many tests run at the same time
    #[arg(long, default_value = "4")]
    jobs: NonZeroUsize,
    /// Only build the tests
    #[arg(long)]
    build: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Suite {
    /// etcd's tests/common
    Etcd,
    /// The storage tests of k8s.io/apiserver
    Apiserver,
}

impl Suite {
    /// The folder of its Go module in `tests/peers/outside`.
    fn name(self) -> &'static str {
        match self {
            Suite::Etcd => "etcd",
            Suite::Apiserver => "apiserver",
        }
    }
}

/// A test function of Go, with its subtests.
struct Test<'a> {
    package: &'a Package,
    function: &'a str,
}

impl Test<'_> {
    fn name(&self) -> String {
        format!("{}/{}", self.package.name, self.function)
    }
}

pub fn run(options: &Options) -> Result<()> {
    let mut built = Vec::new();
    for &suite in Suite::value_variants() {
        if options.suite.is_none_or(|only| only == suite) {
            built.push((suite, build::ensure(suite)?));
        }
    }
    if options.build {
        return Ok(());
    }
    setup::install_missing(&[Tool::Ip])?;
    let peers = peers::ensure(&["etcd", "etcdctl", "etcdutl"])?;
    let server = match options.etcd {
        true => peers.join("etcd"),
        false => server::dev_build()?,
    };
    interrupt::listen()?;
    let sandbox = Sandbox::new(&server, &peers)?;
    let (mut summaries, mut passed, mut failed) = (Vec::new(), 0, 0);
    for (suite, packages) in built {
        let outcomes = run_suite(suite, &packages, &sandbox, options)?;
        let count = |verdict| outcomes.iter().filter(|it| it.verdict == verdict).count();
        let counts = [Verdict::Passed, Verdict::Failed, Verdict::Skipped].map(count);
        let [suite_passed, suite_failed, skipped] = counts;
        summaries.push(format!(
            "{}: {suite_passed} passed, {suite_failed} failed, {skipped} skipped",
            suite.name()
        ));
        let is_empty = suite_passed + suite_failed == 0 && options.filters.is_empty();
        ensure!(!is_empty, "no test of {} has run", suite.name());
        passed += suite_passed;
        failed += suite_failed;
    }
    println!("{}", summaries.join("\n"));
    ensure!(failed == 0, "the logs are in {}", sandbox.logs().display());
    sandbox.remove()?;
    ensure!(passed > 0, "no test has run");
    Ok(())
}

fn run_suite(
    suite: Suite,
    packages: &[Package],
    sandbox: &Sandbox,
    options: &Options,
) -> Result<Vec<Outcome>> {
    let skips = Skips::read(suite, options.etcd)?;
    let mut tests = Vec::new();
    for package in packages {
        let functions = package.functions.iter();
        tests.extend(functions.map(|function| Test { package, function }));
    }
    let filters = &options.filters;
    tests.retain(|test| filters.is_empty() || filters.iter().any(|it| test.name().contains(it)));

    let next = AtomicUsize::new(0);
    let work = || -> Result<Vec<Outcome>> {
        let mut outcomes = Vec::new();
        while let Some(test) = tests.get(next.fetch_add(1, Ordering::Relaxed)) {
            outcomes.extend(run_test(suite, test, sandbox, &skips)?);
        }
        Ok(outcomes)
    };
    let mut outcomes = thread::scope(|scope| {
        let workers = Vec::from_iter((0..options.jobs.get()).map(|_| scope.spawn(work)));
        let results = workers.into_iter().map(|worker| worker.join());
        let results = results.map(|it| it.unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        results.collect::<Result<Vec<_>>>().map(|all| all.concat())
    })?;
    if filters.is_empty() {
        let stale = skips.unused(&outcomes);
        stale.iter().for_each(|outcome| println!("{outcome}"));
        outcomes.extend(stale);
    }
    Ok(outcomes)
}

fn run_test(
    suite: Suite,
    test: &Test<'_>,
    sandbox: &Sandbox,
    skips: &Skips,
) -> Result<Vec<Outcome>> {
    let (name, begin) = (test.name(), Instant::now());
    if skips.excludes(&name) {
        println!("skipped {name}");
        return Ok(vec![Outcome::new(name, Verdict::Skipped)]);
    }
    let (has_succeeded, log) = sandbox.run(test)?;
    if suite == Suite::Apiserver && has_succeeded && !sandbox.has_started_server(test) {
        // Such a test says nothing about the server.
        return Ok(Vec::new());
    }
    let outcomes = results::parse(&test.package.name, test.function, &log, has_succeeded);
    let outcomes = Vec::from_iter(outcomes.into_iter().map(|outcome| skips.judge(outcome)));
    let has = |verdict| outcomes.iter().any(|outcome| outcome.verdict == verdict);
    let mut lines = vec![match (has(Verdict::Failed), has(Verdict::Passed)) {
        (true, _) => format!("FAILED  {name}: see {}", sandbox.log_of(test).display()),
        (false, true) => format!("ok      {name} ({} s)", begin.elapsed().as_secs()),
        (false, false) => format!("skipped {name}"),
    }];
    let failures = outcomes.iter().filter(|it| it.verdict == Verdict::Failed);
    lines.extend(failures.map(|outcome| format!("        {outcome}")));
    println!("{}", lines.join("\n"));
    Ok(outcomes)
}
