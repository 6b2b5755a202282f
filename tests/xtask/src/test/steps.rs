//! Runs the steps of one suite within the suite's time limit.

use std::fs::{self, File, OpenOptions};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use mainstay_harness::background::last_lines;
use mainstay_harness::command::describe;
use mainstay_harness::suite::ALL_SKIPPED;
use mainstay_harness::{interrupt, process};
use xtask::{clients, paths, peers};

use super::report::Row;
use super::schedule::Outcome;
use crate::step::programs::{self, Programs};
use crate::suites::Suite;

/// How long a step may clean up after SIGTERM: the chaos tests unmount disks, and the tests on Kubernetes
/// stop their node.
const CLEANUP_LIMIT: Duration = Duration::from_secs(60);
/// How many lines of a suite's output are shown when it passes.
const SUCCESS_LINES: usize = 4;
/// How many lines of a suite's output are shown when it fails.
const FAILURE_LINES: usize = 120;

/// Runs the steps of a suite, writes their output to a log file in `folder`, and prints the last lines of the log.
///
/// Each `println!` prints a complete block, because other suites run at the same time.
pub fn run(suite: Suite, new_seed: Option<u64>, start: Duration, folder: &Path) -> Row {
    let name = suite.name;
    println!("{name} starts at {} s", start.as_secs());
    let log = folder.join(format!("{name}.log"));
    let begin = Instant::now();
    let mut row = Row {
        suite,
        outcome: Outcome::Passed,
        start,
        took: Duration::ZERO,
        cpu: Duration::ZERO,
        skipped: Vec::new(),
    };
    match run_steps(&suite, new_seed, &log, &mut row.cpu) {
        Ok(output) => {
            let skipped = output
                .lines()
                .filter(|line| line.starts_with("skipped, needs ") || line.contains("skipped: "));
            row.skipped = skipped.map(str::to_owned).collect();
            let results = result_lines(&output);
            let summary = results.unwrap_or_else(|| last_lines(&log, SUCCESS_LINES));
            println!("\n== {name}\n{summary}\n");
        }
        Err(error) => {
            row.outcome = Outcome::Failed;
            println!(
                "\n== {name}\n{}\n{}\n== {name}: FAILED: {error:#}; full log: {}\n",
                last_lines(&log, FAILURE_LINES),
                panics(&last_lines(&log, usize::MAX)),
                log.display(),
            );
        }
    }
    row.took = begin.elapsed();
    row
}

/// Returns the output of the steps, and adds their CPU time to `cpu`.
fn run_steps(
    suite: &Suite,
    new_seed: Option<u64>,
    log: &Path,
    cpu: &mut Duration,
) -> Result<String> {
    File::create(log).with_context(|| format!("cannot write {}", log.display()))?;
    let deadline = Instant::now() + suite.time_limit;
    for step in suite.steps() {
        let mut command = command_of(suite, step)?;
        if let Some(seed) = new_seed {
            use_seed(&mut command, step, seed);
        }
        run_step(&mut command, log, deadline, cpu).context(step)?;
    }
    let output = fs::read(log).context("cannot read the log of the suite")?;
    Ok(String::from_utf8_lossy(&output).into_owned())
}

