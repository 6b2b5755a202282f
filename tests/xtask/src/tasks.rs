//! Helpers that several tasks share: they run other programs and check names.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use mainstay_harness::background::Background;
use mainstay_harness::command::describe;
use mainstay_harness::process::wait_until;

/// The time limit for one build, including downloads.
const BUILD_LIMIT: Duration = Duration::from_secs(3600);
/// How often a long build prints a line.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

/// Fails if one of the names is unknown, and lists the known ones.
pub fn check_names(kind: &str, names: &[impl AsRef<str>], known: &[&str]) -> Result<()> {
    let mut names = names.iter().map(AsRef::as_ref);
    match names.find(|name| !known.contains(name)) {
        Some(name) => bail!("unknown {kind} '{name}'; available: {}", known.join(", ")),
        None => Ok(()),
    }
}

/// Runs a program without input. The user sees its output. Returns an error if the program fails.
pub fn run_command(command: &mut Command) -> Result<()> {
    let status = command.stdin(Stdio::null()).status();
    let status = status.with_context(|| format!("cannot run {}", describe(command)))?;
    if !status.success() {
        bail!("{} exited with {status}", describe(command));
    }
    Ok(())
}

/// Runs a command that builds `what`, and prints its progress. The output goes to the file `log`. If the command
/// fails, the error contains this output. Otherwise the file is deleted.
pub fn run_build(what: &str, command: &mut Command, log: &Path) -> Result<()> {
    let begin = Instant::now();
    let mut next_report_at = PROGRESS_INTERVAL;
    // If this function returns early, the process is dropped, which kills it.
    let mut build = Background::start(command, log)?;
    wait_until(&format!("building {what}"), BUILD_LIMIT, || {
        let elapsed = begin.elapsed();
        if elapsed > next_report_at {
            eprintln!("building {what}, {} s so far", elapsed.as_secs());
            next_report_at += PROGRESS_INTERVAL;
        }
        Ok(build.child.try_wait()?.is_some())
    })?;
    let status = build.child.wait()?;
    if !status.success() {
        let command = describe(command);
        let output = fs::read_to_string(log).unwrap_or_default();
        bail!("cannot build {what}: {command} exited with {status}:\n{output}");
    }
    fs::remove_file(log).context("cannot remove the log of the build")
}
