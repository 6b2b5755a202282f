//! Runs the steps of one suite within the suite's time limit.

use std::fs::{self, File, OpenOptions};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use mainstay_harness::background::last_lines;
use mainstay_harness::command::describe;
use mainstay_harness::{interrupt, process};
use xtask::paths;

use crate::suites::Suite;

/// How long a step may clean up after SIGTERM: the chaos tests unmount disks, and the tests on Kubernetes
/// stop their node.
const CLEANUP_LIMIT: Duration = Duration::from_secs(60);
/// How many lines of a suite's output are shown when it passes.
const SUCCESS_LINES: usize = 4;
/// How many lines of a suite's output are shown when it fails.
const FAILURE_LINES: usize = 120;

/// Programs from outside the workspace, which are built while the first suites run.
pub struct ExternalPrograms {
    /// The folder of the peers.
    pub peers: PathBuf,
    /// The folder of the programs of `tests/wire/clients`, if a suite needs them.
    pub clients: Option<PathBuf>,
    /// The pinned version of cargo-deny, if a suite needs it.
    pub cargo_deny: Option<PathBuf>,
}

/// Runs the steps of a suite, writes their output to a log file and prints the last lines of the log.
/// Returns true if all steps passed.
///
/// Each `println!` prints a complete block, because other suites may run at the same time.
pub fn run(suite: &Suite, external: Option<&ExternalPrograms>) -> Result<bool> {
    println!(
        "{} starts (time limit {} s)",
        suite.name,
        suite.time_limit.as_secs()
    );
    let folder = paths::cache()?.join("test");
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let log = folder.join(format!("{}.log", suite.name));
    File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
    let deadline = Instant::now() + suite.time_limit;
    for step in suite.steps() {
        let mut command = command_of(step, external)?;
        if let Some(failure) = run_step(&mut command, &log, deadline)? {
            println!(
                "\n== {name}\n{}\n== {name}: FAILED: {step}: {failure}; full log: {}\n",
                last_lines(&log, FAILURE_LINES),
                log.display(),
                name = suite.name,
            );
            return Ok(false);
        }
    }
    println!("\n== {}\n{}\n", suite.name, summary_lines(&log)?);
    Ok(true)
}

/// Runs one command in its own process group, so that its child processes are stopped too when the
/// time limit is reached. Returns the reason if it failed.
fn run_step(command: &mut Command, log: &Path, deadline: Instant) -> Result<Option<String>> {
    let output = OpenOptions::new().append(true).open(log)?;
    let mut child = command
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output)
        .process_group(0)
        .spawn()
        .with_context(|| format!("cannot run {}", describe(command)))?;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok((!status.success()).then(|| status.to_string()));
        }
        let timed_out = Instant::now() > deadline;
        if timed_out || interrupt::requested() {
            stop_group(&mut child)?;
            if timed_out {
                return Ok(Some("time limit exceeded".to_owned()));
            }
            bail!("interrupted");
        }
        std::thread::sleep(process::POLL);
    }
}

/// Stops a process group whose leader is `child`.
fn stop_group(child: &mut Child) -> Result<()> {
    process::terminate_group(child.id());
    let has_exited = || Ok(child.try_wait()?.is_some());
    let wait_result = process::wait_uninterrupted("the clean-up", CLEANUP_LIMIT, has_exited);
    process::kill_group(child.id());
    child.wait()?;
    if let Err(error) = wait_result {
        println!("a step was killed, so its mounts and files may remain: {error:#}");
    }
    Ok(())
}

/// The command of a step, with the programs from outside the workspace in its environment.
fn command_of(step: &str, external: Option<&ExternalPrograms>) -> Result<Command> {
    let mut words = step.split(' ');
    let mut command = match words.next().context("an empty step")? {
        "cargo" => paths::cargo(&[])?,
        "cargo-deny" => {
            let program = external.and_then(|external| external.cargo_deny.as_ref());
            Command::new(program.context("cargo-deny is not built yet")?)
        }
        program => Command::new(paths::built("debug", program)?),
    };
    command.args(words).current_dir(paths::checkout()?);
    if let Some(external) = external {
        command.env("MAINSTAY_PEERS", &external.peers);
        if let Some(folder) = &external.clients {
            command.env("MAINSTAY_CLIENTS", folder);
        }
        for (variable, program) in [
            ("MAINSTAY_BIN", "mainstay"),
            ("MAINSTAY_EXAMPLES", "examples"),
            ("MAINSTAY_PLANTED_BIN", "mainstay-planted"),
        ] {
            command.env(variable, paths::built("debug", program)?);
        }
    }
    Ok(command)
}

/// The `test result:` lines of cargo, or the last lines of the log if there are none.
fn summary_lines(log: &Path) -> Result<String> {
    let text = fs::read_to_string(log).context("cannot read the log of the suite")?;
    let is_result = |line: &&str| line.starts_with("test result:") && !line.contains(" 0 passed");
    let results: Vec<&str> = text.lines().filter(is_result).collect();
    if results.is_empty() {
        Ok(last_lines(log, SUCCESS_LINES))
    } else {
        Ok(results.join("\n"))
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Read};

    use super::*;

    fn log() -> Result<PathBuf> {
        let path = std::env::temp_dir().join(format!("xtask-test-{}", std::process::id()));
        File::create(&path)?;
        Ok(path)
    }

    #[test]
    fn a_step_over_its_time_limit_is_killed_with_its_children() -> Result<()> {
        let begin = Instant::now();
        let mut slow = Command::new("sh");
        let failure = run_step(slow.args(["-c", "sleep 60 & wait"]), &log()?, begin)?;
        assert_eq!(failure.as_deref(), Some("time limit exceeded"));
        assert!(begin.elapsed() < Duration::from_secs(30));
        Ok(())
    }

    #[test]
    fn a_stopped_step_can_clean_up() -> Result<()> {
        let script = "trap 'echo cleaned up; exit' TERM; echo started; sleep 60 & wait";
        let mut child = Command::new("sh")
            .args(["-c", script])
            .stdout(Stdio::piped())
            .process_group(0)
            .spawn()?;
        let mut output = BufReader::new(child.stdout.take().context("no output")?);
        let mut text = String::new();
        output.read_line(&mut text)?;
        stop_group(&mut child)?;
        output.read_to_string(&mut text)?;
        assert_eq!(text, "started\ncleaned up\n");
        Ok(())
    }

    #[test]
    fn a_failed_step_reports_its_exit_status() -> Result<()> {
        let deadline = Instant::now() + Duration::from_secs(30);
        let run = |program: &str| run_step(&mut Command::new(program), &log()?, deadline);
        assert_eq!(run("true")?, None);
        let failure = run("false")?;
        assert!(failure.is_some_and(|text| text.contains("exit status: 1")));
        Ok(())
    }
}