/// Runs one command in its own process group, so that its child processes are stopped too when the
/// time limit is reached.
fn run_step(
    command: &mut Command,
    log: &Path,
    deadline: Instant,
    cpu: &mut Duration,
) -> Result<()> {
    let output = OpenOptions::new().append(true).open(log)?;
    let mut child = command
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output)
        .process_group(0)
        .spawn()
        .with_context(|| format!("cannot run {}", describe(command)))?;
    loop {
        if let Some(time) = process::final_cpu_time(&child)? {
            *cpu += time;
            let status = child.wait()?;
            // The report names the skipped cases, and `--no-skip` fails for them.
            let is_skipped = status.code() == Some(ALL_SKIPPED.into());
            ensure!(status.success() || is_skipped, "{status}");
            return Ok(());
        }
        let timed_out = Instant::now() > deadline;
        if timed_out || interrupt::requested() {
            stop_group(&mut child)?;
            bail!(if timed_out {
                "time limit exceeded"
            } else {
                "interrupted"
            });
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

/// The command of a step. Its environment says where the programs are that other suites have built.
fn command_of(suite: &Suite, step: &str) -> Result<Command> {
    let programs = suite.programs().map(Programs::folder).transpose()?;
    let mut words = step.split(' ');
    let program = match words.next().context("an empty step")? {
        "cargo" => paths::cargo_program(),
        // A build may replace the file of this program while it runs. This path still leads to the old one.
        "xtask" => format!("/proc/{}/exe", std::process::id()).into(),
        program => programs
            .as_ref()
            .context("an unknown program")?
            .join(program),
    };
    let mut command = Command::new(program);
    command.args(words);
    paths::prepare_for_cargo(&mut command)?;
    if let Some(programs) = programs {
        command
            .env("MAINSTAY_PEERS", peers::folder()?)
            .env("MAINSTAY_CLIENTS", clients::folder()?)
            .env("MAINSTAY_BIN", programs.join(programs::SERVER))
            .env(
                "MAINSTAY_PLANTED_BIN",
                programs.join(programs::PLANTED_SERVER),
            )
            .env("MAINSTAY_EXAMPLES", programs.join(programs::EXAMPLES))
            .env("MAINSTAY_PROGRAMS", programs);
    }
    Ok(command)
}

/// Replaces the fixed seeds of the fault tests, and those of `.cargo/config.toml`.
fn use_seed(command: &mut Command, step: &str, seed: u64) {
    for variable in ["PROPTEST_RNG_SEED", "SHUTTLE_RANDOM_SEED"] {
        command.env(variable, seed.to_string());
    }
    if step.starts_with("mainstay-chaos ") && !step.contains(" --seed ") {
        command.arg(format!("--seed={seed}"));
    }
}

/// The first panics with their messages. A suite goes on after a failed program, so the end of its log may not have them.
fn panics(output: &str) -> String {
    let lines = Vec::from_iter(output.lines());
    let found = lines
        .windows(4)
        .filter(|it| it[0].contains(" panicked at "));
    Vec::from_iter(found.take(5).flatten().copied()).join("\n")
}

/// The `test result:` lines of Rust's test programs, if there are any.
fn result_lines(output: &str) -> Option<String> {
    let is_result = |line: &&str| line.starts_with("test result:") && !line.contains(" 0 passed");
    let results: Vec<&str> = output.lines().filter(is_result).collect();
    (!results.is_empty()).then(|| results.join("\n"))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Read};

    use super::*;

    /// Runs a shell script as a step. Returns its result and its CPU time.
    fn run_script(name: &str, script: &str, limit: Duration) -> (Result<(), String>, Duration) {
        let log = std::env::temp_dir().join(format!("xtask-{name}-{}", std::process::id()));
        File::create(&log).unwrap();
        let mut cpu = Duration::ZERO;
        let mut shell = Command::new("sh");
        let result = run_step(
            shell.args(["-c", script]),
            &log,
            Instant::now() + limit,
            &mut cpu,
        );
        fs::remove_file(log).unwrap();
        (result.map_err(|error| error.to_string()), cpu)
    }

    #[test]
    fn a_step_over_its_time_limit_is_killed_with_its_children() {
        // This step never ends by itself.
        let (result, _) = run_script("slow", "sleep infinity & wait", Duration::ZERO);
        assert_eq!(result.unwrap_err(), "time limit exceeded");
    }

    #[test]
    fn the_cpu_time_of_a_step_includes_its_children() {
        // The kernel kills the child after one second of CPU time.
        let script = "(ulimit -t 1; while :; do :; done); true";
        let (result, cpu) = run_script("busy", script, Duration::from_secs(300));
        assert_eq!(result, Ok(()));
        assert!(cpu > Duration::from_millis(500), "{cpu:?}");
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
    fn a_failed_step_reports_its_exit_status() {
        let run = |script: &str| run_script("status", script, Duration::from_secs(300)).0;
        assert_eq!(run("true"), Ok(()));
        assert_eq!(run("false").unwrap_err(), "exit status: 1");
    }
}
